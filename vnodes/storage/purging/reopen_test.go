package purging_test

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/purging"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The small partition goes key by key, the large one by a range deletion.
func TestReopeningStopsASweep(t *testing.T) {
	for _, rows := range []int{1, 3000} {
		e, p := DeletedPartition(t, rows), row.Purge{Horizon: 2}
		e.Hide(TestTable, p)
		before := Stored(t, e, TestTable)
		disable := Must(fault.Enable(purging.SweepLooked.Name(), func() error {
			e.Hide(TestTable, row.Purge{Horizon: row.NoDeletion})
			return nil
		}))
		_, err := e.Sweep(t.Context(), TestTable, p, 2, row.Never, Unpaced)
		disable()
		if after := Stored(t, e, TestTable); !errors.Is(err, storeapi.ErrReopened) || after != before {
			t.Errorf("%d rows: %v, and %d of %d keys are left", rows, err, after, before)
		}
		if live := liveCells(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything}), nil); len(live) > 0 {
			t.Errorf("%d rows: deleted cells are shown: %v", rows, live)
		}
	}
}

func TestEachTokenHasItsOwnHorizon(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := OpenRapid(rt, disk.Crashable())
		defer func() { FailRapid(rt, e.Close()) }()
		var cut vnodes.Token
		for range 30 {
			m := DrawMutation(rt)
			m.Storage, cut = TestTable, min(m.Token, vnodes.MaxToken-1)
			FailRapid(rt, ApplyErr(e, m))
		}
		read := func(p row.Purge, tokens vnodes.Range) []ReadRow {
			e.Hide(TestTable, p)
			return ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: tokens, Now: TestNow})
		}
		horizons := rapid.Permutation([]int64{0, 9}).Draw(rt, "horizons")
		p := row.Purge{Split: row.Spans[int64]{{End: cut, Value: horizons[0]}, {End: vnodes.MaxToken, Value: horizons[1]}}}
		var want []ReadRow
		for tokens, horizon := range row.EachSpan(p.Split) {
			want = append(want, read(row.Purge{Horizon: horizon}, tokens)...)
		}
		shown := read(p, Everything)
		_, err := e.Sweep(t.Context(), TestTable, p, 9, row.Never, Unpaced)
		FailRapid(rt, err)
		if left := read(row.Purge{Horizon: row.NoDeletion}, Everything); !slices.Equal(shown, want) || !slices.Equal(left, want) {
			rt.Fatalf("shown %q\nleft %q\nwant %q", shown, left, want)
		}
	})
}
