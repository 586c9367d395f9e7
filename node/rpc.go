package node

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
)

// AskApplied calls done once another node has applied an epoch and ended its requests of older rings, or with an error.
func (c *cluster) AskApplied(ctx context.Context, n *vnodes.Node, epoch uint64, done func(error)) {
	timeout := peers.AppliedTimeout
	if d, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(d))
	}
	c.transport.Send(&rpc.Call{
		To: c.Peer(n), Verb: rpc.VerbApplied, Body: binary.BigEndian.AppendUint64(nil, epoch), Timeout: timeout,
		Done: func(_ []byte, err error) { done(err) },
	})
}

// handleApplied answers VerbApplied: the epoch is applied here (durably: the log stores before it applies), and no request admitted under
// an older ring is in flight.
func (c *cluster) handleApplied(in *rpc.Inbound) {
	if len(in.Body) != 8 {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "applied: expected an epoch of 8 bytes"})
		return
	}
	epoch := binary.BigEndian.Uint64(in.Body)
	ctx, cancel := context.WithDeadline(context.Background(), in.Deadline)
	c.Await(ctx, in.From, epoch, func(err error) {
		cancel()
		if err != nil {
			in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeStale, Message: err.Error(), Epoch: c.View().Epoch})
			return
		}
		c.admission.WhenDrained(c.View().Ring.Epoch(), func() { in.Reply(nil, nil) })
	})
}

// traceTimeout bounds telling another node of a traced request, and by how much the answer is late when a node doesn't take it. It isn't told again.
const traceTimeout = 200 * time.Millisecond

// shareTrace tells the live members of a traced request, and waits until they know: drivers ask any node for it, and some ask only once.
func (c *cluster) shareTrace(s trace.Session) {
	body, err := msgpack.Marshal(&s)
	if err != nil {
		return // a session has nothing that can't be encoded
	}
	var all sync.WaitGroup
	for _, n := range c.View().Ring.Nodes() {
		if n.ID != c.self && c.Alive(n.ID) {
			all.Add(1)
			c.transport.Send(&rpc.Call{To: c.Peer(n), Verb: rpc.VerbTrace, Body: body, Timeout: traceTimeout, Done: func([]byte, error) { all.Done() }})
		}
	}
	all.Wait()
}

func (c *cluster) handleTrace(in *rpc.Inbound) {
	var s trace.Session
	if err := msgpack.Unmarshal(in.Body, &s); err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "trace: " + err.Error()})
		return
	}
	c.traces.Take(s)
	in.Reply(nil, nil)
}

// gatedTransport sends no verb that is newer than the cluster version, serves only the metadata log while that version is
// too old, and exchanges requests only with nodes that have no objection to this node's data directory. All of a node's
// calls and handlers pass through it.
type gatedTransport struct {
	Transport
	cluster *cluster
	witness *peers.Witness
}

func (t gatedTransport) Handle(v rpc.Verb, h rpc.Handler) {
	guarded := t.witness.Guard(h)
	t.Transport.Handle(v, func(in *rpc.Inbound) {
		if t.cluster.log.Gate.TooOld() && !raisesVersion(in.Verb) {
			in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the node waits for the upgrade of the whole cluster"})
			return
		}
		guarded(in)
	})
}

// raisesVersion reports whether the nodes need a verb to raise the cluster version.
func raisesVersion(v rpc.Verb) bool {
	switch v {
	case rpc.VerbPing, rpc.VerbHello, rpc.VerbFound, rpc.VerbWitness,
		rpc.VerbMetaPrepare, rpc.VerbMetaAccept, rpc.VerbMetaLearn, rpc.VerbMetaPull:
		return true
	}
	return false
}

func (t gatedTransport) Send(c *rpc.Call) {
	if rpc.Gate(c, t.cluster.protocolVersion()) {
		t.witness.Send(c)
	}
}

// protocolVersion is the protocol version that all members understand.
func (c *cluster) protocolVersion() byte { return byte(c.version.Load()) }
