package seriesstore

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/series"
)

// A pack of many series may take longer than a write's timeout.
func TestWritersAdvanceWithThePacker(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const limit = 16 << 20
	e := openSeriesTest(t, disk.Crashable(), gauges(), limit)
	arrived, proceed := make(chan struct{}), make(chan struct{})
	disable := must(fault.Enable("storage/pack-commit", func() error {
		select {
		case arrived <- struct{}{}:
			<-proceed
		case <-proceed: // it is closed
		}
		return nil
	}))
	written := 0
	write := func() error {
		var keys []string
		for range 100 {
			keys, written = append(keys, fmt.Sprintf("%0200d", written)), written+1
		}
		return applySeries(e, points(0, 1, keys...))
	}
	for !e.series.room.isHalfFull() {
		check(t, write())
	}
	<-arrived
	for !e.series.room.isFull() {
		check(t, write())
	}
	waiting := make(chan error, 1)
	go func() { waiting <- write() }()
	for range 10 { // of about twenty batches
		proceed <- struct{}{}
		<-arrived
	}
	select {
	case err := <-waiting:
		check(t, err)
	case <-time.After(time.Minute):
		t.Error("a write waits for the end of the pack")
	}
	if packs := e.series.packs.Load(); packs != 0 {
		t.Errorf("%d packs have ended", packs)
	}
	disable()
	close(proceed)
	check(t, e.Close())
}

func TestSettlingWaitsForAPause(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	s := e.series.All()[seriesTable]
	for _, c := range []struct {
		to   int64
		want any
	}{{10, longPause}, {600, shortPause}} {
		check(t, applySeries(e, points(0, c.to, "a")))
		if _, in, _ := s.due(s.written); in != c.want {
			t.Errorf("after %d points it is settled in %v", c.to, in)
		}
	}
	check(t, e.Close())
}

// A series that grows slowly keeps few small chunks, and its rows are not rewritten with each pack.
func TestSmallChunksAreMergedInTiers(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	const packs = 200
	rewritten, seen := 0, map[string]bool{}
	for time := range int64(packs) {
		check(t, applySeries(e, points(time, time+1, "a")))
		check(t, e.series.Pack(context.Background(), e.series.All()[seriesTable], false))
		chunks := 0
		eachSeriesEntry(t, e, func(key, value []byte) {
			if chunks++; !seen[string(key)] {
				seen[string(key)], rewritten = true, rewritten+must(series.CountSmall(value, new(series.Chunk)))
			}
		})
		if chunks > maxSmallChunks {
			t.Fatalf("%d chunks after %d packs", chunks, time+1)
		}
	}
	if rewritten > 8*packs {
		t.Errorf("%d rows were written for %d", rewritten, packs)
	}
	check(t, e.Close())
}

// A restart must not reuse the numbers of small chunks, and a failed pack must lose nothing.
func TestWideHeadsAreSettledInTurns(t *testing.T) {
	testscale.Require(t, testscale.CI)
	fs := disk.Crashable()
	e := openSeriesTest(t, fs, gauges(), 0)
	var keys []string
	for i := range wideSeries {
		keys = append(keys, fmt.Sprint(i))
	}
	const packs = 40
	for n := range int64(packs) {
		s := e.series.All()[seriesTable]
		check(t, applySeries(e, points(n, n+1, keys...)))
		s.mu.Lock()
		s.unsettled = time.Now().Add(-settleEvery / 10)
		s.mu.Unlock()
		commits := 0
		disable := must(fault.Enable("storage/pack-commit", func() error {
			if commits++; n%7 == 3 && commits == 1+int(n%2) {
				return errPackStopped
			}
			return nil
		}))
		if err := e.series.Pack(context.Background(), s, false); !errors.Is(err, errPackStopped) {
			check(t, err)
		}
		if disable(); n == 2 || n == 5 {
			check(t, e.Close())
			e = openSeriesTest(t, fs, gauges(), 0)
		}
		if got := countPoints(t, e); got != int(n+1)*len(keys) {
			t.Fatalf("%d points after pack %d", got, n)
		}
	}
	small := 0
	eachSeriesEntry(t, e, func(key, _ []byte) {
		if AreaOf(key) == AreaSmall {
			small++
		}
	})
	if written := int(e.series.small.Load()); small > 8*len(keys) || small < 2*len(keys) || written > packs*len(keys) {
		t.Errorf("%d small chunks are left of %d", small, written)
	}
	check(t, e.Close())
}
