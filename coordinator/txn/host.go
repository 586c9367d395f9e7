package txn

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
)

// evaluateTimeout is how long a round waits for a guest's evaluation. The guest is in the same datacenter.
const evaluateTimeout = 500 * time.Millisecond

var errSilentGuest = errors.New("the coordinator of the lightweight transaction does not answer")

// hosting is what a node keeps about the requests that it decides for other nodes (share.go). The gate bounds them.
type hosting struct {
	running sync.WaitGroup
	// silent has the time at which a call to a node last timed out. Its requests from before then are not called, or
	// each of them would delay the round.
	silent sync.Map // vnodes.HostID → time.Time

	mu struct {
		sync.Mutex
		closed bool
	}
}

// Register sets the handlers of the verbs by which nodes share rounds.
func (c *Coordinator) Register(t rpc.Transport) {
	t.Handle(rpc.VerbShareRound, c.handleShare)
	t.Handle(rpc.VerbEvaluate, c.guests.handle)
}

// Close waits for the requests that this node decides for others.
func (c *Coordinator) Close() {
	c.hosting.mu.Lock()
	c.hosting.mu.closed = true
	c.hosting.mu.Unlock()
	c.hosting.running.Wait()
}

func (c *Coordinator) handleShare(in *rpc.Inbound) {
	m, err := message.DecodeShare(bytes.Clone(in.Body))
	if err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "share round: " + err.Error()})
		return
	}
	h := &hosted{c: c, m: m, from: in.From.ID, arrived: time.Now(), run: (c.Incarnation+c.turns.Add(1))<<1 | 1}
	c.hosting.mu.Lock()
	closed := c.hosting.mu.closed
	if !closed {
		c.hosting.running.Go(func() {
			ctx, cancel := context.WithDeadline(context.Background(), in.Deadline)
			defer cancel()
			h.serve(ctx).Encode(func(body []byte) { in.Reply(body, nil) })
		})
	}
	c.hosting.mu.Unlock()
	if closed {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the node is stopping"})
	}
}

// hosted is one run of a guest's request.
type hosted struct {
	c       *Coordinator
	m       *message.ShareMessage
	from    vnodes.HostID
	arrived time.Time
	run     uint64

	// Of the last evaluation.
	step  uint64
	wrote bool
}

// serve runs the request, and says how it ended.
func (h *hosted) serve(ctx context.Context) *message.ShareReply {
	name := message.PartitionName(h.m.Spec.Storage, h.m.Spec.Key)
	reply := &message.ShareReply{Run: h.run, Contended: h.c.groups.running(name) || h.c.busy.is(name)}
	err := h.play(ctx)
	timeout, timedOut := errors.AsType[*coordinator.Timeout](err)
	failure, failed := errors.AsType[*coordinator.Failure](err)
	switch {
	case err == nil:
		reply.Outcome, reply.Clock = message.ShareDone, h.c.Clock.Now()
	case !h.wrote || coordinator.NothingWritten(err):
		reply.Outcome = message.ShareUnwritten
	case timedOut:
		if reply.Received, reply.BlockFor = timeout.Received, timeout.BlockFor; timeout.Kind == coordinator.WriteSimple {
			reply.Outcome = message.ShareUncommitted
		}
	case failed:
		reply.Received, reply.BlockFor = failure.Received, failure.BlockFor
		reply.Failed, reply.Reason = failure.Failed, failure.Reason
	}
	return reply
}

func (h *hosted) play(ctx context.Context) (err error) {
	defer budget.Recover(&err, "deciding another node's lightweight transaction")
	c, m, view := h.c, h.m, h.c.Cluster.View()
	table, ok := view.Catalog.TableByStorage(m.Spec.Storage)
	if !ok || view.SchemaEpoch() != m.Schema {
		return errors.New("the nodes have different schemas")
	}
	if err := errors.Join(c.Clock.Trusted(), c.Clock.Update(m.Clock)); err != nil {
		return err
	}
	place, err := c.core.Admit(ctx, table, m.Spec.Token)
	if err != nil {
		return err
	}
	defer c.core.Release(place)
	r := &ConditionalRequest{Serial: m.Serial, Level: m.Level, Table: table, Spec: m.Spec, Plain: m.Plain, Decide: h.decide}
	return c.decideHere(ctx, r, c.distanceOf(r), allowance{client: ctx, timeout: c.core.Timeouts().Write})
}

// decide is the request's Decide.
func (h *hosted) decide(page []byte, stamp int64) (*row.Mutation, error) {
	c, view := h.c, h.c.Cluster.View()
	h.step, h.wrote = h.step+1, false
	guest, member := view.Ring.Node(h.from)
	if at, ok := c.hosting.silent.Load(h.from); !member || ok && at.(time.Time).After(h.arrived) {
		return nil, errSilentGuest
	}
	var body []byte
	answered := make(chan error, 1)
	done := func(reply []byte, err error) {
		body = bytes.Clone(reply)
		answered <- err
	}
	m := &message.EvaluateMessage{ID: h.m.ID, Run: h.run, Step: h.step, Schema: view.SchemaEpoch(), Stamp: stamp, Page: page}
	m.Encode(func(body []byte) {
		c.Transport.Send(&rpc.Call{
			To: c.Cluster.Peer(guest), Verb: rpc.VerbEvaluate, Body: body, Timeout: evaluateTimeout, Done: done,
		})
	})
	err := <-answered
	if errors.Is(err, rpc.ErrTimeout) {
		c.hosting.silent.Store(h.from, time.Now())
	}
	if err != nil || len(body) == 0 {
		return nil, err
	}
	mutation, _, err := row.DecodeMutation(body)
	if err != nil {
		return nil, err
	}
	h.wrote = true
	return &mutation, nil
}
