package replica

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A write that is combined with one to a full row must not fail with it.
func TestARefusedWriteFailsAloneInItsGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes, full = 10, 7
		c := newTestCluster(t, 3, 3)
		for _, m := range c.nodes {
			m.replica.Grow = func(ms []row.Mutation) error {
				if slices.ContainsFunc(ms[0].Rows, func(e row.Entry) bool { return e.Clustering[1] == full }) {
					return storeapi.ErrFull
				}
				return nil
			}
		}
		via := c.nodes[0]
		via.coordinator.SetHotThreshold(1)
		var all sync.WaitGroup
		for i := range byte(writes) {
			all.Go(func() {
				if err := via.write(consistency.Quorum, mutation("k", i, "v", 1)); (err != nil) != (i == full) {
					t.Errorf("write %d: %v", i, err)
				}
			})
			synctest.Wait()
		}
		all.Wait()
		rows, err := via.read(consistency.All, "k")
		if combined := via.hot.Stats().CombinedWrites.Load(); err != nil || len(rows) != writes-1 || combined != writes-3 {
			t.Errorf("%d writes were combined, and the rows are %q: %v", combined, rows, err)
		}
	})
}
