package core_test

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestLargestRow(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	defer func() { Check(t, e.Close()) }()
	small, large := Partition(TestTable, "other"), Partition(TestTable, "k")
	expect := func(when string, want int) {
		t.Helper()
		if got := e.LargestRow(&large); got != want {
			t.Errorf("%s: %d bytes, want %d", when, got, want)
		}
	}
	expect("the first read", 0)
	expect("during the first read", limits.Mutation)
	Apply(t, e, Insert(TestTable, "other", "a", 1, "1"))
	ReadAll(t, e, small)
	expect("with small rows", 0)
	Apply(t, e, cell(0, 1, 3*core.LargeRow/2))
	expect("after a large write", 2*core.LargeRow)
	Apply(t, e, cell(1, 1, core.LargeRow))
	large.Count = true // the page is small, and the row is read all the same
	if _, err := e.Read(t.Context(), &large, nil); err != nil {
		t.Fatal(err)
	}
	expect("after a read of the row that has grown", 3*core.LargeRow)

	Apply(t, e, Insert(TestTable, "k", "b", 2, "2"))
	Check(t, e.Close())
	e = OpenTest(t, fs)
	ReadAll(t, e, small)
	expect("after a restart", 3*core.LargeRow)
}

func TestTheSizeOfAnIngestedRowSurvivesARestart(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	defer func() { Check(t, e.Close()) }()
	small, large := Partition(TestTable, "other"), Partition(TestTable, "k")
	Check(t, Prepare(e, cell(0, 1, 3*core.LargeRow/2)).Commit())
	Check(t, e.Close())
	e = OpenTest(t, fs)
	ReadAll(t, e, small)
	if got := e.LargestRow(&large); got != 2*core.LargeRow {
		t.Errorf("%d bytes, want %d", got, 2*core.LargeRow)
	}
}

func TestALargeRowMakesOnlyReadsNearItLarge(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	defer func() { Check(t, e.Close()) }()
	Apply(t, e, cell(0, 1, 3*core.LargeRow/2))
	const size, away = 2 * core.LargeRow, 1 << (64 - core.SizeBucketBits)
	at := TokenOf([]byte("k"))
	scan := func(start, end vnodes.Token, after *row.Position) storeapi.ReadSpec {
		return storeapi.ReadSpec{Storage: TestTable, Range: vnodes.Range{Start: start, End: end}, After: after}
	}
	for _, when := range []string{"after the write", "after a restart"} {
		ReadAll(t, e, Partition(TestTable, "other"))
		for name, c := range map[string]struct {
			spec storeapi.ReadSpec
			want int
		}{
			"its partition":     {Partition(TestTable, "k"), size},
			"another partition": {Partition(TestTable, "other"), 0},
			"the whole table":   {scan(vnodes.MinToken, vnodes.MaxToken, nil), size},
			"its token":         {scan(at-1, at, nil), size},
			"lower tokens":      {scan(vnodes.MinToken, at-away, nil), 0},
			"higher tokens":     {scan(at+away, vnodes.MaxToken, nil), 0},
			"a later page":      {scan(vnodes.MinToken, vnodes.MaxToken, &row.Position{Token: at + away}), 0},
			"a view":            {storeapi.ReadSpec{Base: TestTable, Key: []byte("other"), Among: []vnodes.Range{{}}}, size},
		} {
			if got := e.LargestRow(&c.spec); got != c.want {
				t.Errorf("%s, %s: %d bytes, want %d", when, name, got, c.want)
			}
		}
		Check(t, e.Close())
		e = OpenTest(t, fs)
	}
}
