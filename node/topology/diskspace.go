package node

import (
	"fmt"
	"sync"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// reports gives what the members say that answer. All are asked: a node that has just started has heard no gossip yet.
func (n *Node) reports(st *metalog.State) map[vnodes.HostID]report {
	all := map[vnodes.HostID]report{n.cluster.self: n.report()}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for i := range st.Members {
		m := &st.Members[i].Node
		if m.ID == n.cluster.self {
			continue
		}
		asked.Add(1)
		n.fetchStatus(m, statusTimeout, func(r report, err error) {
			defer asked.Done()
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				all[m.ID] = r
			}
		})
	}
	asked.Wait()
	return all
}

// diskReport is what a node tells of its disk.
type diskReport struct {
	Data  uint64 `msgpack:"data"`  // bytes of sorted files
	Spare uint64 `msgpack:"spare"` // bytes until writes are refused
}

// fitsDisks refuses steps that would give a node more than its disk takes.
func (n *Node) fitsDisks(st *metalog.State, steps ...metalog.Step) error {
	if _, known := n.engine.Spare(); !known {
		return nil
	}
	ring, plan := st.Preview(steps), RingPlan{}
	if ring == nil {
		return nil // the log says why
	}
	n.planMoves(&plan, st, ring)
	reports, disks := n.reports(st), make([]*diskReport, len(plan.Nodes))
	for i, m := range ring.Nodes() {
		disks[i] = reports[m.ID].Disk
	}
	return overflow(plan.Nodes, disks)
}

// replicasFit refuses a replication that would give a node more than its disk takes. It goes by what this node holds of the keyspace.
func (n *Node) replicasFit(ch *schema.Change) error {
	st := *n.log.State()
	before, ok := st.Catalog.Keyspace(ch.Keyspace)
	after, _, err := st.Catalog.Apply(ch, st.Epoch+1)
	if _, known := n.engine.Spare(); !known || !ok || err != nil {
		return nil // the log says what is wrong with it
	}
	var now, then RingPlan
	n.planMoves(&now, &st, st.Ring)
	st.Catalog = after.MoveFrom(before, st.Epoch+1)
	n.planMoves(&then, &st, st.Ring)
	if then.Bytes <= now.Bytes {
		return nil
	}
	reports := n.reports(&st)
	for i, m := range st.Ring.Nodes() {
		if d, comes := reports[m.ID].Disk, then.Nodes[i].Bytes; d != nil && comes > max(d.Spare, now.Nodes[i].Bytes) {
			return &schema.Error{Kind: schema.ErrInvalid, Msg: noRoom(m.Address, comes, d.Spare)}
		}
	}
	return nil
}

func noRoom(address string, comes, spare uint64) string {
	return fmt.Sprintf("%s would take over about %s, and its disk has room for %s: free some space, give it a lower weight, or add a node first", address, bytesText(comes), bytesText(spare))
}

// overflow names a node whose share grows by more than it has room for. What a share takes is told by those of its datacenter that answered or, in a new one, by all.
func overflow(nodes []PlanMember, disks []*diskReport) error {
	data, shares := map[string]float64{}, map[string]float64{}
	for i, m := range nodes {
		for _, dc := range []string{m.DC, ""} {
			if disks[i] != nil && m.Before > 0 {
				data[dc], shares[dc] = data[dc]+float64(disks[i].Data), shares[dc]+m.Before
			}
		}
	}
	for i, m := range nodes {
		if shares[m.DC] == 0 {
			m.DC = ""
		}
		if disks[i] == nil || shares[m.DC] == 0 {
			continue
		}
		if comes := (m.After - m.Before) * data[m.DC] / shares[m.DC]; comes > float64(disks[i].Spare) {
			return fmt.Errorf("%w: %s", metalog.ErrInvalid, noRoom(m.Address, uint64(comes), disks[i].Spare))
		}
	}
	return nil
}
