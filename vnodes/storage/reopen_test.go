package storage

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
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
		if after := stored(t, e, testTable); !errors.Is(err, ErrReopened) || after != before {
			t.Errorf("%d rows: %v, and %d of %d keys are left", rows, err, after, before)
		}
		if live := liveCells(readAll(t, e, ReadSpec{Storage: testTable, Range: everything}), nil); len(live) > 0 {
			t.Errorf("%d rows: deleted cells are shown: %v", rows, live)
		}
	}
}
