package seriesstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
)

// hostKey is the key {'host': n}.
func hostKey(n int) string {
	key := binary.BigEndian.AppendUint32(nil, 1)
	for _, text := range []string{"host", fmt.Sprint(n)} {
		key = append(binary.BigEndian.AppendUint32(key, uint32(len(text))), text...)
	}
	return string(key)
}

// timingOut is a context that ends as soon as anyone asks.
type timingOut struct{ context.Context }

func (timingOut) Err() error { return context.DeadlineExceeded }

func TestAReadThatTimesOutLeavesLessToTheNext(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	defer func() { check(t, e.Close()) }()
	table := e.series.All()[seriesTable]
	check(t, applySeries(e, points(0, 2000, hostKey(1))))
	check(t, applySeries(e, points(0, 1, hostKey(2), hostKey(3))))
	check(t, e.series.Pack(context.Background(), table, false))
	l, all := table.currentList(), windowSpan{FirstWindow, lastWindow}
	if err := l.cover(timingOut{context.Background()}, e.db, table, new(atomic.Bool), all); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	if st := l.state(); !st.hasSmall || len(st.names) != 2 || st.covers(all.first, all.last) {
		t.Errorf("after a timeout: %+v", st)
	}
	if check(t, l.cover(context.Background(), e.db, table, new(atomic.Bool), all)); len(l.state().names) != 3 {
		t.Errorf("%d series", len(l.state().names))
	}
}

// The list is made again and again while new series are packed.
func TestNoSeriesIsMissedWhileTheListIsMade(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	defer func() { check(t, e.Close()) }()
	store, keys := e.series.All()[seriesTable], must(keyfilter.New(keyfilter.Term{Op: keyfilter.NotEqual, Name: "host"}))
	for n := range 150 {
		check(t, applySeries(e, points(int64(n)*500, int64(n)*500+1, hostKey(n))))
		store.list.Store(nil)
		var packing sync.WaitGroup
		packing.Go(func() {
			if err := e.series.Pack(context.Background(), store, n%3 == 0); err != nil {
				t.Error(err)
			}
		})
		for range 2 {
			w := e.walk(keys)
			found, _, _ := count(w)
			if check(t, w.Close()); found != n+1 {
				t.Errorf("%d series of %d", found, n+1)
			}
			packing.Wait()
		}
	}
}

func TestHashesRuleOutOnlySeriesThatFail(t *testing.T) {
	var hashes tagHashes
	host := func(op keyfilter.Op, value string) keyfilter.Term {
		return keyfilter.Term{Op: op, Name: "host", Value: value}
	}
	for _, first := range []int{0, 7} { // the second list has the same length
		var names []series.Name
		for n := range 3*hashedBlock + 5 {
			names = append(names, series.Name{Token: vnodes.Token(n), Key: []byte(hostKey(first + n))})
		}
		for _, test := range []struct {
			terms []keyfilter.Term
			few   bool
		}{
			{[]keyfilter.Term{host(keyfilter.Equal, "1024")}, true},
			{[]keyfilter.Term{host(keyfilter.Matches, `(9|1023|3076|a\.b|)`)}, true},
			{[]keyfilter.Term{{Name: "absent"}, host(keyfilter.Matches, "9|10|2000"), host(keyfilter.Matches, "10|2000|11")}, true},
			{[]keyfilter.Term{host(keyfilter.Matches, `(9)|(10)`)}, false},
			{[]keyfilter.Term{host(keyfilter.Matches, `9|\d\d`)}, false},
			{[]keyfilter.Term{host(keyfilter.Matches, `1.|9`)}, false},
			{[]keyfilter.Term{host(keyfilter.NotMatches, `9`), host(keyfilter.NotEqual, "10")}, false},
		} {
			keys := must(keyfilter.New(test.terms...))
			search, left := hashes.search(names, keys), 0
			for i := 0; i < len(names); {
				next := search.skip(i)
				if slices.ContainsFunc(names[i:next], func(n series.Name) bool { return keys.Passes(n.Key) }) {
					t.Fatalf("%v: a series from %d to %d passes", test.terms, i, next)
				}
				if next == i {
					left, next = left+1, i+1
				}
				i = next
			}
			if test.few && left > 30 {
				t.Errorf("%v: %d keys are left to be parsed", test.terms, left)
			}
		}
	}
}

// Each series lives for one window. Reading them all by their tags must not look for each in every window.
func TestChurnCostsSeeksOnlyWhereSeriesHaveRows(t *testing.T) {
	const windows = 200
	d := gauges()
	e := openSeriesTest(t, disk.Crashable(), d, 0)
	defer func() { check(t, e.Close()) }()
	for n := range int64(windows) {
		check(t, applySeries(e, points(n*d.Window, n*d.Window+3+20*(n%2), hostKey(int(n)))))
	}
	check(t, e.series.Pack(context.Background(), e.series.All()[seriesTable], true))
	for _, keys := range []*keyfilter.Filter{nil, must(keyfilter.New(keyfilter.Term{Op: keyfilter.NotEqual, Name: "host"}))} {
		w := e.walk(keys)
		_, pieces, _ := count(w)
		seeks := w.fulls.Stats().ForwardSeekCount[0] + w.longs.Stats().ForwardSeekCount[0]
		if check(t, w.Close()); pieces != windows || seeks > 4*windows {
			t.Errorf("by tags %v: %d seeks for %d chunks", keys != nil, seeks, pieces)
		}
	}
}
