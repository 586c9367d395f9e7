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
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
)

// beforeAnswer is hit between a write's outcome and its answer: with an error the client is told of a timeout, though the write may be done everywhere.
var beforeAnswer = fault.New("coordinator/before-answer")

// writeOp is one attempt at a write under one view.
//
//	plan       owners of every mutation; Unavailable before anything is sent
//	send       one message a node with all of its mutations; hints at once for nodes believed dead
//	answers    acks and failures to the trackers, until each is met or hopeless
//	late       failures after the answer still become hints
//
// An op is used again once nothing can come back to it: see ended.
type writeOp struct {
	c        *Coordinator
	ctx      context.Context
	r        *WriteRequest
	view     *view.View
	attempt  int
	begun    time.Time // when the request came that ends with this op; zero: whoever gave done sees to its end
	until    time.Time
	admitted view.Admitted
	needs    uint64      // the epoch of its tables in view
	span     *trace.Span // nil: not traced
	sent     time.Time   // of a traced write
	deadline deadline    // in c.writing

	targets []writeTarget
	nodes   []nodeWrite
	self    int                  // in nodes
	own     message.WriteMessage // to the own replica
	fanout  forward.Fanout       // of the calls to other datacenters, while sendRemotes runs
	class   rpc.Class            // of those calls

	open atomic.Int32 // answers awaited, and one for send
	kept atomic.Bool  // somebody may come back after the last answer: a hint, another attempt, a deadline, a batch

	afterAnswers func() // is called once all nodes have answered or failed; may be nil

	// Room of targets, nodes, own.Decoded, and of what goes to other nodes, for a write of one partition.
	oneTarget   [1]writeTarget
	fewNodes    [3]nodeWrite
	oneMutation [1]row.Mutation
	others      message.WriteMessage
	oneBytes    [1][]byte
	bytes       []byte

	// Room of targets and own.Decoded for a write of several partitions. It is zero while the op is in the pool.
	manyTargets   []writeTarget
	manyMutations []row.Mutation

	onOwn    func(error)            // the own replica's answer, made once
	onRemote [3]func([]byte, error) // those of fewNodes, made once each

	mu struct {
		sync.Mutex
		finished  bool
		restarted bool         // finished by another attempt, which writes to everybody again
		reason    error        // first failure
		noRoom    error        // see leavesNoRoom
		broken    []*nodeWrite // nodes that failed
		met       bool         // finished with success
		remote    bool         // another node took the write, so that its clock agrees
		ahead     []*nodeWrite // nodes that get a hint once the level is met so (hintOnceMet)
		timedOut  bool
		done      func(error)
	}
}

// writeTarget is one mutation and the count of its acknowledgements.
type writeTarget struct {
	bytes   []byte // encoded; nil where nobody but the own replica gets it
	tracker consistency.Tracker
	hinted  bool          // a hint is durable, which meets level ANY
	marked  *row.Mutation // the mutation with its Admitted, where it goes into a reopened past; else nil
	points  *series.Batch // instead of a mutation (points.go)

	unannounced bool // its hints get row.Unannounced
}

func (t *writeTarget) met() bool { return t.hinted || t.tracker.Met() }

// nodeWrite is what goes to one node.
type nodeWrite struct {
	node    *vnodes.Node
	targets []int // indexes into writeOp.targets
	alive   bool
	led     bool     // has them already (led): gets no message
	call    rpc.Call // of a live one that isn't oneself
}

// usualTargets is how many targets of a larger write a node has room for at first.
const usualTargets = 16

// onlyFirst are the targets of a node in a write of one partition. It is not changed.
var onlyFirst = []int{0}

// Write applies the request's mutations at its level. ctx's deadline bounds it (WriteTimeout otherwise).
func (c *Coordinator) Write(ctx context.Context, r *WriteRequest, done func(error)) {
	if len(r.Writes)+len(r.Points) == 0 {
		done(nil)
		return
	}
	if err := c.Clock.AdmitWrite(); err != nil {
		done(&ClockSkew{err}) // the others would refuse it, but the own replica applies it
		return
	}
	for i := range r.Writes {
		c.Hot.NoteWrite(&r.Writes[i].Mutation)
		c.noteEnd(&r.Writes[i])
		c.NoteLoad(r.Writes[i].Table, r.Writes[i].Mutation.Token, r.Writes[i].Mutation.Key)
	}
	if len(r.Points) > 0 {
		c.noteHot(r.Points)
		r = r.withTables()
	}
	place, err := c.Admit(ctx, r.Writes[0].Table, r.Writes[0].Mutation.Token)
	if err != nil {
		done(err)
		return
	}
	if place == nil {
		c.writeAdmitted(ctx, r, done)
		return
	}
	c.writeAdmitted(ctx, r, func(err error) {
		c.gate.Free(place)
		done(err)
	})
}

func (c *Coordinator) writeAdmitted(ctx context.Context, r *WriteRequest, done func(error)) {
	c.stats.Writes.Add(1)
	begun := time.Now()
	timeout := c.Timeouts().For(ctx).Write + r.Extra
	until := EndOf(ctx, begun, timeout)
	first := &r.Writes[0].Mutation
	inFlight := c.crowded.inFlight.Of(first.Storage, first.Key).Add(1)
	if c.crowded.mayWait(ctx, inFlight, begun, timeout) && r.combinable() && !c.reopens(&r.Writes[0]) {
		c.Relief.CombineWrite(WaitingWrite{ctx, r, until, c, begun, done})
		return
	}
	if r.Kind == WriteCounter {
		c.startCounting(ctx, r, until, func(err error) { c.answer(r, begun, done, err) })
		return
	}
	if r.logged() {
		c.startBatch(ctx, r, until, func(err error) { c.answer(r, begun, done, err) })
		return
	}
	c.startWrite(ctx, r, begun, until, nil, done)
}

// answer ends a write that was admitted.
func (c *Coordinator) answer(r *WriteRequest, begun time.Time, done func(error), err error) {
	c.release()
	c.crowded.inFlight.Of(r.Writes[0].Mutation.Storage, r.Writes[0].Mutation.Key).Add(-1)
	for i := 1; i < len(r.Writes); i++ {
		c.TimesOf(r.Writes[i].Table.Storage).MoreWrites.Add(1)
	}
	t := r.Writes[0].Table
	c.answered(&c.TimesOf(t.Storage).Writes, begun)
	done(err)
}

// SendWrite sends a write or an increment to the replicas. Unlike Write, it takes no place at the gate, is not counted
// as a request, and uses no batch log.
func (c *Coordinator) SendWrite(ctx context.Context, r *WriteRequest, until time.Time, done func(error)) {
	if r.Kind == WriteCounter {
		c.startCounting(ctx, r, until, done)
		return
	}
	c.startWrite(ctx, r, time.Time{}, until, nil, done)
}

// startWrite begins an attempt; before is the one that it follows, nil: none.
func (c *Coordinator) startWrite(ctx context.Context, r *WriteRequest, begun, until time.Time, before *writeOp, done func(error)) {
	attempt := 1
	if before != nil {
		attempt += before.attempt
	}
	op, err := c.planWrite(ctx, r, until, attempt, done)
	if op.begun = begun; err != nil {
		if op.restartReopened(err, before, done) || op.restartEntered(err, before, done) {
			return
		}
		if before != nil {
			before.hintAll()
		}
		op.answerClient(done, err)
		return
	}
	op.begin()
}

// newWriteOp takes one that was used, or makes one.
func (c *Coordinator) newWriteOp() *writeOp {
	if op, ok := c.writeOps.Get().(*writeOp); ok {
		return op
	}
	op := new(writeOp)
	op.onOwn = func(err error) { op.ended(&op.nodes[op.self], err) }
	return op
}

// planWrite prepares an attempt. It is in flight under its ring until it ends; without an error, begin sends it.
func (c *Coordinator) planWrite(ctx context.Context, r *WriteRequest, until time.Time, attempt int, done func(error)) (*writeOp, error) {
	op := c.newWriteOp()
	op.c, op.ctx, op.r, op.attempt, op.until, op.span = c, ctx, r, attempt, until, c.Traces.Span(r.Trace, "coordinator")
	op.view, op.admitted = c.Admission.Enter(c.Cluster)
	op.kept.Store(attempt > 1) // earlier attempts may still use the request
	op.mu.done = done
	err := op.checkPlanned()
	if err == nil {
		err = op.identifyWrites()
	}
	if err == nil {
		err = op.plan()
	}
	if err == nil {
		err = op.checkAnnounced()
	}
	if err == nil {
		err = op.checkEntries()
	}
	if err == nil {
		err = op.keepTimestamps()
	}
	if err != nil {
		op.admitted.Leave()
		return op, op.unsure(err)
	}
	return op, nil
}

// keepTimestamps makes the clock stay above the timestamps of a write that is about to be sent.
func (op *writeOp) keepTimestamps() error {
	c := op.c.Clock
	c.Keep()
	withdrawn := func(w Write) bool { return c.IsWithdrawn(w.Mutation.MinTimestamp()) }
	if op.attempt == 1 && c.HasWithdrawn() && slices.ContainsFunc(op.r.Writes, withdrawn) {
		return &Overloaded{What: "this node's clock was set back while the statement ran; run it again"}
	}
	return nil
}

// answerClient gives the outcome to who asked.
func (op *writeOp) answerClient(done func(error), err error) {
	if op.begun.IsZero() {
		done(err)
		return
	}
	op.c.answer(op.r, op.begun, done, err)
}

// unsure is what the client is told of an error before an attempt sent anything: an earlier attempt may have written, so "nothing was written" would be a lie.
func (op *writeOp) unsure(err error) error {
	if u := (*Unavailable)(nil); op.attempt > 1 && errors.As(err, &u) {
		return &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: u.Required}
	}
	if op.attempt > 1 && errors.Is(err, schema.ErrInvalid) { // belowHorizon
		return &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
	}
	return err
}

// begin sends the attempt.
func (op *writeOp) begin() {
	op.open.Store(int32(len(op.nodes)) + 1)
	op.c.writing.add(&op.deadline, op.until, op)
	op.send()
	op.leave()
}

// leave is called by all who were counted in open. After the last one nobody has the op any more, unless it is kept: then it is used again, and the request is
// the caller's.
func (op *writeOp) leave() {
	if op.open.Add(-1) > 0 {
		return
	}
	if op.afterAnswers != nil {
		op.afterAnswers()
	}
	if op.kept.Load() {
		return
	}
	op.mu.Lock()
	finished := op.mu.finished
	op.mu.Unlock()
	if !finished {
		return
	}
	c, spent := op.c, op.r.Spent
	targets, mutations := op.manyTargets, op.manyMutations
	*op = writeOp{onOwn: op.onOwn, onRemote: op.onRemote, bytes: buffers.Reuse(op.bytes)}
	if len(targets) <= maxKeptTargets {
		clear(targets)
		clear(mutations)
		op.manyTargets, op.manyMutations = targets[:0], mutations[:0]
	}
	if cap(op.bytes) > maxKeptBytes {
		buffers.Put(op.bytes)
		op.bytes = nil
	}
	c.writeOps.Put(op)
	if spent != nil {
		spent()
	}
}

// maxKeptBytes is the largest encoded mutation whose room an op keeps.
const maxKeptBytes = buffers.Min

// maxKeptTargets is the number of partitions of the largest write whose room an op keeps.
const maxKeptTargets = 64

// plan finds every mutation's owners and refuses a level that the live ones can't meet.
func (op *writeOp) plan() error {
	if len(op.r.Points) > 0 {
		return op.planPoints()
	}
	if op.targets, op.nodes = op.oneTarget[:], op.fewNodes[:0]; len(op.r.Writes) != 1 {
		op.manyTargets = slices.Grow(op.manyTargets, len(op.r.Writes))[:len(op.r.Writes)]
		op.targets = op.manyTargets
	}
	for i := range op.r.Writes {
		w := &op.r.Writes[i]
		if err := op.admitTarget(i); err != nil {
			return err
		}
		m := op.mutation(i)
		if err := m.CheckSize(); err != nil {
			return err // replicas would refuse it, and a hint of it could never be delivered
		}
		place, rep, ok := op.view.PlacementOf(w.Table)
		if !ok {
			return fmt.Errorf("keyspace %q: %w", w.Table.Keyspace, ErrNoKeyspace)
		}
		replicas := place.Replicas(w.Mutation.Token, w.Mutation.Key)
		if err := CheckOwedToken(op.view, op.level(), replicas, w.Table.Storage, w.Mutation.Token, op.excused()...); err != nil {
			return err
		}
		remote, err := op.track(i, replicas, rep)
		if err != nil {
			return err
		}
		switch t := &op.targets[i]; {
		case !remote:
		case len(op.targets) == 1:
			size := m.Size()
			if size > maxKeptBytes {
				op.bytes = buffers.Get(size)
			}
			op.bytes = m.Append(slices.Grow(op.bytes[:0], size))
			t.bytes = op.bytes
		default:
			t.bytes = m.Append(make([]byte, 0, m.Size()))
		}
	}
	return nil
}

// track begins to count a target's acknowledgements, and assigns it to its replicas. It reports whether one of them is
// another node.
func (op *writeOp) track(target int, owners *vnodes.Replicas, rep vnodes.Replication) (remote bool, err error) {
	t := &op.targets[target].tracker
	if err := t.StartWrite(op.level(), owners, rep, op.c.DC); err != nil {
		return false, err
	}
	t.Excuse(op.excused())
	if need, live, ok := t.Available(op.c.Available); !ok {
		return false, &Unavailable{Level: op.r.Level, Required: need, Alive: live, Shortage: t.Shortage()}
	}
	for _, n := range owners.All() {
		op.assign(n, target)
		remote = remote || n.ID != op.c.Self
	}
	return remote, nil
}

func (op *writeOp) assign(n *vnodes.Node, target int) {
	for i := range op.nodes {
		if op.nodes[i].node.ID == n.ID {
			op.nodes[i].targets = append(op.nodes[i].targets, target)
			return
		}
	}
	targets := onlyFirst
	if len(op.targets) > 1 {
		targets = append(make([]int, 0, min(len(op.targets)-target, usualTargets)), target)
	}
	op.nodes = append(op.nodes, nodeWrite{node: n, targets: targets, alive: op.c.Cluster.Alive(n.ID)})
}

// fence gives the epochs the attempt runs under. The clock is for other nodes.
func (op *writeOp) fence() message.Fence {
	f := message.Fence{Ring: op.view.Ring.Epoch(), Needs: max(op.view.Ring.Epoch(), op.view.LogsEpoch(), op.needs)}
	for i := range op.r.Writes {
		f.Needs = max(f.Needs, op.r.Writes[i].Table.Epoch, op.mutation(i).Admitted)
	}
	return f
}

// send writes to the live nodes, oneself last (its answer may come before the call returns), and leaves hints for the dead.
func (op *writeOp) send() {
	fence := op.fence()
	if op.span != nil {
		op.sent = time.Now()
	}
	self, remote := -1, 0
	for i := range op.nodes {
		n := &op.nodes[i]
		switch {
		case op.r.led.holds(n.node, fence.Ring):
			n.led = true
			op.acked(n)
			op.leave()
		case n.node.ID == op.c.Self:
			self = i
		case !n.alive:
			op.hint(n, op.level() == consistency.Any)
			op.failed(n, rpc.ErrUnreachable, false)
			op.leave()
		default:
			remote++
		}
	}
	if remote > 0 {
		op.sendRemotes(fence)
	}
	if self >= 0 {
		if op.attempt == 1 && len(op.nodes[self].targets) == len(op.targets) {
			op.c.stats.Owned.Add(1 + op.r.Others)
		}
		op.span.Add("Writing to the local replica")
		op.writeOwn(self, &fence)
	}
}

// writeOwn writes to the own replica. What it gets are the mutations themselves: encoding and decoding them would only cost.
func (op *writeOp) writeOwn(self int, f *message.Fence) {
	op.self = self
	room := op.oneMutation[:]
	if n := len(op.nodes[self].targets); n > 1 && len(op.manyTargets) > 0 {
		op.manyMutations = slices.Grow(op.manyMutations, n)[:n]
		room = op.manyMutations
	}
	op.own = op.ownMessage(&op.nodes[self], f, room[:0])
	op.c.Local.Write(&op.own, op.onOwn)
}

// ownMessage gives the own replica's message; its mutations go into room.
func (op *writeOp) ownMessage(n *nodeWrite, f *message.Fence, room []row.Mutation) message.WriteMessage {
	m := message.WriteMessage{Fence: *f, Decoded: room, Trace: op.span.On("replica"), Tag: op.tag()}
	if len(op.r.Points) == 0 {
		m.Decoded = slices.Grow(room, len(n.targets))
	}
	for _, t := range n.targets {
		if points := op.targets[t].points; points != nil {
			m.Points = append(m.Points, *points)
			continue
		}
		m.Decoded = append(m.Decoded, *op.mutation(t))
	}
	return m
}

// encoded encodes a target's mutation, if that was not done for other nodes.
func (op *writeOp) encoded(target int) []byte {
	if b := op.targets[target].bytes; b != nil {
		return b
	}
	m := op.mutation(target)
	return m.Append(make([]byte, 0, m.Size()))
}

// sendRemotes sends to all live nodes but oneself. A write of one partition is the same for all.
func (op *writeOp) sendRemotes(f message.Fence) {
	f.Clock = op.c.Clock.Now()
	op.fanout, op.class = op.c.Forwarder.Fanout(), op.farClass()
	defer op.fanout.Send()
	if len(op.targets) == 1 {
		op.oneBytes[0] = op.targets[0].bytes
		op.others = message.WriteMessage{Fence: f, Mutations: op.oneBytes[:]}
		op.others.Encode(func(body []byte) {
			for i := range op.nodes {
				op.sendRemote(i, body)
			}
		})
		return
	}
	for i := range op.nodes {
		if n := &op.nodes[i]; op.takesCall(n) {
			op.message(n, &f).Encode(func(body []byte) { op.sendRemote(i, body) })
		}
	}
}

func (op *writeOp) message(n *nodeWrite, f *message.Fence) *message.WriteMessage {
	m := &message.WriteMessage{Fence: *f, Mutations: make([][]byte, len(n.targets))}
	for i, t := range n.targets {
		m.Mutations[i] = op.targets[t].bytes
	}
	return m
}

// takesCall reports whether a node is written to by a call.
func (op *writeOp) takesCall(n *nodeWrite) bool { return n.alive && !n.led && n.node.ID != op.c.Self }

// sendRemote sends one node its message, if it takes a call.
func (op *writeOp) sendRemote(i int, body []byte) {
	if n := &op.nodes[i]; op.takesCall(n) && op.makeCall(n, body, op.remoteDone(i)) {
		op.dispatch(n)
	}
}

// makeCall fills in a node's call. If no time is left, it ends the node's write and reports false.
func (op *writeOp) makeCall(n *nodeWrite, body []byte, done func([]byte, error)) bool {
	if op.span != nil {
		op.span.Addf("Sending WRITE of %d mutation(s) to /%s", len(n.targets), n.node.Address)
	}
	left := time.Until(op.until)
	if left <= 0 {
		op.ended(n, rpc.ErrTimeout)
		return false
	}
	n.call = rpc.Call{To: op.c.Cluster.Peer(n.node), Verb: op.verb(), Body: body, Timeout: left, Trace: op.r.Trace, Done: done}
	n.call.Class, n.call.Tag = op.class, op.tag()
	n.call.Token = op.firstToken(n)
	return true
}

// tag returns the class and role of the write. A replica only counts a write, so it needs no more.
func (op *writeOp) tag() sched.Tag {
	flow := sched.From(op.ctx)
	return sched.Tag{Class: flow.Tag().Class, Owner: flow.Role()}
}

// remoteDone gives what takes a remote node's answer.
func (op *writeOp) remoteDone(i int) func([]byte, error) {
	if i < len(op.onRemote) && op.onRemote[i] != nil {
		return op.onRemote[i]
	}
	done := func(events []byte, err error) { op.remoteEnded(&op.nodes[i], events, err) }
	if i < len(op.onRemote) {
		op.onRemote[i] = done
	}
	return done
}

func (op *writeOp) remoteEnded(n *nodeWrite, events []byte, err error) {
	op.span.Merge(n.node.Address, events)
	op.ended(n, err)
}

// ended takes one node's outcome, which is the last that is heard of the node.
func (op *writeOp) ended(n *nodeWrite, err error) {
	op.answer(n, err)
	op.leave()
}

// answer takes one node's outcome.
func (op *writeOp) answer(n *nodeWrite, err error) {
	traceAnswer(op.span, n.node, "WRITE", op.sent, err)
	if err == nil || op.lostIndex(n, err) {
		op.acked(n)
		return
	}
	if epoch, ok := message.Moved(err); ok {
		op.again(n, epoch)
		return
	}
	if len(n.targets) > 1 && inParts(err) {
		op.sendParts(n)
		return
	}
	if message.IsClockRefusal(err) {
		op.c.Clock.Suspect()
		op.hintOnceMet(n)
	} else if message.IsFull(err) {
		op.hintOnceMet(n)
	} else if message.WantsHint(err) {
		op.hint(n, false)
	}
	op.failed(n, err, message.IsTimeout(err))
}

// hintOnceMet keeps a hint for a node that refused what the others may take, but only once the level is met and another node took the write. If none does, a clock that was refused
// is this node's fault, and a hint would deliver, an hour later, what wins over an hour of others' writes; and a row that may not grow would grow by hints.
func (op *writeOp) hintOnceMet(n *nodeWrite) {
	op.mu.Lock()
	op.mu.ahead = append(op.mu.ahead, n)
	op.hintAhead()
}

// hintAhead keeps hints for the nodes that refused the clock, once it is known to be right. REQUIRES: op.mu; it is unlocked.
func (op *writeOp) hintAhead() {
	var ahead []*nodeWrite
	if op.mu.met && op.mu.remote {
		ahead, op.mu.ahead = op.mu.ahead, nil
	}
	op.mu.Unlock()
	for _, n := range ahead {
		op.hint(n, false)
	}
}

func (op *writeOp) acked(n *nodeWrite) {
	op.mu.Lock()
	op.mu.remote = op.mu.remote || n.node.ID != op.c.Self
	for _, t := range n.targets {
		op.targets[t].tracker.Ack(n.node.ID)
	}
	if op.mu.finished {
		op.hintAhead()
		return
	}
	op.settle()
}

func (op *writeOp) failed(n *nodeWrite, err error, timeout bool) {
	op.mu.Lock()
	for _, t := range n.targets {
		op.targets[t].tracker.Fail(n.node.ID)
	}
	op.mu.broken = append(op.mu.broken, n)
	if op.mu.reason == nil {
		op.mu.reason = err
	}
	if op.leavesNoRoom(n, err) {
		op.mu.noRoom = err
	}
	op.mu.timedOut = op.mu.timedOut || timeout
	op.settle()
}

// settle answers the client if the outcome is known. REQUIRES: op.mu; it is unlocked.
func (op *writeOp) settle() {
	met, hopeless := true, false
	for i := range op.targets {
		met = met && op.targets[i].met()
		hopeless = hopeless || op.targets[i].tracker.Hopeless()
	}
	switch {
	case met:
		op.finish(nil)
	case hopeless && op.level() != consistency.Any:
		op.finish(op.outcome())
	default:
		op.mu.Unlock()
	}
}

// outcome is the error of the target that is furthest from its level. REQUIRES: op.mu.
func (op *writeOp) outcome() error {
	var received, failed, required, worst int
	for i := range op.targets {
		t := &op.targets[i].tracker
		if t.Met() {
			continue
		}
		if got, bad, need := t.Counts(); required == 0 || need-got > required-received {
			received, failed, required, worst = got, bad, need, i
		}
	}
	reason := cmp.Or(op.mu.noRoom, op.mu.reason)
	// A replica that shed the write gets it by a hint: it may take effect, so OVERLOADED, "nothing happened", would be a lie.
	if op.mu.timedOut && op.mu.noRoom == nil || reason == nil || errors.Is(reason, rpc.ErrUnreachable) || message.IsOverload(reason) {
		return &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, Received: received, BlockFor: required}
	}
	return &Failure{Write: true, Kind: op.r.Kind, Level: op.r.Level, Received: received, BlockFor: required, Failed: failed,
		Reason: reason.Error(), Nodes: op.brokenOf(worst), DiskFull: message.IsDiskFull(reason)}
}

// brokenOf gives the addresses of the nodes that failed to write one target. REQUIRES: op.mu.
func (op *writeOp) brokenOf(target int) (addresses []string) {
	for _, n := range op.mu.broken {
		if slices.Contains(n.targets, target) {
			addresses = append(addresses, n.node.Address)
		}
	}
	return addresses
}

// finish answers once. REQUIRES: op.mu; it is unlocked.
func (op *writeOp) finish(err error) {
	if op.mu.finished {
		op.mu.Unlock()
		return
	}
	op.mu.finished, op.mu.met = true, err == nil
	if !op.c.writing.remove(&op.deadline) {
		op.kept.Store(true) // expire is on its way
	}
	done := op.mu.done
	op.hintAhead()
	op.admitted.Leave()
	if beforeAnswer.Hit() != nil {
		err = &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
	}
	op.span.End("write", err)
	op.answerClient(done, err)
}

// expire is the backstop: the local disk may stall, remote calls time out by themselves. Its hints come with those calls' answers.
func (op *writeOp) expire() {
	op.mu.Lock()
	op.mu.timedOut = true
	if op.mu.finished {
		op.mu.Unlock()
		return
	}
	op.finish(op.outcome())
}

// hint keeps a node's mutations for later. countsAs says that a durable hint is an acknowledgement (level ANY).
func (op *writeOp) hint(n *nodeWrite, countsAs bool) {
	op.kept.Store(true)
	if op.span != nil {
		op.span.Addf("Storing %d hint(s) for /%s", len(n.targets), n.node.Address)
	}
	to := n.node.ID
	for _, t := range n.targets {
		if op.targets[t].points != nil {
			op.hintPoints(to, t, countsAs)
			continue
		}
		op.c.stats.Hinted.Add(1)
		op.c.Hints.Add(to, op.hintOf(t), func(err error) {
			if err == nil && countsAs {
				op.hinted(t)
			}
		})
	}
}

// hinted takes a durable hint for a write at ANY: all nodes of the target may be down.
func (op *writeOp) hinted(target int) {
	op.mu.Lock()
	op.targets[target].hinted = true
	op.settle()
}

// again ends this attempt and begins another under the newer ring, with the same mutations and timestamps; no earlier answer counts.
// After the answer it is a replica like any other that missed the write: its hint is delivered to the present owners.
func (op *writeOp) again(n *nodeWrite, epoch uint64) {
	op.mu.Lock()
	if op.mu.finished {
		restarted := op.mu.restarted
		op.mu.Unlock()
		if !restarted {
			op.hint(n, false)
		}
		return
	}
	op.kept.Store(true)
	op.mu.restarted = true
	op.mu.finished = true
	op.c.writing.remove(&op.deadline)
	done := op.mu.done
	op.mu.Unlock()
	op.admitted.Leave()
	op.c.stats.Retried.Add(1)
	op.span.Add("The token ring has changed: retrying")
	op.c.afterMove(op.until, op.attempt, op.c.Cluster.Peer(n.node), epoch, func(err error) {
		if err != nil {
			op.hintAll()
			op.answerClient(done, &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1})
			return
		}
		op.c.startWrite(op.ctx, op.r, op.begun, op.until, op, done)
	})
}
