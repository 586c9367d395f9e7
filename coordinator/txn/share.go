package txn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Across datacenters, coordinators that take turns are slower together than one of them alone. So the contended LWTs
// of a datacenter share the rounds of one node, the partition's host. An LWT is a guest there: it joins the host's
// groups like a local request, and its Decide is a call back to its own coordinator. This file has the guest's side,
// and host.go the host's.
//
// Invariants:
//  1. A guest evaluates for one run of its request only, and never for an earlier step than the last. So its last
//     evaluation is the only one that can be decided (proposer's invariant 5).
//  2. A guest runs its own rounds afterwards only if that evaluation wrote nothing, or the host says that it was not
//     decided.
//  3. Host and guest have the same schema, so the checks of either hold for both.

// hostPoll is how often a guest that waits checks that its host is still reachable.
const hostPoll = 100 * time.Millisecond

// errShare ends a group's rounds, with none in doubt, so that its requests can go to the partition's host.
var errShare = errors.New("the lightweight transaction continues on another node")

var errNotAGuest = &rpc.RemoteError{Code: rpc.CodeExpired, Message: "the lightweight transaction no longer awaits this round"}

// hostOf returns the first healthy replica in this datacenter, or nil if the request has to run here.
func (c *Coordinator) hostOf(r *ConditionalRequest, distance time.Duration) *vnodes.Node {
	if distance < minFar || !r.shares(r) || r.Extra > 0 || r.Trace != [16]byte{} {
		return nil
	}
	for _, n := range c.replicasOf(r) {
		switch {
		case n.ID == c.Self:
			return nil
		case n.DC == c.DC && c.Reachable(n.ID) && !c.Cluster.Unhealthy(n.ID):
			return n
		}
	}
	return nil
}

// guests are this node's requests that wait for a host.
type guests struct {
	mu   sync.Mutex
	byID map[uint64]chan evaluation
}

// evaluation is a host's call that waits for its answer.
type evaluation struct {
	*message.EvaluateMessage
	reply func([]byte, error)
}

// maxEvaluations bounds the calls that wait for one guest. A host makes one at a time, but may give one up.
const maxEvaluations = 4

// add registers a guest. After remove, no call reaches it.
func (g *guests) add(id uint64) (calls chan evaluation, remove func()) {
	calls = make(chan evaluation, maxEvaluations)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byID == nil {
		g.byID = map[uint64]chan evaluation{}
	}
	g.byID[id] = calls
	return calls, func() {
		g.mu.Lock()
		delete(g.byID, id)
		g.mu.Unlock()
		for len(calls) > 0 {
			(<-calls).reply(nil, errNotAGuest)
		}
	}
}

// handle passes a VerbEvaluate to the goroutine of its request.
func (g *guests) handle(in *rpc.Inbound) {
	m, err := message.DecodeEvaluate(bytes.Clone(in.Body)) // Decide may keep the page
	if err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "evaluate: " + err.Error()})
		return
	}
	g.mu.Lock()
	select {
	case g.byID[m.ID] <- evaluation{m, in.Reply}: // the channel of an unknown id is nil, and never ready
		g.mu.Unlock()
	default:
		g.mu.Unlock()
		in.Reply(nil, errNotAGuest)
	}
}

// guest is a request that a host decides.
type guest struct {
	c      *Coordinator
	r      *ConditionalRequest
	schema uint64

	// Of the last evaluation.
	run, step uint64
	wrote     bool
	verdict   error
}

// visit has a request decided by a host. If done is false, nothing was written and the request has to run here.
func (c *Coordinator) visit(ctx context.Context, host *vnodes.Node, r *ConditionalRequest) (done bool, err error) {
	view := c.Cluster.View()
	if now, _ := view.TableNow(r.Table); now != r.Table {
		return false, nil
	}
	g := &guest{c: c, r: r, schema: view.SchemaEpoch()}
	m := &message.ShareMessage{ID: c.Incarnation + c.turns.Add(1), Schema: g.schema, Clock: c.Clock.Now(),
		Serial: r.Serial, Level: r.Level, Plain: r.Plain, Spec: r.Spec}
	calls, remove := c.guests.add(m.ID)
	defer remove()
	deadline, _ := ctx.Deadline()
	replies := make(chan *message.ShareReply, 1)
	answered := func(body []byte, err error) {
		var reply *message.ShareReply
		if err == nil {
			reply, err = message.DecodeShareReply(body)
		}
		if err != nil {
			reply = &message.ShareReply{}
		}
		replies <- reply
	}
	m.Encode(func(body []byte) {
		c.Transport.Send(&rpc.Call{
			To: c.Cluster.Peer(host), Verb: rpc.VerbShareRound, Body: body, Timeout: time.Until(deadline), Done: answered,
		})
	})
	poll := time.NewTicker(hostPoll)
	defer poll.Stop()
	for {
		select {
		case call := <-calls:
			call.reply(g.evaluate(call.EvaluateMessage))
		case reply := <-replies:
			return g.conclude(reply)
		case <-poll.C:
			if !g.wrote && !c.Reachable(host.ID) {
				return false, nil
			}
		case <-ctx.Done():
			return true, &coordinator.Timeout{Write: true, Kind: coordinator.WriteCAS, Level: r.Serial, BlockFor: 1}
		}
	}
}

// evaluate returns the bytes of the mutation that the request writes on top of a page, if any.
func (g *guest) evaluate(m *message.EvaluateMessage) ([]byte, error) {
	if g.run != 0 && (m.Run != g.run || m.Step <= g.step) {
		return nil, errNotAGuest
	}
	g.run, g.step, g.wrote = m.Run, m.Step, false
	view := g.c.Cluster.View()
	if m.Schema != g.schema || view.SchemaEpoch() != g.schema {
		return nil, errNotAGuest
	}
	var mutation *row.Mutation
	if mutation, g.verdict = g.r.Decide(m.Page, m.Stamp); g.verdict != nil || mutation == nil {
		return nil, nil
	}
	if g.verdict = g.r.check(view, mutation); g.verdict != nil {
		return nil, nil
	}
	g.wrote = true
	return mutation.Append(nil), nil
}

// conclude is visit's result, given the host's reply. A zero reply stands for none.
func (g *guest) conclude(reply *message.ShareReply) (done bool, err error) {
	if reply.Contended {
		g.c.busy.note(message.PartitionName(g.r.Spec.Storage, g.r.Spec.Key))
	}
	if reply.Run != g.run {
		reply = &message.ShareReply{}
	}
	switch {
	case reply.Outcome == message.ShareDone:
		_ = g.c.Clock.Update(reply.Clock) // a clock too far ahead only means that a later plain write is stamped below
		return true, g.verdict
	case reply.Outcome == message.ShareUnwritten || !g.wrote:
		return false, nil
	case reply.Failed > 0:
		return true, &coordinator.Failure{Write: true, Kind: coordinator.WriteCAS, Level: g.r.Serial,
			Received: reply.Received, BlockFor: reply.BlockFor, Failed: reply.Failed, Reason: reply.Reason}
	}
	timeout := &coordinator.Timeout{Write: true, Kind: coordinator.WriteCAS, Level: g.r.Serial,
		Received: reply.Received, BlockFor: cmp.Or(reply.BlockFor, 1)}
	if reply.Outcome == message.ShareUncommitted {
		timeout.Kind, timeout.Level = coordinator.WriteSimple, g.r.Level
	}
	return true, timeout
}
