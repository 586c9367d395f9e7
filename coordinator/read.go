package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readOp is one attempt at one page from one set of owners, under one view.
//
//	ask       data from the best replica, digests from as many more as the level needs
//	spare     a failure, or slowness, asks one more for its data
//	compare   all digests equal the data's: answer. Otherwise:
//	resolve   data from every live owner; merge (package readrepair)
//	repair    what replicas lack is written to them; the answer leaves once enough for the level hold it
type readOp struct {
	c        *Coordinator
	ctx      context.Context
	r        *ReadRequest
	spec     storeapi.ReadSpec
	view     *view.View
	owners   *vnodes.Replicas
	rest     *row.Position // where a scan goes on with other replicas; nil: nowhere
	rep      vnodes.Replication
	attempt  int
	until    time.Time
	admitted view.Admitted
	span     *trace.Span    // nil: not traced
	deadline deadline       // in deadlines()
	patience deadline       // in c.sparing
	memory   budget.Account // of the large pages that wait for other replicas' answers
	// single says that one answer is enough for the level: there is nothing to compare, so pages need no digest. Set before anybody is asked.
	single        bool
	fewCandidates [3]*vnodes.Node // room of mu.candidates
	room          []byte          // r.Room; a late answer must not look at r, which its caller may reuse
	roomTaken     atomic.Bool
	excluded      []vnodes.HostID // see WithoutReplicas
	round         *scanRound      // sends the first requests; nil: they travel alone

	mu struct {
		sync.Mutex
		phase       readPhase
		candidates  []*vnodes.Node // live owners that count for the level, best first
		next        int            // the next candidate to ask
		tracker     *consistency.Tracker
		page        []byte // the first data answer
		unreduced   int    // its message.ReadReply.Unreduced
		havePage    bool
		pagesComing int                // data requests under way
		digest      [16]byte           // of page
		digests     [][16]byte         // answered
		pages       []answered         // resolving: data of each replica
		full        *storeapi.ReadSpec // resolving: what the replicas are asked for
		margin      int                // resolving: names the round (omitted.go)
		merged      []byte             // repairing: the answer to give
		spread      bool               // repairing: the owners that were not waited for are asked, too
		reason      error
		broken      []string // addresses of the replicas that failed
		timedOut    bool
		damaged     bool // some replica's rows are
		overloads   int  // replicas that shed the request
		done        func([]byte, error)
		hurries     bool // patience is set
	}
}

type readPhase uint8

const (
	asking readPhase = iota
	resolving
	repairing
	answeredPhase
)

// answered is one replica's full page while resolving.
type answered struct {
	node *vnodes.Node
	page []byte
}

// Read gives one page; it may be short, or empty with a stop. The page's bytes are the callee's to keep.
func (c *Coordinator) Read(ctx context.Context, r *ReadRequest, done func(page []byte, err error)) {
	if read := r.merged(); read != nil {
		go func(ctx context.Context) { done(read(ctx, r)) }(ctx)
		return
	}
	if r.Spec.Key != nil {
		c.Hot.Note(r.Spec.Storage, r.Spec.Key, pressure.Requests{Reads: 1})
		r.Level = r.serialLevel()
	}
	place, err := c.Admit(ctx, r.Table, r.Spec.Token)
	if err != nil {
		done(nil, err)
		return
	}
	c.noteReadLoad(r)
	timeouts := c.Timeouts().For(ctx)
	timeout := timeouts.Read
	if r.Spec.Key == nil {
		timeout = timeouts.Range
		if r.Spec.Scans() {
			ctx = sched.AsBulk(ctx)
		}
		c.stats.Ranges.Add(1)
		c.TimesOf(r.Table.Storage).Scans.Add(1)
	} else {
		c.stats.Reads.Add(1)
	}
	timeout += r.Extra
	begun := time.Now()
	if r.Table.View != nil {
		c.Indexes.ReadView(ctx, r, EndOf(ctx, begun, timeouts.Range), func(page []byte, err error) {
			c.Release(place)
			done(page, err)
		})
		return
	}
	if page, ok := c.readHere(ctx, r); ok {
		c.endRead(r, place, begun)
		done(page, nil)
		return
	}
	crowd := c.crowded.inFlight.Of(r.Spec.Storage, r.Spec.Key)
	inFlight := crowd.Add(1)
	answer := func(page []byte, err error) {
		crowd.Add(-1)
		c.endRead(r, place, begun)
		done(page, err)
	}
	if r.Spec.Key == nil {
		c.readRange(ctx, r, EndOf(ctx, begun, timeout), answer)
		return
	}
	if r.Snapshot != nil || r.IfSettled || r.Spec.Match != nil && r.Spec.Match.Global != nil {
		c.readOnce(ctx, r, EndOf(ctx, begun, timeout), answer)
		return
	}
	mayShare := excludedReplicas(ctx) == nil
	if mayShare && c.crowded.mayWait(ctx, inFlight, begun, timeout) && r.Shareable() {
		c.Relief.ShareRead(WaitingRead{ctx, r, begun.Add(timeout), answer})
		return
	}
	c.startRead(ctx, r, EndOf(ctx, begun, timeout), 1, answer)
}

// endRead releases and measures a read that is about to be answered.
func (c *Coordinator) endRead(r *ReadRequest, place *pressure.Place, begun time.Time) {
	c.Release(place)
	if r.Spec.Key != nil {
		c.answered(&c.TimesOf(r.Table.Storage).Reads, begun)
	}
}

// SendRead reads one page from the replicas. Unlike Read, it takes no place at the gate and is not counted as a request.
func (c *Coordinator) SendRead(ctx context.Context, r *ReadRequest, until time.Time, done func(page []byte, err error)) {
	if r.Spec.Key == nil && r.Spec.Among == nil {
		c.readRange(ctx, r, until, done)
		return
	}
	c.startRead(ctx, r, until, 1, done)
}

func (c *Coordinator) startRead(ctx context.Context, r *ReadRequest, until time.Time, attempt int, done func([]byte, error)) {
	op := &readOp{c: c, ctx: ctx, r: r, spec: r.Spec, attempt: attempt, until: until, span: c.Traces.Span(r.Trace, "coordinator")}
	op.view, op.admitted = c.Admission.Enter(c.Cluster)
	if r.Snapshot != nil {
		op.view = r.Snapshot.View
	}
	op.mu.done, op.room = done, r.Room
	op.excluded = excludedReplicas(ctx)
	op.memory.Init(c.Memory)
	if err := op.plan(); err != nil {
		op.admitted.Leave()
		done(nil, err)
		return
	}
	if r.run != nil && r.run.round != nil {
		r.run.round.join(op)
	}
	op.deadlines().add(&op.deadline, until, op)
	op.ask()
}

// deadlines are those of reads with the same timeout.
func (op *readOp) deadlines() *deadlines {
	if op.spec.Key == nil || op.spec.Among != nil {
		return &op.c.scanning
	}
	return &op.c.reading
}

// findOwners finds the owners of the partition, or of the first run of ranges with the same owners.
func (op *readOp) findOwners() error {
	place, rep, ok := op.view.PlacementOf(op.r.Table)
	if !ok {
		return fmt.Errorf("keyspace %q: %w", op.r.Table.Keyspace, ErrNoKeyspace)
	}
	op.rep = rep
	if op.spec.Among != nil {
		if op.r.Ring != op.view.Ring.Epoch() {
			return ErrRingChanged
		}
		op.owners = place.Replicas(op.spec.Among[0].End, nil)
	} else if op.spec.Key != nil {
		op.owners = place.Replicas(op.spec.Token, op.spec.Key)
	} else {
		op.spec, op.owners, op.rest = firstRun(place, op.spec)
	}
	return nil
}

// plan chooses the replicas to ask.
func (op *readOp) plan() error {
	if err := op.findOwners(); err != nil {
		return err
	}
	tracker, err := op.newTracker()
	if err != nil {
		return err
	}
	if need, live, ok := tracker.Available(op.usable); !ok {
		return &Unavailable{Level: op.r.Level, Required: need, Alive: live, Shortage: tracker.Shortage()}
	}
	if err := CheckOwed(op.view, op.r.Level, op.owners, &op.spec, op.excluded...); err != nil {
		return err
	}
	op.mu.tracker, op.mu.candidates = tracker, op.fewCandidates[:0]
	for _, n := range op.owners.All() {
		if n.ID == op.c.Self && op.attempt == 1 && op.spec.Key != nil {
			op.c.stats.Owned.Add(1 + op.r.Others)
		}
		if tracker.Eligible(n.ID) && op.usable(n.ID) {
			op.mu.candidates = append(op.mu.candidates, n)
		}
	}
	op.c.latency.Order(op.mu.candidates, op.c.Random)
	if op.owners.Moving() {
		op.bothSidesFirst()
	}
	return nil
}

// bothSidesFirst orders the candidates of a range that moves: an answer of who owns it before and after counts twice.
func (op *readOp) bothSidesFirst() {
	sides := func(n *vnodes.Node) (count int) {
		for _, side := range [2][]*vnodes.Node{op.owners.Old, op.owners.New} {
			if slices.Contains(side, n) {
				count++
			}
		}
		return count
	}
	slices.SortStableFunc(op.mu.candidates, func(a, b *vnodes.Node) int { return sides(b) - sides(a) })
	op.c.latency.NearestFirst(op.mu.candidates)
}

// newTracker counts answers afresh; the dead are counted as failed.
func (op *readOp) newTracker() (*consistency.Tracker, error) {
	tracker, err := consistency.NewRead(op.r.Level, op.owners, op.rep, op.c.DC)
	if err != nil {
		return nil, err
	}
	tracker.Excuse(op.excluded)
	for _, n := range op.owners.All() {
		if !op.usable(n.ID) {
			tracker.Fail(n.ID)
		}
	}
	return tracker, nil
}

// enough is how many candidates have to answer for the level, from the first on.
func (op *readOp) enough() (n int) {
	if op.mu.tracker.Uniform() { // one count, of any of them
		_, _, required := op.mu.tracker.Counts()
		n = min(required, len(op.mu.candidates))
	} else {
		for n < len(op.mu.candidates) && !op.mu.tracker.Enough(op.mu.candidates[:n]) {
			n++
		}
	}
	op.single = n == 1 && !op.owners.Moving() // in whose place two may have to answer
	return n
}

// ask sends the first requests: as many as the level needs.
func (op *readOp) ask() {
	op.bound()
	op.r.omitDead(&op.spec)
	enough := op.enough()
	if !op.single {
		op.spec.Count, op.spec.Local.Columns, op.spec.Local.Also = false, nil, nil // what differs between replicas is seen in rows only
	}
	op.mu.Lock()
	op.mu.next = enough
	first := op.mu.candidates[:op.mu.next]
	if op.mu.next < len(op.mu.candidates) && op.round == nil {
		op.mu.hurries = true
		op.c.sparing.add(&op.patience, time.Now().Add(op.c.patience(first, op.c.SpeculateAfter)), (*impatience)(op))
	}
	op.mu.Unlock()
	traceReplicas(op.span, "Requesting data from the first replica and digests from the others:", first)
	// Remote ones first: the local one may answer before its call returns.
	for i := len(first) - 1; i >= 0; i-- {
		if first[i].ID != op.c.Self {
			op.send(first[i], i > 0)
		}
	}
	for i, n := range first {
		if n.ID == op.c.Self {
			op.send(n, i > 0)
		}
	}
}

// impatience is a read whose replicas are slow: others are asked in the place of those that are silent.
type impatience readOp

func (i *impatience) expire() {
	op := (*readOp)(i)
	op.c.stats.Speculated.Add(1)
	op.span.Add("The replicas are slow: querying one more (speculative retry)")
	op.replaceSilent()
}

// replaceSilent asks spare replicas in the place of those that have not answered.
func (op *readOp) replaceSilent() {
	op.mu.Lock()
	var quick []*vnodes.Node
	for _, n := range op.mu.candidates[:op.mu.next] {
		if op.mu.tracker.Acked(n.ID) {
			quick = append(quick, n)
		}
	}
	from := op.mu.next
	op.mu.Unlock()
	op.askSpares(func() []*vnodes.Node { return append(quick, op.mu.candidates[from:op.mu.next]...) })
}

// askSpare asks the next candidate for its data, if there is one; it reports whether there was.
func (op *readOp) askSpare() bool {
	op.mu.Lock()
	if op.mu.phase != asking || op.mu.next >= len(op.mu.candidates) {
		op.mu.Unlock()
		return false
	}
	n := op.mu.candidates[op.mu.next]
	op.mu.next++
	op.mu.Unlock()
	op.send(n, false)
	return true
}

// askSpares asks one more candidate, and as many as it takes for those that are counted on to meet the level: the next one may stand in another datacenter, or on
// the other side of a move. hopes gives these, under op.mu.
func (op *readOp) askSpares(hopes func() []*vnodes.Node) {
	for op.askSpare() {
		op.mu.Lock()
		enough := op.mu.tracker.Enough(hopes())
		op.mu.Unlock()
		if enough {
			return
		}
	}
}

func (op *readOp) send(n *vnodes.Node, digest bool) {
	if !digest {
		op.mu.Lock()
		op.mu.pagesComing++
		op.mu.Unlock()
	}
	r := &replicaRead{op: op, node: n, digest: digest, mayReduce: !digest}
	r.done = func(reply *message.ReadReply, err error) {
		if !digest {
			op.mu.Lock()
			op.mu.pagesComing--
			op.mu.Unlock()
		}
		op.answer(n, digest, reply, err)
	}
	if op.round != nil {
		op.round.add(r)
		return
	}
	r.start(&op.spec)
}

// request reads from one replica, local or remote, and keeps its latency. The reply is the caller's to keep.
func (op *readOp) request(n *vnodes.Node, spec *storeapi.ReadSpec, digest bool, done func(*message.ReadReply, error)) {
	r := &replicaRead{op: op, node: n, digest: digest, done: done}
	r.start(spec)
}

func (r *replicaRead) start(spec *storeapi.ReadSpec) {
	if r.node.ID == r.op.c.Self {
		r.own(spec)
		return
	}
	r.remote(spec)
}

// replicaRead is what one replica is asked for.
type replicaRead struct {
	op        *readOp
	node      *vnodes.Node
	digest    bool
	mayReduce bool // the page will not be merged
	begun     time.Time
	done      func(*message.ReadReply, error)
	reply     message.ReadReply
	call      rpc.Call // remote
}

// remote sends the read to another node.
func (r *replicaRead) remote(spec *storeapi.ReadSpec) {
	op := r.op
	r.begun = time.Now()
	if op.span != nil {
		op.span.Addf("Sending READ of %s to /%s", readKind(r.digest), r.node.Address)
	}
	left := op.until.Sub(r.begun)
	if left <= 0 {
		r.finish(nil, rpc.ErrTimeout)
		return
	}
	r.call = rpc.Call{To: op.c.Cluster.Peer(r.node), Verb: rpc.VerbRead, Timeout: left, Trace: op.r.Trace, Done: r.answered}
	r.call.Tag = sched.From(op.ctx).Tag()
	m := message.ReadMessage{Fence: op.fence(), Digest: r.digest, Spec: *spec, Serial: op.serial(), Snapshot: op.snapshotID()}
	if !op.r.Level.IsSerial() && op.r.Snapshot == nil { // Those reads should arrive after the commits that were sent before them.
		r.call.Token = spec.Token
	}
	if r.mayReduce {
		op.allowReduction(&m)
	}
	m.Encode(func(body []byte) {
		r.call.Body = body
		op.c.Transport.Send(&r.call) // which copies the body
	})
}

// allowReduction lets another node reduce its page. Digests still cover whole pages, so the reduced page is used only
// if the replicas agree in every cell. Otherwise resolve requests whole pages, and only those are merged and repaired.
func (op *readOp) allowReduction(m *message.ReadMessage) {
	m.Reduction, m.Compared = op.r.Reduction, !op.single
}

// answered takes a remote answer, whose bytes are the transport's again when it returns.
func (r *replicaRead) answered(body []byte, err error) {
	if err != nil {
		r.finish(nil, err)
		return
	}
	err = r.reply.Decode(body)
	if err == nil {
		r.reply.Page = append(r.room()[:0], r.reply.Page...)
		r.op.span.Merge(r.node.Address, r.reply.Events)
	}
	r.finish(&r.reply, err)
}

// own reads from this node's own replica: at once where it can.
func (r *replicaRead) own(spec *storeapi.ReadSpec) {
	op := r.op
	if op.span == nil && !op.serial() && op.r.Snapshot == nil {
		if page, ok := op.c.Local.ReadNow(sched.From(op.ctx).Tag().Class, op.view.Ring.Epoch(), spec, nil); ok {
			if r.reply.Page = page; r.digest {
				r.reply = message.ReadReply{Digest: readrepair.Digest(page)}
			}
			r.done(&r.reply, nil)
			return
		}
	} else if op.span != nil {
		op.span.Addf("Sending READ of %s to /%s", readKind(r.digest), r.node.Address)
	}
	r.begun = time.Now()
	m := &message.ReadMessage{Fence: op.fence(), Digest: r.digest, Spec: *spec, Serial: op.serial(), Trace: op.span.On("replica")}
	m.Until, m.Room, m.Snapshot = op.until, r.room(), op.snapshotID()
	op.c.Local.Read(op.ctx, m, r.finish)
}

// room returns the request's memory for a page to the first replica's read that asks, and nil to all others.
func (r *replicaRead) room() []byte {
	op := r.op
	// A page that is compared may go into repairs that outlive the answer, and an earlier attempt may still write there.
	if !op.single || op.attempt > 1 || op.roomTaken.Swap(true) {
		return nil
	}
	return op.room
}

func (r *replicaRead) finish(reply *message.ReadReply, err error) {
	traceAnswer(r.op.span, r.node, readKind(r.digest), r.begun, err)
	if err == nil {
		r.op.c.latency.Observe(r.node.ID, time.Since(r.begun))
		r.op.hold(reply.Page)
	}
	r.done(reply, err)
}

// hold charges for a large page that has to wait for other replicas, and fails the read if there is no memory for it.
func (op *readOp) hold(page []byte) {
	if len(page) <= limits.LargePage || op.single {
		return
	}
	if err := op.memory.Charge(int64(len(page))); errors.Is(err, budget.ErrBusy) || errors.Is(err, budget.ErrLimit) {
		op.fail(&Overloaded{What: "reading a large row: " + err.Error()})
	}
}

func (op *readOp) fence() message.Fence { return op.c.ReadFence(op.view, op.r.Table) }

// answer takes one replica's data or digest.
func (op *readOp) answer(n *vnodes.Node, digest bool, reply *message.ReadReply, err error) {
	if err != nil {
		op.refused(n, err)
		return
	}
	sum := reply.Digest
	if !digest && !op.single && reply.Unreduced == 0 {
		sum = readrepair.Digest(reply.Page)
	}
	op.mu.Lock()
	if op.mu.phase != asking {
		op.mu.Unlock()
		return
	}
	op.mu.tracker.Ack(n.ID)
	if !op.single {
		op.mu.digests = append(op.mu.digests, sum)
	}
	if !digest && !op.mu.havePage {
		op.mu.page, op.mu.digest, op.mu.havePage = reply.Page, sum, true
		op.mu.unreduced = reply.Unreduced
	}
	if !op.mu.tracker.Met() || !op.mu.havePage {
		op.resolveOrWait()
		return
	}
	for _, d := range op.mu.digests {
		if d != op.mu.digest {
			op.mu.phase = resolving
			op.mu.Unlock()
			op.span.Add("Digest mismatch: requesting data from every live replica")
			op.resolve()
			return
		}
	}
	if run := op.r.run; run != nil {
		run.unreduced = op.mu.unreduced
	}
	op.finish(op.mu.page, nil)
}

// refused takes one replica's failure: another is asked, or the level can't be met.
func (op *readOp) refused(n *vnodes.Node, err error) {
	if epoch, ok := message.Moved(err); ok {
		op.again(n, epoch)
		return
	}
	if message.IsUnfinished(err) {
		op.handOver("Finishing an incomplete lightweight transaction", op.readAfterRounds)
		return
	}
	timeouts := op.c.Timeouts()
	op.c.latency.Observe(n.ID, min(timeouts.Read/4, timeouts.For(op.ctx).Read)) // missing a short timeout says little
	op.mu.Lock()
	op.note(n, err)
	op.mu.Unlock()
	op.askSpares(func() []*vnodes.Node { return op.mu.candidates[:op.mu.next] })
	op.mu.Lock()
	if op.mu.phase == asking && op.mu.tracker.Hopeless() {
		op.finish(nil, op.outcome())
		return
	}
	op.resolveOrWait()
}

// resolveOrWait resolves when the level is met by digests alone and nobody is left to give data, as can be at EACH_QUORUM; else there are answers to wait
// for. REQUIRES: op.mu; it is unlocked.
func (op *readOp) resolveOrWait() {
	stuck := op.mu.phase == asking && op.mu.tracker.Met() && !op.mu.havePage && op.mu.pagesComing == 0 && op.mu.next >= len(op.mu.candidates)
	if stuck {
		op.mu.phase = resolving
	}
	op.mu.Unlock()
	if stuck {
		op.resolve()
	}
}

// note records a failure. REQUIRES: op.mu.
func (op *readOp) note(n *vnodes.Node, err error) {
	op.mu.tracker.Fail(n.ID)
	if !slices.Contains(op.mu.broken, n.Address) { // asked for a digest, then for data
		op.mu.broken = append(op.mu.broken, n.Address)
	}
	if op.mu.reason == nil {
		op.mu.reason = err
	}
	op.mu.timedOut = op.mu.timedOut || message.IsTimeout(err)
	op.mu.damaged = op.mu.damaged || isDamaged(err)
	if message.IsOverload(err) {
		op.mu.overloads++
	}
}

// outcome is the error of a read that can't be answered. REQUIRES: op.mu.
func (op *readOp) outcome() error {
	received, failed, required := op.mu.tracker.Counts()
	if op.mu.reason != nil && op.mu.overloads == failed && received == 0 {
		return &Overloaded{What: op.mu.reason.Error()}
	}
	if op.mu.timedOut || op.mu.reason == nil {
		return &Timeout{Level: op.r.Level, Received: received, BlockFor: required, DataPresent: op.mu.havePage}
	}
	return &Failure{Level: op.r.Level, Received: received, BlockFor: required, Failed: failed, DataPresent: op.mu.havePage,
		Reason: op.mu.reason.Error(), Nodes: op.mu.broken}
}

// finish answers once. REQUIRES: op.mu; it is unlocked.
func (op *readOp) finish(page []byte, err error) {
	if op.mu.phase == answeredPhase {
		op.mu.Unlock()
		return
	}
	done, damaged := op.end(), op.mu.damaged
	op.mu.Unlock()
	op.admitted.Leave()
	if damaged && !op.r.HasFallback && op.awaitHealing(err, done) {
		return
	}
	if err == nil && op.rest != nil {
		page, err = row.WithStop(page, op.rest)
	}
	op.span.End("read", err)
	done(page, err)
}

// end makes this attempt answered, and gives whom to tell. REQUIRES: op.mu.
func (op *readOp) end() (done func([]byte, error)) {
	op.mu.phase = answeredPhase
	op.memory.Close()
	op.deadlines().remove(&op.deadline)
	if op.mu.hurries {
		op.c.sparing.remove(&op.patience)
	}
	return op.mu.done
}

func (op *readOp) fail(err error) {
	op.mu.Lock()
	op.finish(nil, err)
}

// expire ends a read whose replicas (the local disk, say) don't answer.
func (op *readOp) expire() {
	op.mu.Lock()
	op.mu.timedOut = true
	op.finish(nil, op.outcome())
}

// again ends this attempt and begins another under the newer ring; no earlier answer counts.
func (op *readOp) again(n *vnodes.Node, epoch uint64) {
	op.mu.Lock()
	if op.mu.phase == answeredPhase {
		op.mu.Unlock()
		return
	}
	done := op.end()
	op.mu.Unlock()
	op.admitted.Leave()
	op.c.stats.Retried.Add(1)
	op.span.Add("The token ring has changed: retrying")
	op.c.afterMove(op.until, op.attempt, op.c.Cluster.Peer(n), epoch, func(err error) {
		if err != nil {
			done(nil, &Timeout{Level: op.r.Level, BlockFor: 1})
			return
		}
		op.c.startRead(op.ctx, op.r, op.until, op.attempt+1, done)
	})
}

// handOver ends this attempt, and leaves the answer to one that plays rounds (serial.go).
func (op *readOp) handOver(why string, next func(done func([]byte, error))) {
	op.mu.Lock()
	if op.mu.phase == answeredPhase {
		op.mu.Unlock()
		return
	}
	done := op.end()
	op.mu.Unlock()
	op.admitted.Leave()
	if op.r.IfSettled {
		done(nil, ErrUnsettled)
		return
	}
	op.span.Add(why)
	go next(done)
}

// serial says that the read has to see what conditional statements decided.
func (op *readOp) serial() bool { return op.r.Level.IsSerial() && op.spec.Key != nil && !op.r.settled }

// patience is how long to wait for the chosen replicas before a spare is asked.
func (c *Coordinator) patience(chosen []*vnodes.Node, fixed time.Duration) time.Duration {
	if fixed > 0 {
		return fixed
	}
	return c.latency.Patience(chosen)
}

const (
	// healingPause is the wait before a read is repeated that needs a replica with damaged rows. It grows with each attempt.
	healingPause = 50 * time.Millisecond
	// healingAttempts bounds the attempts of such a read, to under three seconds together. Most damage is healed sooner.
	healingAttempts = 11
)

// isDamaged reports whether a replica refused a request because its rows are damaged.
func isDamaged(err error) bool {
	re, ok := errors.AsType[*rpc.RemoteError](err)
	return ok && re.Code == rpc.CodeDamaged
}

// awaitHealing repeats a read that has failed, and reports false if it is too late for that.
func (op *readOp) awaitHealing(failure error, done func([]byte, error)) bool {
	pause := time.Duration(op.attempt) * healingPause
	if _, refused := errors.AsType[*Failure](failure); !refused || op.attempt >= healingAttempts || time.Until(op.until) < 2*pause {
		return false
	}
	op.span.Add("A replica is rebuilding damaged rows: retrying")
	time.AfterFunc(pause, func() { op.c.startRead(op.ctx, op.r, op.until, op.attempt+1, done) })
	return true
}
