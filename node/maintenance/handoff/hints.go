// Package handoff delivers hints. Package hints stores them and decides when to replay them; this package decides which
// replicas get each hint under the current ring. Start reading at Deliverer.Deliver.
package handoff

import (
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// hintTimeout bounds the delivery of one batch of hints.
const hintTimeout = 10 * time.Second

// Deliverer sends stored hints to replicas. It keeps no state between calls.
//
// Invariant: a hint is reported as done only if it is obsolete, or if nodes that keep its partition have applied it.
type Deliverer struct {
	Self        vnodes.HostID
	Cluster     peers.Cluster
	Log         *metalog.Log
	Coordinator *coordinator.Coordinator
	Hints       *hints.Store
	// Forwarded counts the hints that went to other replicas than their target.
	Forwarded metrics.Counter
}

// hint is one of a batch that a replica gets.
type hint struct {
	index    int // in the batch
	table    *schema.Table
	mutation []byte
}

// Deliver sends mutations that a replica missed. Those that it would not keep are forwarded (forward.go).
func (d *Deliverer) Deliver(to vnodes.HostID, mutations [][]byte, done func(i int, err error)) {
	view := d.Cluster.View()
	node, member := view.Ring.Node(to)
	owned := make([]hint, 0, len(mutations))
	var forwarded []*forwarding
	for i, m := range mutations {
		id, token, err := row.MutationPlace(m)
		if err != nil {
			done(i, err)
			continue
		}
		table, ok := view.Catalog.TableByStorage(id)
		if !ok {
			if id <= view.Catalog.Highest {
				done(i, hints.ErrObsolete)
			} else {
				done(i, errors.New("this node does not know the hint's table yet"))
			}
			continue
		}
		if place, _, ok := view.PlacementOf(table); ok {
			replicas := place.Replicas(token, row.MutationKey(m))
			if row.IsUnannounced(m) {
				d.writeAgain(hint{i, table, m}, replicas, done)
				continue
			}
			if !member || !d.keepsHint(view, to, replicas) {
				forwarded = append(forwarded, &forwarding{hint: hint{i, table, m}, replicas: replicas})
				continue
			}
		}
		owned = append(owned, hint{i, table, m})
	}
	if len(owned) > 0 {
		d.sendHints(view, node, owned, done)
	}
	d.forwardHints(view, forwarded, done)
}

// keepsHint reports whether it is enough to deliver a hint to its target.
func (d *Deliverer) keepsHint(view *view.View, to vnodes.HostID, replicas *vnodes.Replicas) bool {
	switch {
	case view.IsLeaving(d.Self) && !d.Cluster.Alive(to):
		return false
	}
	return vnodes.Includes(replicas.New, to)
}

func (d *Deliverer) sendHints(view *view.View, to *vnodes.Node, batch []hint, done func(i int, err error)) {
	mutations := make([][]byte, len(batch))
	for i := range batch {
		mutations[i] = batch[i].mutation
	}
	d.Coordinator.SendHints(d.Hints.Tag(), view, to, mutations, hintTimeout, func(i int, err error) { done(batch[i].index, d.hintOutcome(to, &batch[i], err)) })
}

// hintOutcome says in package hints' words how a delivery ended.
func (d *Deliverer) hintOutcome(to *vnodes.Node, h *hint, err error) error {
	var re *rpc.RemoteError
	if !errors.As(err, &re) {
		return err
	}
	switch re.Code {
	case rpc.CodeDropped:
		return hints.ErrObsolete
	case rpc.CodeOverloaded:
		return hints.ErrOverloaded
	case rpc.CodeInvalid:
		return fmt.Errorf("%w: %s: %s", hints.ErrRefused, h.table.FullName(), re.Message)
	case rpc.CodeNotOwner:
		d.Log.Heard(d.Cluster.Peer(to), re.Epoch) // its ring is newer; the next try looks at ownership again
	}
	return err
}

// CanDeliver reports whether a node's hints can be sent now. That is so if the node is up, or if the hints are
// forwarded: when it is no longer a member or is being removed, or when this node is leaving.
func (d *Deliverer) CanDeliver(id vnodes.HostID) bool {
	view := d.Cluster.View()
	if m, member := view.Ring.Node(id); !member || m.State == vnodes.StateRemoving {
		return true
	}
	return d.Cluster.Alive(id) || view.IsLeaving(d.Self)
}
