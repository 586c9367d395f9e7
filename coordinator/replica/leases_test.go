package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// leasingStore stands for the store's side of leases.
type leasingStore struct {
	LeaseStore
	writing   bool
	consulted chan bool
}

func (s *leasingStore) SetLeases(l storeapi.Leases) { s.consulted <- l != nil }

func (s *leasingStore) Unchanging(row.StorageID, vnodes.Token) bool { return !s.writing }

// leasingNode returns a node, and a function that asks it for a lease.
func leasingNode(t *testing.T) (m *testNode, store *leasingStore, ask func() error) {
	m, store = newTestCluster(t, 1, 1).nodes[0], &leasingStore{consulted: make(chan bool, 2)}
	m.replica.Leasing = store
	return m, store, func() error {
		return m.replica.leases.grant(&message.ReadMessage{
			Fence: message.Fence{Ring: 3}, Holder: &rpc.Peer{ID: nodeID(1)},
			Spec: storeapi.ReadSpec{Storage: testStorage, Key: []byte("k")},
		})
	}
}

func TestNoLeaseDuringAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, store, ask := leasingNode(t)
		for _, store.writing = range []bool{true, false} {
			if err := ask(); (err != nil) != store.writing {
				t.Errorf("with a write in progress %t: %v", store.writing, err)
			}
		}
		if first, second := <-store.consulted, <-store.consulted; !first || second {
			t.Error("want the store to consult the leases, and to stop once nobody asks for one")
		}
	})
}

func TestARingChangeWaitsForLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _, ask := leasingNode(t)
		for range 2 { // the second one renews
			time.Sleep(message.LeaseTerm / 2)
			if err := ask(); err != nil {
				t.Fatal(err)
			}
		}
		renewed, drained := time.Now(), make(chan time.Time, 1)
		m.setView(view.New(4, vnodes.NewRing(4, members(1)), m.View().Catalog))
		m.admission.WhenDrained(4, func() { drained <- time.Now() })
		if ask() == nil {
			t.Error("a lease of the old ring is renewed")
		}
		if waited := (<-drained).Sub(renewed); waited != message.LeaseTerm {
			t.Errorf("the ring change waited for %v", waited)
		}
	})
}
