package replica

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
)

// A table is emptied while its process goes on counting. A restore then adds the backup's sum to the new one.
func TestARestoredCounterAddsToWhatWasCountedSince(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 1)
		m := c.nodes[0]
		if err := m.count(consistency.All, increment("a", 1, 1000)); err != nil {
			t.Fatal(err)
		}
		backup := increment("a", 1, 0)
		backup.Rows[0].Fragment = bytes.Clone(m.store.partitions[0].rows[0].Fragment)
		m.store.partitions = nil
		if err := m.count(consistency.All, increment("a", 1, 1)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			restore := &coordinator.WriteRequest{Level: consistency.All, Kind: coordinator.WriteUnloggedBatch}
			restore.Writes = []coordinator.Write{{Table: c.table, Mutation: backup}}
			done := make(chan error, 1)
			m.coordinator.Write(t.Context(), restore, func(err error) { done <- err })
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			if got := m.counted("a", 1); got != 1001 {
				t.Errorf("1000 were restored and 1 was added since, and the counter is %d", got)
			}
		}
	})
}
