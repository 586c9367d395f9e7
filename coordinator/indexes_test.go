package coordinator

import (
	"context"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// emptyCluster has no nodes, and only empty materialized views.
type emptyCluster struct {
	view.Cluster
	Indexes
}

func (emptyCluster) View() *view.View { return view.New(1, vnodes.NewRing(1, nil), schema.Empty()) }

func (emptyCluster) ReadView(_ context.Context, _ *ReadRequest, _ time.Time, done func([]byte, error)) {
	done(nil, nil)
}

// On a busy coordinator, a request holds a part of its client's and its keyspace's share until it ends.
func TestAViewReadReturnsItsPlaceAtTheGate(t *testing.T) {
	const limit = 1024
	c := New(Options{Cluster: emptyCluster{}, MaxInFlight: limit})
	c.Indexes = emptyCluster{}
	table := &schema.Table{Keyspace: "k", View: new(schema.View)}
	for busy := false; !busy; {
		place, err := c.Admit(t.Context(), table, 0)
		if err != nil {
			t.Fatal(err)
		}
		busy = place != nil
	}
	for i := range 16 * limit {
		c.Read(t.Context(), &ReadRequest{Table: table}, func(_ []byte, err error) {
			if err != nil {
				t.Fatalf("read %d, after all earlier reads have ended: %v", i, err)
			}
		})
	}
}
