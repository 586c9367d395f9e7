package stream

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

const slicedRows = 4000

// fillForSlices gives all replicas 4 MB of rows in SSTables, and sets the size of a slice.
func (k *kit) fillForSlices(slice uint64) {
	before := sliceBytes
	k.t.Cleanup(func() { sliceBytes = before })
	sliceBytes = slice
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	var rows []row.Mutation
	for n := range slicedRows {
		_, _ = random.Read(value) // it never fails
		rows = append(rows, insert(n, 0, 10, string(value)))
	}
	for _, r := range k.nodes {
		r.write(rows...)
		k.check(r.engine.Flush(context.Background()))
	}
}

func TestSlicesFindTheSameDifferences(t *testing.T) {
	var outcomes []string
	for _, slice := range []uint64{math.MaxUint64, 100 << 10} {
		bubble(t, 3, func(t *testing.T, k *kit) {
			k.fillForSlices(slice)
			for n := range 90 {
				k.nodes[n%3].write(insert(37*n, n%2, 20, "only here"))
			}
			for i, r := range k.nodes { // rows that are larger than a slice and a page
				r.write(insert(100+i, 2, 20, strings.Repeat("x", maxPageBytes+1)))
			}
			out := k.repair()
			k.equal()
			outcomes = append(outcomes, fmt.Sprint(out.Items, out.Rows, out.Fetched, out.Pushed))
		})
	}
	if outcomes[0] != outcomes[1] {
		t.Errorf("items, rows, fetched and pushed: %s at once, and %s in slices", outcomes[0], outcomes[1])
	}
}

func TestAPeerThatFailsIsLeftOutOfLaterSlices(t *testing.T) {
	bubble(t, 3, func(t *testing.T, k *kit) {
		k.fillForSlices(100 << 10)
		for n := range 50 {
			k.nodes[2].write(insert(n, 1, 20, "only here"))
		}
		k.nodes[1].server.Close()
		s, peers := k.session()
		out, err := s.Run(context.Background(), peers)
		if err != nil || len(out.Failed) != 1 || out.Failed[nodeID(1)] == nil || k.nodes[0].content() != k.nodes[2].content() {
			t.Fatalf("%v, %+v", err, out)
		}
	})
}

// All replicas get the same writes while a throttled session runs.
func TestWritesDoNotMultiplyTheReadsOfALargeRange(t *testing.T) {
	var scanned []float64
	for _, slice := range []uint64{math.MaxUint64, 100 << 10} {
		bubble(t, 3, func(t *testing.T, k *kit) {
			k.fillForSlices(slice)
			s, peers := k.session()
			s.Pace = paceAt(200 << 10)
			done := make(chan *Outcome)
			go func() {
				out, err := s.Run(context.Background(), peers)
				if err != nil || !out.Agreed() {
					t.Error(err, out)
				}
				done <- out
			}()
			for n := 0; ; n++ {
				select {
				case out := <-done:
					scanned = append(scanned, float64(out.Scanned)/(slicedRows*1000))
					return
				case <-time.After(300 * time.Millisecond):
					for _, r := range k.nodes {
						r.write(insert(n%slicedRows, 1, 20, "later"))
					}
				}
			}
		})
	}
	if scanned[0] < 2 || scanned[1] > 1.4 {
		t.Errorf("the range was read %.1f times at once, and %.1f times in slices", scanned[0], scanned[1])
	}
}
