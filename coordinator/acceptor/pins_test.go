package acceptor

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestDamagedVotesRefuseOnlySnapshotsOfTheirTable(t *testing.T) {
	for _, c := range []struct {
		tables []row.StorageID // nil: all
		want   error
	}{{nil, errNoPins}, {[]row.StorageID{testStorage}, errNoPins}, {[]row.StorageID{testStorage + 1}, nil}} {
		synctest.Test(t, func(t *testing.T) {
			a := newAcceptor(nil)
			defer a.Close()
			a.AllowPins(testStorage)
			m := &message.SnapshotMessage{Tables: c.tables}
			m.Ring, m.Schema = math.MaxUint32, math.MaxUint32
			if err := a.pin(m); !errors.Is(err, c.want) {
				t.Errorf("a snapshot of %v: %v, want %v", c.tables, err, c.want)
			}
		})
	}
}
