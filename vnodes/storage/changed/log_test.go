package changed

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// drawChange adds a random change to a log, and returns what that has to report.
func drawChange(r *rand.Rand, c *Log) (want []rowkey.Interval) {
	m := row.Mutation{Token: vnodes.Token(r.IntN(12)-6) << 56, Key: []byte{byte(r.IntN(2))}}
	p, h := rowkey.PartitionOf(m.Token, m.Key), row.EmptyHeader
	clustering := func() []byte { return []byte{byte(r.IntN(20)), byte(r.IntN(2))}[:r.IntN(3)] }
	switch start, end := clustering(), clustering(); r.IntN(24) {
	case 0:
		span := vnodes.Range{Start: m.Token - 1, End: m.Token + vnodes.Token(r.IntN(3))<<56}
		c.AddTokens(span)
		want = append(want, rowkey.OfTokens(span))
	case 1:
		h.Deletion, want = 1, append(want, p.Whole())
	case 2:
		var b row.Builder
		b.Add(row.Cell{Column: 1, Timestamp: 1, Value: []byte("v")})
		h.Static = b.Append(nil)
		want = append(want, p.Whole())
	case 3, 4, 5, 6:
		in := rowkey.Interval{From: p.Row(start), To: p.Row(end)}
		if in.Empty() {
			end, in.To = nil, p.Static()
		}
		h.Ranges, want = []row.RangeDeletion{{Start: start, End: end, Timestamp: 1}}, append(want, in)
	}
	for range r.IntN(4) {
		key := clustering()
		m.Rows, want = append(m.Rows, row.Entry{Clustering: key}), append(want, p.Row(key).Only())
	}
	m.Header = h.Append(nil)
	c.AddMutation(&m, false)
	return want
}

// The model keeps every change. The log must equal it for the positions after all that was coarsened, and cover it before.
func TestChangedRowsAgainstModel(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range uint64(60) {
		r, c := rand.New(rand.NewPCG(seed, 0)), NewLog()
		mergeEvery, most := 1<<r.IntN(7), 16<<r.IntN(13)
		var model [][]rowkey.Interval
		write := func() {
			c.state.End++
			model = append(model, drawChange(r, c))
		}
		for range 300 {
			switch write(); {
			case r.IntN(60) == 0:
				before := c.Snapshot()
				write()
				c.install(before.shrunk(most), before.End)
				if size := c.state.Bytes() - c.state.pending.bytes(); size > most && len(c.state.runs[0].entries) > 1 {
					t.Fatalf("seed %d: %d bytes, want at most %d", seed, size, most)
				}
			case r.IntN(100) == 0:
				c = Decode(c.state.Encode(most))
			case r.IntN(mergeEvery) == 0:
				c.MergePending()
			}
			since, in := len(model)-r.IntN(len(model)+1)>>r.IntN(5), allRowKeys
			if a, b := model[r.IntN(len(model))], model[r.IntN(len(model))]; len(a) > 0 && len(b) > 0 {
				in = rowkey.Interval{From: a[0].From, To: b[0].To}
			}
			want := rowkey.Intersect(rowkey.Union(slices.Concat(model[since:]...)), []rowkey.Interval{in})
			got, exact := c.state.after(uint64(since), in), most >= 32<<10 || uint64(since) >= c.state.runs[0].newest
			if !coversKeys(got, want...) || !coversKeys([]rowkey.Interval{in}, got...) || exact && !slices.Equal(got, want) {
				t.Fatalf("seed %d, from %d to %d:\n%q, want\n%q", seed, since, c.state.End, got, want)
			}
		}
	}
}

func TestPendingChangesAreBoundedWithoutTheMerger(t *testing.T) {
	c, m := NewLog(), row.Mutation{Key: []byte("a"), Rows: []row.Entry{{Clustering: make([]byte, 60<<10)}}}
	var want []rowkey.Interval
	for m.Token = 0; m.Token < 300; m.Token++ {
		c.state.End++
		c.AddMutation(&m, false)
		want = append(want, rowkey.PartitionOf(m.Token, m.Key).Row(m.Rows[0].Clustering).Only())
	}
	if c.state.Bytes() > maxPendingChangeBytes || !coversKeys(c.state.after(0, allRowKeys), want...) {
		t.Errorf("the log has %d bytes, or lacks a row", c.state.Bytes())
	}
}

func TestGoldenLog(t *testing.T) {
	c := NewLog()
	c.state.eras, c.state.End = []era{{0, 1 << 62}}, 7
	c.AddTokens(vnodes.Range{Start: 10, End: 20})
	c.state.End++
	c.AddMutation(&row.Mutation{Token: -1, Key: []byte("p"), Rows: []row.Entry{{Clustering: []byte("c")}}}, false)
	seal := c.state.Encode(1 << 20)
	if want, err := os.ReadFile("../../../testdata/storage/seal.txt"); !bytes.HasSuffix(want, fmt.Appendf(nil, "\n%x\n", seal)) {
		t.Errorf("the log is %x, want the second line of %q (%v)", seal, want, err)
	}
	if again := Decode(seal).state.Encode(1 << 20); !slices.Equal(again, seal) {
		t.Errorf("decoded as %x", again)
	}
	for n := range seal {
		if Decode(seal[:n]) != nil {
			t.Errorf("the first %d bytes count as a seal", n)
		}
	}
	if seal[7] = 1; Decode(seal) != nil {
		t.Error("a seal of version 1 counts")
	}
}

var allRowKeys = rowkey.OfTokens(vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken})

func coversKeys(list []rowkey.Interval, parts ...rowkey.Interval) bool {
	return slices.Equal(rowkey.Intersect(list, parts), parts)
}

func TestWithRandomSizes(t *testing.T) { sizetest.Rerun(t, 1, "TestChangedRowsAgainstModel") }
