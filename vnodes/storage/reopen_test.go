package storage

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The small partition goes key by key, the large one by a range deletion.
func TestReopeningStopsASweep(t *testing.T) {
	for _, rows := range []int{1, 3000} {
		e, p := deletedPartition(t, rows), row.Purge{Horizon: 2}
		e.Hide(testTable, p)
		before := stored(t, e, testTable)
		disable := must(fault.Enable(sweepLooked.Name(), func() error {
			e.Hide(testTable, row.Purge{Horizon: row.NoDeletion})
			return nil
		}))
		_, err := e.Sweep(t.Context(), testTable, p, 2, row.Never, unpaced)
		disable()
		if after := stored(t, e, testTable); !errors.Is(err, storeapi.ErrReopened) || after != before {
			t.Errorf("%d rows: %v, and %d of %d keys are left", rows, err, after, before)
		}
		if live := liveCells(readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: everything}), nil); len(live) > 0 {
			t.Errorf("%d rows: deleted cells are shown: %v", rows, live)
		}
	}
}

func TestEachTokenHasItsOwnHorizon(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := openRapid(rt, disk.Crashable())
		defer func() { failRapid(rt, e.Close()) }()
		var cut vnodes.Token
		for range 30 {
			m := drawMutation(rt)
			m.Storage, cut = testTable, min(m.Token, vnodes.MaxToken-1)
			failRapid(rt, applyErr(e, m))
		}
		read := func(p row.Purge, tokens vnodes.Range) []readRow {
			e.Hide(testTable, p)
			return readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: tokens, Now: testNow})
		}
		horizons := rapid.Permutation([]int64{0, 9}).Draw(rt, "horizons")
		p := row.Purge{Split: row.Spans[int64]{{End: cut, Value: horizons[0]}, {End: vnodes.MaxToken, Value: horizons[1]}}}
		var want []readRow
		for tokens, horizon := range row.EachSpan(p.Split) {
			want = append(want, read(row.Purge{Horizon: horizon}, tokens)...)
		}
		shown := read(p, everything)
		_, err := e.Sweep(t.Context(), testTable, p, 9, row.Never, unpaced)
		failRapid(rt, err)
		if left := read(row.Purge{Horizon: row.NoDeletion}, everything); !slices.Equal(shown, want) || !slices.Equal(left, want) {
			rt.Fatalf("shown %q\nleft %q\nwant %q", shown, left, want)
		}
	})
}
