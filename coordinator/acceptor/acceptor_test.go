package acceptor

import (
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The tests of whole rounds need coordinators and a network, and use the cluster of ../replica/cluster_test.go.

const testStorage row.StorageID = 1

// emptyCluster has no nodes and no tables.
type emptyCluster struct{ view.Cluster }

func (emptyCluster) View() *view.View { return view.New(1, vnodes.NewRing(1, nil), schema.Empty()) }

// newAcceptor returns an acceptor that runs each job on a goroutine of its own.
func newAcceptor(store Store) *Acceptor {
	enqueue := func(_ *storeapi.ReadSpec, job func()) error {
		go job()
		return nil
	}
	return New(Replica{Store: store, Cluster: emptyCluster{}, Enqueue: enqueue}, Options{
		NewPin:     func([]row.StorageID) storeapi.Pin { return nil },
		Incomplete: func() bool { return false },
	})
}
