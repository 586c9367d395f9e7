package replica

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// wideLink is node 0's transport, when all other nodes are in another datacenter.
type wideLink struct {
	rpc.Transport
	mu    sync.Mutex
	bytes int
	class rpc.Class // of the last call
}

func (l *wideLink) Send(c *rpc.Call) {
	l.mu.Lock()
	l.bytes, l.class = l.bytes+len(c.Body), c.Class
	l.mu.Unlock()
	l.Transport.Send(c)
}

// farRing moves all nodes but the first to another datacenter.
func (c *testCluster) farRing(epoch uint64) *view.View {
	nodes := members(len(c.nodes))
	for i := 1; i < len(nodes); i++ {
		nodes[i].DC = "dc2"
	}
	return view.New(epoch, vnodes.NewRing(epoch, nodes), c.nodes[0].View().Catalog)
}

func (c *testCluster) spanTwoDatacenters() *wideLink {
	link, v := &wideLink{Transport: c.nodes[0]}, c.farRing(3)
	for i, m := range c.nodes {
		o := forward.Options{
			Self: m.id, Datacenter: "dc2", Transport: m,
			Peer: func(id vnodes.HostID) (rpc.Peer, bool) { return rpc.Peer{ID: id}, true },
		}
		if i == 0 {
			o.Datacenter, o.Transport = "dc1", link
		}
		m.setView(v)
		m.coordinator.DC, m.coordinator.Transport, m.coordinator.Forwarder = o.Datacenter, o.Transport, forward.New(o)
		m.replica.Register(m.coordinator.Forwarder)
	}
	return link
}

func TestWritesCrossTheLinkOnce(t *testing.T) {
	const size = 20_000
	value := strings.Repeat("x", size)
	for name, write := range map[string]func(m *testNode) error{
		"a write": func(m *testNode) error { return m.write(consistency.All, mutation("k", 1, value, 1)) },
		"a batch to different replicas": func(m *testNode) error {
			r, done := &coordinator.WriteRequest{Level: consistency.All, Kind: coordinator.WriteSimple}, make(chan error, 1)
			for i := range 20 {
				w := coordinator.Write{Table: m.c.table, Mutation: mutation(fmt.Sprint(i), 1, value[:size/20], 1)}
				r.Writes = append(r.Writes, w)
			}
			m.coordinator.Write(context.Background(), r, func(err error) { done <- err })
			return <-done
		},
		"an LWT": func(m *testNode) error {
			key := []byte("k")
			return m.txn.Conditional(context.Background(), &txn.ConditionalRequest{
				Serial: consistency.Serial, Level: consistency.All, Table: m.c.table,
				Spec:   storeapi.ReadSpec{Storage: testStorage, Token: vnodes.PartitionToken(key), Key: key, Now: 1},
				Decide: func(_ []byte, stamp int64) (*row.Mutation, error) { return new(mutation("k", 1, value, stamp)), nil },
			})
		},
	} {
		bubble(t, 6, 3, func(t *testing.T, c *testCluster) {
			link := c.spanTwoDatacenters()
			err := write(c.nodes[0])
			if c.settle(); err != nil || link.bytes > size*12/10 || link.class != rpc.Awaited {
				t.Errorf("%s of %d bytes sent %d in class %d: %v", name, size, link.bytes, link.class, err)
			}
		})
	}
}

func TestForwardedWritesAreCountedAndHintedForEachReplica(t *testing.T) {
	for down := 1; down <= 3; down++ { // one of them is the holder
		bubble(t, 4, 4, func(t *testing.T, c *testCluster) {
			link, m := c.spanTwoDatacenters(), c.nodes[0]
			c.lose(func(_, to, _ int) bool { return to == down })
			large := mutation("k", 1, strings.Repeat("x", 1000), 1)
			if err := m.write(consistency.Quorum, large); err != nil {
				t.Errorf("QUORUM without node %d: %v", down, err)
			}
			if c.settle(); m.hinted(down) != 1 || m.hinted(1)+m.hinted(2)+m.hinted(3) != 1 {
				t.Errorf("without node %d there are %d, %d and %d hints", down, m.hinted(1), m.hinted(2), m.hinted(3))
			}
			if m.write(consistency.All, large) == nil {
				t.Errorf("ALL succeeded without node %d", down)
			}
			c.settle()
			err := m.write(consistency.One, large)
			if c.settle(); err != nil || link.class != rpc.Unawaited {
				t.Errorf("ONE has the class %d: %v", link.class, err)
			}
		})
	}
}

func TestForwardedWritesAreFenced(t *testing.T) {
	for newer := 1; newer <= 3; newer++ {
		bubble(t, 4, 4, func(t *testing.T, c *testCluster) {
			c.spanTwoDatacenters()
			m := c.nodes[0]
			c.nodes[newer].setView(c.farRing(4))
			err := m.write(consistency.All, mutation("k", 1, strings.Repeat("x", 1000), 1))
			if retried := m.coordinator.Stats().Retried.Load(); err != nil || retried != 1 {
				t.Errorf("with a newer ring on node %d, the write was restarted %d times: %v", newer, retried, err)
			}
		})
	}
}
