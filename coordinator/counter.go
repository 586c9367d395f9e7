package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// countOp is one partition's increments on their way (COUNTERS.md).
//
//	lead    one live owner adds them to its own shards, durably, and gives the cells that come out
//	spread  these cells are written to the other owners like any others; the leader's copy counts for the level
//
// Invariant: increments go to another leader only after an answer that says that nothing was done. Everything else is a timeout to the client, whose value then lies in
// [acknowledged, acknowledged + unknown].
type countOp struct {
	c        *Coordinator
	ctx      context.Context
	r        *WriteRequest // the client's
	w        *Write        // its part of it
	until    time.Time
	attempt  int
	view     *view.View
	admitted view.Admitted
	span     *trace.Span
	deadline deadline // in c.writing
	required int      // answers that the level waits for, for errors
	leaders  []*vnodes.Node
	next     int    // the leader to ask next
	again    int    // times that a leader was asked anew because it had restarted
	body     []byte // the mutation, for other nodes
	answered atomic.Bool
	done     func(error)
}

// maxLives is how often one leader may turn out to have restarted before it is given up.
const maxLives = 3

// maxCounting is how many partitions of one batch are counted at once.
var maxCounting = sizes.Vary("coordinator.maxCounting", 64, 2)

// startCounting counts a request's partitions, each by itself: none of it is atomic, as in Cassandra. Levels are looked at for all of them before anything is done.
func (c *Coordinator) startCounting(ctx context.Context, r *WriteRequest, until time.Time, done func(error)) {
	if r.Level == consistency.Any {
		done(fmt.Errorf("%w: a counter update requires a read before the write; use ONE", consistency.ErrLevelRefused))
		return
	}
	b := &countBatch{ops: make([]*countOp, len(r.Writes)), done: done}
	for i := range r.Writes {
		op := &countOp{c: c, ctx: ctx, r: r, w: &r.Writes[i], until: until, attempt: 1, span: c.Traces.Span(r.Trace, "coordinator"), done: b.ended}
		b.ops[i] = op
		if err := op.plan(); err != nil {
			for _, planned := range b.ops[:i+1] {
				planned.admitted.Leave()
			}
			c.retryReopened(err, until, func() { c.startCounting(ctx, r, until, done) }, done)
			return
		}
	}
	b.left.Store(int64(len(b.ops)))
	for range min(maxCounting, len(b.ops)) {
		b.startNext()
	}
}

// countBatch is the partitions of one request.
type countBatch struct {
	ops  []*countOp
	next atomic.Int64
	left atomic.Int64
	done func(error)

	mu struct {
		sync.Mutex
		err  error
		some bool // a partition was counted, or may have been
	}
}

func (b *countBatch) startNext() {
	if i := b.next.Add(1); i <= int64(len(b.ops)) {
		b.ops[i-1].start()
	}
}

// ended takes one partition's outcome. Where one was counted and another was not, the client hears of a timeout: "nothing was done" would have it repeat all.
func (b *countBatch) ended(err error) {
	b.mu.Lock()
	if b.mu.err == nil {
		b.mu.err = err
	}
	b.mu.some = b.mu.some || !NothingWritten(err)
	b.mu.Unlock()
	if b.left.Add(-1) > 0 {
		b.startNext()
		return
	}
	if err = b.mu.err; NothingWritten(err) && b.mu.some {
		r := b.ops[0].r
		err = &Timeout{Write: true, Kind: r.Kind, Level: r.Level, BlockFor: b.ops[0].required}
	}
	b.done(err)
}

// plan finds who may lead, and refuses a level that the live owners can't meet. Until it ends the op is in flight under its ring.
func (op *countOp) plan() error {
	op.view, op.admitted = op.c.Admission.Enter(op.c.Cluster)
	if err := op.w.Mutation.CheckSize(); err != nil {
		return err
	}
	if op.attempt == 1 {
		if err := op.view.CheckLock(op.w.Table); err != nil {
			return err
		}
		if err := op.c.openNow(op.view, op.w.Table); err != nil {
			return err
		}
	}
	place, rep, ok := op.view.PlacementOf(op.w.Table)
	if !ok {
		return fmt.Errorf("keyspace %q: %w", op.w.Table.Keyspace, ErrNoKeyspace)
	}
	owners := place.Replicas(op.w.Mutation.Token, op.w.Mutation.Key)
	tracker, err := consistency.NewWrite(op.r.Level, owners, rep, op.c.DC)
	if err != nil {
		return err
	}
	need, live, ok := tracker.Available(op.c.Available)
	if !ok {
		return &Unavailable{Level: op.r.Level, Required: need, Alive: live, Shortage: tracker.Shortage()}
	}
	if err := CheckOwedToken(op.view, op.r.Level, owners, op.w.Table.Storage, op.w.Mutation.Token); err != nil {
		return err
	}
	_, _, op.required = tracker.Counts()
	for _, n := range owners.All() {
		if op.c.Cluster.Alive(n.ID) {
			op.leaders = append(op.leaders, n)
		}
	}
	op.order(owners, tracker)
	return nil
}

// order puts the best leader first: while the range moves one that owns it before and after, whose copy counts twice; then oneself, the own datacenter, the nearest.
// A replica on standby that doesn't count for the level comes last, as does one behind a broken link.
// An unhealthy replica comes just before those.
func (op *countOp) order(owners *vnodes.Replicas, tracker *consistency.Tracker) {
	rank := func(n *vnodes.Node) int64 {
		us := max(op.c.latency.Micros(n.ID)+1, op.c.Links.Distance(n).Microseconds())
		if n.ID == op.c.Self {
			us = 0
		}
		if n.DC != op.c.DC {
			us += 1 << 40
		}
		if owners.Moving() && (!slices.Contains(owners.Old, n) || !slices.Contains(owners.New, n)) {
			us += 1 << 41
		}
		if op.c.Cluster.Unhealthy(n.ID) {
			us += 1 << 42
		}
		uncounted := (op.r.Level.Local() || !op.view.Ring.Awaited(n)) && !tracker.Eligible(n.ID)
		if uncounted || op.c.Links.Broken(n.ID) {
			us += 1 << 43
		}
		return us
	}
	slices.SortStableFunc(op.leaders, func(a, b *vnodes.Node) int { return cmp.Compare(rank(a), rank(b)) })
}

func (op *countOp) start() {
	op.c.writing.add(&op.deadline, op.until, op)
	op.lead()
}

// lead asks the next leader.
func (op *countOp) lead() {
	n := op.leaders[op.next]
	m := &message.CountMessage{Fence: op.fence(), Sender: op.c.Incarnation, Number: op.c.counted.Add(1), Until: op.until}
	if n.ID == op.c.Self {
		if op.attempt == 1 {
			op.c.stats.Owned.Add(1 + op.r.Others)
		}
		op.span.Add("Applying the counter update on the local replica")
		m.Decoded, m.Trace = &op.w.Mutation, op.span.On("replica")
		op.c.Local.Count(m, op.led)
		return
	}
	left := time.Until(op.until)
	if left <= 0 {
		op.refused(rpc.ErrTimeout)
		return
	}
	if op.body == nil {
		op.body = op.w.Mutation.Append(make([]byte, 0, op.w.Mutation.Size()))
	}
	if op.span != nil {
		op.span.Addf("Sending COUNT to /%s", n.Address)
	}
	m.Clock, m.Mutation, m.Life = op.c.Clock.Now(), op.body, op.c.lives.of(n.ID)
	m.Encode(func(body []byte) {
		op.c.Transport.Send(&rpc.Call{To: op.c.Cluster.Peer(n), Verb: rpc.VerbCount, Body: body, Timeout: left, Trace: op.r.Trace, Done: op.remoteLed(n)})
	})
}

func (op *countOp) fence() message.Fence {
	ring := op.view.Ring.Epoch()
	return message.Fence{Ring: ring, Needs: max(ring, op.w.Table.Epoch, op.view.Horizons.Of(op.w.Table.Storage).Changed)}
}

// remoteLed gives what takes another node's answer.
func (op *countOp) remoteLed(n *vnodes.Node) func([]byte, error) {
	return func(body []byte, err error) {
		if err != nil {
			op.led(nil, err)
			return
		}
		reply, err := message.DecodeCountReply(body)
		if err != nil {
			op.led(nil, err)
			return
		}
		op.span.Merge(n.Address, reply.Events)
		_ = op.c.Clock.Update(reply.Clock) // a clock too far ahead is the leader's to judge; it only means that a later deletion may be stamped below this
		op.led(reply.Mutation, nil)
	}
}

// led takes a leader's answer.
func (op *countOp) led(m *row.Mutation, err error) {
	if err != nil {
		op.refused(err)
		return
	}
	op.spread(m)
}

// refused goes on to the next leader where this one did nothing.
func (op *countOp) refused(err error) {
	var re *rpc.RemoteError
	epoch, stale := message.Moved(err)
	switch {
	case op.answered.Load():
	case stale:
		op.startAnew(epoch)
	case errors.As(err, &re) && re.Code == rpc.CodeOtherLife && op.again < maxLives:
		op.again++
		op.c.lives.set(op.leaders[op.next].ID, re.Epoch)
		op.lead()
	case isUnrun(err) && op.next+1 < len(op.leaders):
		op.next++
		op.lead()
	default:
		op.finish(op.outcome(err))
	}
}

// isUnrun reports whether a replica provably didn't run a request.
func isUnrun(err error) bool {
	var re *rpc.RemoteError
	if !errors.As(err, &re) {
		return errors.Is(err, rpc.ErrNotSent) || errors.Is(err, rpc.ErrOverloaded)
	}
	switch re.Code {
	case rpc.CodeOverloaded, rpc.CodeStale, rpc.CodeDiskFull, rpc.CodeNotReady, rpc.CodeNoHandler, rpc.CodeExpired, rpc.CodeClock, rpc.CodeOtherLife,
		rpc.CodeDamaged:
		return true
	}
	return false
}

// outcome is what the client hears when nobody led.
func (op *countOp) outcome(err error) error {
	switch {
	case message.IsClockRefusal(err):
		op.c.Clock.Suspect()
	case message.IsOverload(err):
		return &Overloaded{What: err.Error()}
	case message.IsTimeout(err) || errors.Is(err, rpc.ErrOverloaded):
		return &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: op.required}
	}
	return &Failure{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: op.required, Failed: 1, Reason: err.Error(),
		Nodes: []string{op.leaders[op.next].Address}}
}

// startAnew ends this attempt and begins another under a newer ring: the leader has refused the old one, and done nothing.
func (op *countOp) startAnew(epoch uint64) {
	if !op.end() {
		return
	}
	op.c.stats.Retried.Add(1)
	op.span.Add("The token ring has changed: retrying")
	op.c.afterMove(op.until, op.attempt, op.c.Cluster.Peer(op.leaders[op.next]), epoch, func(err error) {
		if err != nil {
			op.done(&Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: op.required})
			return
		}
		next := &countOp{c: op.c, ctx: op.ctx, r: op.r, w: op.w, until: op.until, attempt: op.attempt + 1, span: op.span, body: op.body, done: op.done}
		if err := next.plan(); err != nil {
			next.admitted.Leave()
			op.done(err)
			return
		}
		next.start()
	})
}

// spread writes the leader's cells to the other owners, also after the client was told of a timeout: who is down or slow gets a hint.
func (op *countOp) spread(m *row.Mutation) {
	r := &WriteRequest{Level: op.r.Level, Kind: op.r.Kind, Writes: []Write{{Table: op.w.Table, Mutation: *m}}, Trace: op.r.Trace,
		led: &led{op.leaders[op.next].ID, op.view.Ring.Epoch()}}
	op.c.startWrite(op.ctx, r, time.Time{}, op.until, nil, func(err error) {
		if NothingWritten(err) { // it is done: on the leader. The others, who went down meanwhile, get hints
			err = &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, Received: 1, BlockFor: op.required}
			hinted := *r
			hinted.Level = consistency.One
			op.c.startWrite(op.ctx, &hinted, time.Time{}, op.until, nil, func(error) {})
		}
		op.finish(err)
	})
}

// led says that an owner holds a write already, durably, as it was applied under a ring. It counts for the level, and gets no message.
type led struct {
	by   vnodes.HostID
	ring uint64
}

// holds reports whether a node has to get no message under a ring. After a move no earlier answer counts.
func (l *led) holds(n *vnodes.Node, ring uint64) bool {
	return l != nil && l.by == n.ID && l.ring == ring
}

// expire is the backstop: the local disk may stall, remote calls time out by themselves.
func (op *countOp) expire() {
	op.finish(&Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: op.required})
}

// finish answers once.
func (op *countOp) finish(err error) {
	if op.end() {
		op.done(err)
	}
}

// end ends the attempt; false: it has ended.
func (op *countOp) end() bool {
	if !op.answered.CompareAndSwap(false, true) {
		return false
	}
	op.c.writing.remove(&op.deadline)
	op.admitted.Leave()
	return true
}

// lives are the incarnations of other nodes' stores, as they said last. A request to count names the one it is for: a copy of it that comes after a restart must not count again.
type lives struct{ byNode sync.Map } // vnodes.HostID → uint64

func (l *lives) of(id vnodes.HostID) uint64 {
	v, _ := l.byNode.Load(id)
	life, _ := v.(uint64)
	return life
}

func (l *lives) set(id vnodes.HostID, life uint64) { l.byNode.Store(id, life) }
