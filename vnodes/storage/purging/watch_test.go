package purging_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/purging"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestSweepKeepsWhatArrivesAfterItsRead(t *testing.T) {
	for _, ingested := range []bool{false, true} {
		t.Run(fmt.Sprint(ingested), func(t *testing.T) {
			e, m := DeletedPartition(t, 3), Insert(TestTable, "k", "1", 3, "new")
			OnFirstHit(t, purging.SweepRead.Name(), func() error {
				if !ingested {
					return ApplyErr(e, m)
				}
				IngestMutations(t, e, m)
				return nil
			})
			Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: 2}, 2, row.Never, Unpaced))
			if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); !slices.Equal(got, []string{"k/1=new"}) {
				t.Errorf("got %q", got)
			}
		})
	}
}
