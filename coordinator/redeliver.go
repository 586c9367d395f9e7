package coordinator

import (
	"errors"
	"fmt"
	"sync"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
)

// errNotKnownYet says that a batch is for a table that this node has not heard of yet.
var errNotKnownYet = errors.New("a table in the batch is not yet known to this node")

// errNoOwner says that all owners of one of a batch's mutations are down.
var errNoOwner = errors.New("no replica has accepted one of the batch's mutations yet")

// redelivery brings a batch, whose coordinator did not say that it was written, to everybody.
//
// First the owners that are up get their mutations; then, if none of them refused for what will pass and each mutation has reached one, a hint is kept of each that an owner missed: it is
// down, did not answer or can't take it. A refusal that will pass (an older ring, a clock, too much to do) leaves all to the next try: nothing is lost by writing
// twice. What is for a table that is gone needs nothing more.
type redelivery struct {
	c    *Coordinator
	view *view.View
	done func(error)

	nodes []nodeDelivery

	mu struct {
		sync.Mutex
		left   int // mutations, of all nodes
		missed []missedMutation
		held   map[*byte]bool // mutations that some owner has applied, by where they lie
		err    error
	}
}

// nodeDelivery is what goes to one node.
type nodeDelivery struct {
	node      *vnodes.Node
	mutations [][]byte
}

// missedMutation is one that a node gets a hint of.
type missedMutation struct {
	to       vnodes.HostID
	mutation []byte
}

// Redeliver writes a batch log entry again, timestamps and all. done gets nil once each owner of each mutation has applied it, or a hint of it for that owner is
// durable here; what it is for tables that are gone is left out. With an error, try again later.
func (c *Coordinator) Redeliver(entry []byte, done func(error)) {
	mutations, err := message.DecodeBatchEntry(entry)
	if err != nil {
		done(err)
		return
	}
	d := &redelivery{c: c, view: c.Cluster.View(), done: done}
	for _, m := range mutations {
		if err := d.plan(m); err != nil {
			done(err)
			return
		}
	}
	for i := range d.nodes {
		d.mu.left += len(d.nodes[i].mutations)
	}
	if d.mu.left == 0 {
		done(nil)
		return
	}
	for i := range d.nodes {
		d.send(&d.nodes[i])
	}
}

// plan adds a mutation to what its owners get.
func (d *redelivery) plan(mutation []byte) error {
	id, token, err := row.MutationPlace(mutation)
	if err != nil {
		return err
	}
	table, ok := d.view.Catalog.TableByStorage(id)
	if !ok {
		if id <= d.view.Catalog.Highest {
			return nil // dropped or truncated since
		}
		return errNotKnownYet
	}
	place, _, ok := d.view.PlacementOf(table)
	if !ok {
		return fmt.Errorf("keyspace %q: %w", table.Keyspace, ErrNoKeyspace)
	}
	for _, n := range place.Replicas(token, row.MutationKey(mutation)).All() {
		if n.State != vnodes.StateRemoving { // it never comes back, and its removal may wait for this batch
			d.assign(n, mutation)
		}
	}
	return nil
}

func (d *redelivery) assign(n *vnodes.Node, mutation []byte) {
	for i := range d.nodes {
		if d.nodes[i].node.ID == n.ID {
			d.nodes[i].mutations = append(d.nodes[i].mutations, mutation)
			return
		}
	}
	d.nodes = append(d.nodes, nodeDelivery{n, [][]byte{mutation}})
}

func (d *redelivery) send(n *nodeDelivery) {
	if !d.c.Cluster.Alive(n.node.ID) {
		for i := range n.mutations {
			d.answer(n, i, rpc.ErrUnreachable)
		}
		return
	}
	job := sched.Tag{Class: sched.Maintenance, Owner: "batchlog_replay", Urgency: sched.MaxUrgency} // the batch is late
	d.c.SendHints(job, d.view, n.node, n.mutations, d.c.timeouts.Load().Write, func(i int, err error) { d.answer(n, i, err) })
}

// answer takes the outcome of one node's i-th mutation.
func (d *redelivery) answer(n *nodeDelivery, i int, err error) {
	d.mu.Lock()
	switch {
	case err == nil || message.IsDropped(err):
		d.hold(n.mutations[i])
	case n.node.ID != d.c.Self && leavesHint(err):
		if message.IsRefusal(err) { // it would be refused again, however long somebody waits
			d.hold(n.mutations[i])
		}
		d.mu.missed = append(d.mu.missed, missedMutation{n.node.ID, n.mutations[i]})
	case d.mu.err == nil:
		d.mu.err = fmt.Errorf("%s: %w", n.node.Address, err)
	}
	d.mu.left--
	left, missed := d.mu.left, d.mu.missed
	if left == 0 && d.mu.err == nil {
		d.mu.err = d.nowhere()
	}
	failed := d.mu.err
	d.mu.Unlock()
	switch {
	case left > 0:
	case failed != nil || len(missed) == 0:
		d.done(failed)
	default:
		d.hint(missed)
	}
}

// hold notes that nobody has to wait for an owner of a mutation. REQUIRES: mu.
func (d *redelivery) hold(mutation []byte) {
	if d.mu.held == nil {
		d.mu.held = map[*byte]bool{}
	}
	d.mu.held[&mutation[0]] = true
}

// nowhere is an error where a mutation has reached none of its owners: a hint may expire before they are back, and then the batch would be written in part. REQUIRES: mu.
func (d *redelivery) nowhere() error {
	for _, m := range d.mu.missed {
		if !d.mu.held[&m.mutation[0]] {
			return errNoOwner
		}
	}
	return nil
}

// leavesHint reports whether an owner that failed so gets a hint: it is down, slow or broken, which may last, or can't take the mutation.
func leavesHint(err error) bool {
	var re *rpc.RemoteError
	if !errors.As(err, &re) {
		return true
	}
	switch re.Code {
	case rpc.CodeExpired, rpc.CodeDiskFull, rpc.CodeNotReady, rpc.CodeInternal, rpc.CodeInvalid, rpc.CodeDamaged:
		return true
	}
	return false
}

// hint keeps hints of what was missed, and ends when all are durable.
func (d *redelivery) hint(missed []missedMutation) {
	d.mu.Lock()
	d.mu.left = len(missed)
	d.mu.Unlock()
	for _, m := range missed {
		d.c.stats.Hinted.Add(1)
		d.c.Hints.Add(m.to, m.mutation, d.hinted)
	}
}

func (d *redelivery) hinted(err error) {
	d.mu.Lock()
	if d.mu.err == nil {
		d.mu.err = err
	}
	d.mu.left--
	left, failed := d.mu.left, d.mu.err
	d.mu.Unlock()
	if left == 0 {
		d.done(failed)
	}
}
