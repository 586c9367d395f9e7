package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// hostKey is the key {'host': n}.
func hostKey(n int) string {
	key := binary.BigEndian.AppendUint32(nil, 1)
	for _, text := range []string{"host", fmt.Sprint(n)} {
		key = append(binary.BigEndian.AppendUint32(key, uint32(len(text))), text...)
	}
	return string(key)
}

// Series lie in the head, in small chunks and in the full chunks of several windows, before and after the list is made.
func TestReadsByTagsEqualFilteredReads(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range uint64(20) {
		mix, d := rand.New(rand.NewPCG(seed, 1)), gauges()
		e := openSeriesTest(t, disk.Crashable(), d, 0)
		for range 60 {
			from := mix.Int64N(5*d.Window) + 30*d.Window*int64(seed%2) // in one period, or in two
			switch key := hostKey(mix.IntN(60)); mix.IntN(12) {
			case 0, 1, 2:
				check(t, e.series.pack(context.Background(), e.series.all()[seriesTable], mix.IntN(2) == 0))
			case 3:
				apply(t, e, headerMutation(seriesTable, key, row.Header{Deletion: 1 + mix.Int64N(1000)}))
			case 4:
				if mix.IntN(3) == 0 {
					d.Cutoff = max(d.Cutoff, (from/d.Window-2)*d.Window)
					check(t, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: d}))
				}
			case 5, 6:
				compareByTags(t, e, mix, from)
			default:
				check(t, applySeries(e, points(from, from+3+20*mix.Int64N(2), key, hostKey(mix.IntN(60)))))
			}
		}
		if compareByTags(t, e, mix, 0); e.series.all()[seriesTable].list.Load() == nil {
			t.Error("no list was made")
		}
		check(t, e.Close())
	}
}

func compareByTags(t *testing.T, e *Engine, mix *rand.Rand, from int64) {
	t.Helper()
	d := gauges()
	keys := must(keyfilter.New([]keyfilter.Term{
		{Op: keyfilter.Matches, Name: "host", Value: fmt.Sprintf(".*[%d-9]", mix.IntN(10))},
		{Op: keyfilter.Matches, Name: "host", Value: fmt.Sprintf("(1|2|3|%d|%d)", mix.IntN(60), mix.IntN(60))},
		{Op: keyfilter.Equal, Name: "host", Value: fmt.Sprint(mix.IntN(60))},
	}[mix.IntN(3)]))
	spec := storeapi.ReadSpec{Storage: seriesTable, Range: everything, Now: testNow, RowLimit: mix.IntN(5)}
	if mix.IntN(3) > 0 {
		spec.Slices = []storeapi.Slice{{Start: d.AppendTime(nil, from), End: d.AppendTime(nil, from+d.Window)}}
	}
	if mix.IntN(3) == 0 {
		spec.Range = vnodes.Range{Start: -vnodes.Token(mix.Int64()), End: vnodes.Token(mix.Int64())}
	}
	want := values(slices.DeleteFunc(readAll(t, e, spec), func(r readRow) bool { return !keys.Passes([]byte(r.key)) }))
	spec.Keys = keys
	if got := values(readAll(t, e, spec)); !slices.Equal(got, want) {
		t.Fatalf("by tags %q\nfiltered %q", got, want)
	}
}

// timingOut is a context that ends as soon as anyone asks.
type timingOut struct{ context.Context }

func (timingOut) Err() error { return context.DeadlineExceeded }

func TestAReadThatTimesOutLeavesLessToTheNext(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	defer func() { check(t, e.Close()) }()
	table := e.tables.Load().kinds.get(seriesTable)
	check(t, applySeries(e, points(0, 2000, hostKey(1))))
	check(t, applySeries(e, points(0, 1, hostKey(2), hostKey(3))))
	check(t, e.series.pack(context.Background(), table.series, false))
	l, all := table.series.currentList(), windowSpan{firstWindow, lastWindow}
	if err := l.cover(timingOut{context.Background()}, e.db, table, all); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	if st := l.state(); !st.hasSmall || len(st.names) != 2 || st.covers(all.first, all.last) {
		t.Errorf("after a timeout: %+v", st)
	}
	if check(t, l.cover(context.Background(), e.db, table, all)); len(l.state().names) != 3 {
		t.Errorf("%d series", len(l.state().names))
	}
}

// The list is made again and again while new series are packed.
func TestNoSeriesIsMissedWhileTheListIsMade(t *testing.T) {
	e := openSeriesTest(t, disk.Crashable(), gauges(), 0)
	defer func() { check(t, e.Close()) }()
	store, keys := e.series.all()[seriesTable], must(keyfilter.New(keyfilter.Term{Op: keyfilter.NotEqual, Name: "host"}))
	for n := range 150 {
		check(t, applySeries(e, points(int64(n)*500, int64(n)*500+1, hostKey(n))))
		store.list.Store(nil)
		var packing sync.WaitGroup
		packing.Go(func() {
			if err := e.series.pack(context.Background(), store, n%3 == 0); err != nil {
				t.Error(err)
			}
		})
		for range 2 {
			scan := must(e.OpenSeries(context.Background(), &storeapi.SeriesSpec{
				Storage: seriesTable, Range: everything, Keys: keys, MinTime: math.MinInt64, MaxTime: math.MaxInt64,
			}))
			found := 0
			for scan.NextSeries() {
				found++
			}
			if check(t, scan.Close()); found != n+1 {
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
	check(t, e.CompactTable(context.Background(), seriesTable))
	for _, keys := range []*keyfilter.Filter{nil, must(keyfilter.New(keyfilter.Term{Op: keyfilter.NotEqual, Name: "host"}))} {
		scan := must(e.OpenSeries(context.Background(), &storeapi.SeriesSpec{
			Storage: seriesTable, Range: everything, Keys: keys, MinTime: math.MinInt64, MaxTime: math.MaxInt64,
		}))
		pieces := 0
		for scan.NextSeries() {
			for scan.NextPiece() {
				pieces++
			}
		}
		seeks := scan.w.fulls.Stats().ForwardSeekCount[0] + scan.w.longs.Stats().ForwardSeekCount[0]
		if check(t, scan.Close()); pieces != windows || seeks > 4*windows {
			t.Errorf("by tags %v: %d seeks for %d chunks", keys != nil, seeks, pieces)
		}
	}
}
