package storage

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestLargestRow(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	defer func() { check(t, e.Close()) }()
	small, large := partition(testTable, "other"), partition(testTable, "k")
	expect := func(when string, want int) {
		t.Helper()
		if got := e.LargestRow(&large); got != want {
			t.Errorf("%s: %d bytes, want %d", when, got, want)
		}
	}
	expect("the first read", 0)
	expect("during the first read", limits.Mutation)
	apply(t, e, insert(testTable, "other", "a", 1, "1"))
	readAll(t, e, small)
	expect("with small rows", 0)
	apply(t, e, cell(0, 1, 3*largeRow/2))
	expect("after a large write", 2*largeRow)
	apply(t, e, cell(1, 1, largeRow))
	large.Count = true // the page is small, and the row is read all the same
	if _, err := e.Read(t.Context(), &large, nil); err != nil {
		t.Fatal(err)
	}
	expect("after a read of the row that has grown", 3*largeRow)

	apply(t, e, insert(testTable, "k", "b", 2, "2"))
	check(t, e.Close())
	e = openTest(t, fs)
	readAll(t, e, small)
	expect("after a restart", 3*largeRow)
}

func TestTheSizeOfAnIngestedRowSurvivesARestart(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	defer func() { check(t, e.Close()) }()
	small, large := partition(testTable, "other"), partition(testTable, "k")
	check(t, prepare(e, cell(0, 1, 3*largeRow/2)).Commit())
	check(t, e.Close())
	e = openTest(t, fs)
	readAll(t, e, small)
	if got := e.LargestRow(&large); got != 2*largeRow {
		t.Errorf("%d bytes, want %d", got, 2*largeRow)
	}
}

func TestALargeRowMakesOnlyReadsNearItLarge(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	defer func() { check(t, e.Close()) }()
	apply(t, e, cell(0, 1, 3*largeRow/2))
	const size, away = 2 * largeRow, 1 << (64 - sizeBucketBits)
	at := tokenOf([]byte("k"))
	scan := func(start, end vnodes.Token, after *row.Position) storeapi.ReadSpec {
		return storeapi.ReadSpec{Storage: testTable, Range: vnodes.Range{Start: start, End: end}, After: after}
	}
	for _, when := range []string{"after the write", "after a restart"} {
		readAll(t, e, partition(testTable, "other"))
		for name, c := range map[string]struct {
			spec storeapi.ReadSpec
			want int
		}{
			"its partition":     {partition(testTable, "k"), size},
			"another partition": {partition(testTable, "other"), 0},
			"the whole table":   {scan(vnodes.MinToken, vnodes.MaxToken, nil), size},
			"its token":         {scan(at-1, at, nil), size},
			"lower tokens":      {scan(vnodes.MinToken, at-away, nil), 0},
			"higher tokens":     {scan(at+away, vnodes.MaxToken, nil), 0},
			"a later page":      {scan(vnodes.MinToken, vnodes.MaxToken, &row.Position{Token: at + away}), 0},
			"a view":            {storeapi.ReadSpec{Base: testTable, Key: []byte("other"), Among: []vnodes.Range{{}}}, size},
		} {
			if got := e.LargestRow(&c.spec); got != c.want {
				t.Errorf("%s, %s: %d bytes, want %d", when, name, got, c.want)
			}
		}
		check(t, e.Close())
		e = openTest(t, fs)
	}
}
