package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// hintTimeout bounds the delivery of one batch of hints.
const hintTimeout = 10 * time.Second

// hint is one of a batch that a replica gets.
type hint struct {
	index    int // in the batch
	table    *schema.Table
	mutation []byte
}

// deliverHints sends mutations that a replica missed. Those that it would not keep are forwarded (forward.go).
func (n *Node) deliverHints(to vnodes.HostID, mutations [][]byte, done func(i int, err error)) {
	view := n.cluster.View()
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
				done(i, errors.New("the hint's table is not known here yet"))
			}
			continue
		}
		if place, _, ok := view.PlacementOf(table); ok && (!member || !n.keepsHint(view, to, place.Replicas(token))) {
			forwarded = append(forwarded, &forwarding{hint: hint{i, table, m}, replicas: place.Replicas(token)})
			continue
		}
		owned = append(owned, hint{i, table, m})
	}
	if len(owned) > 0 {
		n.sendHints(view, node, owned, done)
	}
	n.forwardHints(view, forwarded, done)
}

// keepsHint reports whether it is enough to deliver a hint to its target.
func (n *Node) keepsHint(view *coordinator.View, to vnodes.HostID, replicas *vnodes.Replicas) bool {
	switch {
	case fault.Planted("node/hint-sent-to-former-owner"):
		return true
	case view.IsLeaving(n.cluster.self) && !n.cluster.Alive(to):
		return false
	case fault.Planted("node/hint-sent-to-departing-replica"):
		return replicas.Contains(to)
	}
	return owns(replicas.New, to)
}

func (n *Node) sendHints(view *coordinator.View, to *vnodes.Node, batch []hint, done func(i int, err error)) {
	mutations := make([][]byte, len(batch))
	for i := range batch {
		mutations[i] = batch[i].mutation
	}
	n.coordinator.SendHints(view, to, mutations, hintTimeout, func(i int, err error) { done(batch[i].index, n.hintOutcome(to, &batch[i], err)) })
}

// hintOutcome says in package hints' words how a delivery ended.
func (n *Node) hintOutcome(to *vnodes.Node, h *hint, err error) error {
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
		return fmt.Errorf("%w: %s.%s: %s", hints.ErrRefused, h.table.Keyspace, h.table.Name, re.Message)
	case rpc.CodeNotOwner:
		n.log.Heard(n.cluster.Peer(to), re.Epoch) // its ring is newer; the next try looks at ownership again
	}
	return err
}

// takesHints reports whether a node's hints can go anywhere now. They are forwarded if it is no member any more, is being
// removed, or if this node is leaving.
func (n *Node) takesHints(id vnodes.HostID) bool {
	view := n.cluster.View()
	if m, member := view.Ring.Node(id); !member || m.State == vnodes.StateRemoving {
		return true
	}
	return n.cluster.Alive(id) || view.IsLeaving(n.cluster.self) && !fault.Planted("node/leaving-node-drops-hints")
}

// foreground is what hints make way for.
func (n *Node) foreground() (requests int64, took time.Duration) {
	s := n.coordinator.Stats()
	return s.Answered.Load(), time.Duration(s.AnsweredUs.Load()) * time.Microsecond
}
