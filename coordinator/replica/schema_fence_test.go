package replica

import (
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestTheSealsOfDroppedTablesAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dropped, future = 1000, 5000
		catalog := *catalogOf(t, 1)
		catalog.Highest += dropped
		c := clusterOf(t, members(1), &catalog)
		r := c.nodes[0].replica
		r.Seal(c.table.Storage, 2)
		r.Seal(future, 3)
		for i := range row.StorageID(dropped) {
			r.Seal(catalog.Highest-i, 4)
		}
		if live, unknown := r.fences.of(c.table.Storage), r.fences.of(future); live != 2 || unknown != 3 {
			t.Errorf("the seal of a table is %d, and that of a table from a newer schema is %d; want 2 and 3", live, unknown)
		}
		if n := len(r.fences.epochs); n > 5 {
			t.Errorf("%d seals are kept for two tables", n)
		}
	})
}
