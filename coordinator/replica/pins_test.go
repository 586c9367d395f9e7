package replica

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

func TestDamagedVotesRefuseOnlySnapshotsOfTheirTable(t *testing.T) {
	for _, c := range []struct {
		tables []row.StorageID // nil: all
		want   error
	}{{nil, errNoPins}, {[]row.StorageID{testStorage}, errNoPins}, {[]row.StorageID{testStorage + 1}, nil}} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestCluster(t, 1, 1).nodes[0].replica
			r.NewPin = func([]row.StorageID) *storage.Pin { return nil }
			r.AllowPins(testStorage)
			m := &message.SnapshotMessage{Tables: c.tables}
			m.Ring, m.Schema = math.MaxUint32, math.MaxUint32
			if err := r.pin(m); !errors.Is(err, c.want) {
				t.Errorf("a snapshot of %v: %v, want %v", c.tables, err, c.want)
			}
		})
	}
}
