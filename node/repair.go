package node

import (
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes"
)

// openRepair wires anti-entropy: it reads the store itself, and writes as the request path does.
func (n *instance) openRepair(life uint64) (err error) {
	c := n.cluster
	n.repairer, err = antientropy.New(antientropy.Options{
		Self: c.self, Alive: c.Alive, Peer: c.Peer, Await: c.Await, Transport: n.transport, Store: n.engine, System: n.engine, Pending: n.topology.Rebuilder.Incomplete,
		Pacer:         n.jobs.Pacer,
		Parallel:      n.shares.Repairs,
		Hinted:        n.replica.Hinted,
		HasPaxosState: n.replica.Acceptor.HasRounds,
		Scheduler:     n.jobs.Scheduler(),
		AuditEntries:  n.engine.Indexes.Audit,
		Version:       n.engine.Version,
		Life:          life,
		View: func() stream.View {
			v := c.View()
			return stream.View{Epoch: v.Epoch, Ring: v.Ring, Catalog: v.Catalog, Horizons: v.Horizons}
		},
		Apply: func(needs, ring uint64, mutations [][]byte, done func(error)) {
			n.replica.Write(&message.WriteMessage{Fence: message.Fence{Needs: needs, Ring: ring}, Repair: true, Mutations: mutations}, done)
		},
		Now:    func() time.Time { return time.UnixMicro(n.clock.Steady()) }, // a wall clock that jumps must not make agreements old or new
		Target: time.Duration(n.Config.AntiEntropyTarget), Grace: time.Duration(n.Config.AntiEntropyGrace),
		Logger: n.logger, Metrics: n.metrics,
	})
	if err != nil {
		return err
	}
	c.repairer = n.repairer
	n.repairer.Register(n.transport)
	return nil
}

// lostHints has a node's ranges compared that missed writes. For this node's own full disk that would be in vain now: roomAgain does it.
func (n *instance) lostHints(id vnodes.HostID) {
	if id != n.cluster.self || n.engine.Room() == nil {
		n.repairer.LostHints(id)
	}
}

// roomAgain has this node's ranges compared: while its disk was full it missed writes, and had no room for hints of them either.
func (n *instance) roomAgain() {
	if n.ready.Load() {
		n.repairer.LostHints(n.cluster.self)
	}
}

// AntiEntropy is what system_views.anti_entropy shows.
func (c *cluster) AntiEntropy() []systables.RangeAgreement {
	catalog := c.Catalog()
	var out []systables.RangeAgreement
	for _, r := range c.repairer.Records() {
		if t, ok := catalog.TableByStorage(r.Table); ok {
			out = append(out, systables.RangeAgreement{
				Keyspace: t.Keyspace, Table: t.Name, Range: r.Range, Agreed: r.Agreed, Compared: r.Compared, Problem: r.Problem,
				Rows: int64(r.Rows), Partitions: int64(r.Partitions), Sent: int64(r.Sent), Received: int64(r.Received),
				TotalRows: int64(r.TotalRows), TotalSent: int64(r.TotalSent), TotalReceived: int64(r.TotalReceived),
			})
		}
	}
	return out
}
