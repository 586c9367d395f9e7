package coordinator

import (
	"errors"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// A replica takes a message whole or not at all: one mutation of a table that was dropped meanwhile, or their number or size together, makes it refuse all of them.
// So what was refused is sent again in halves, until a refusal is of one mutation alone.

// inParts reports whether a message of several mutations that was refused so may be taken in parts.
func inParts(err error) bool {
	if re := (*rpc.RemoteError)(nil); errors.As(err, &re) {
		return re.Code == rpc.CodeDropped || re.Code == rpc.CodeInvalid || re.Code == rpc.CodeFull
	}
	return errors.Is(err, rpc.ErrTooLarge)
}

// sendParts sends a node again, in two messages, what it refused as one.
func (op *writeOp) sendParts(n *nodeWrite) {
	op.kept.Store(true)
	op.open.Add(2)
	fence, half := op.fence(), len(n.targets)/2
	for _, targets := range [][]int{n.targets[:half], n.targets[half:]} {
		part := &nodeWrite{node: n.node, targets: targets, alive: true}
		if n.node.ID == op.c.Self {
			m := op.ownMessage(part, &fence, nil)
			op.c.Local.Write(&m, func(err error) { op.ended(part, err) })
			continue
		}
		fence.Clock = op.c.Clock.Now()
		op.message(part, &fence).Encode(func(body []byte) {
			if op.makeCall(part, body, func(events []byte, err error) { op.remoteEnded(part, events, err) }) {
				op.c.Transport.Send(&part.call)
			}
		})
	}
}

// SendHints delivers mutations' bytes to a replica that missed them and owns them under view: as one message, unless it refuses that. done is called for each, by
// its index, with its own outcome. The replica schedules the write as work of the job.
func (c *Coordinator) SendHints(
	job sched.Tag, view *view.View, to *vnodes.Node, mutations [][]byte, timeout time.Duration, done func(i int, err error),
) {
	c.sendTogether(job, view, to, mutations, timeout, func(err error) {
		if half := len(mutations) / 2; half > 0 && inParts(err) {
			c.SendHints(job, view, to, mutations[:half], timeout, done)
			c.SendHints(job, view, to, mutations[half:], timeout, func(i int, err error) { done(half+i, err) })
			return
		}
		for i := range mutations {
			done(i, err)
		}
	})
}

func (c *Coordinator) sendTogether(
	job sched.Tag, view *view.View, to *vnodes.Node, mutations [][]byte, timeout time.Duration, done func(error),
) {
	m := &message.WriteMessage{Fence: message.Fence{Ring: view.Ring.Epoch(), Needs: view.Epoch, Clock: c.Clock.Tentative()}, Mutations: mutations, Background: true}
	if to.ID == c.Self {
		m.Tag = job
		c.Local.Write(m, done)
		return
	}
	m.Encode(func(body []byte) {
		c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(to), Verb: rpc.VerbWrite, Body: body, Timeout: timeout, Class: rpc.Bulk,
			Tag: job, Done: func(_ []byte, err error) { done(err) }})
	})
}
