package txn

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ConditionalRequest writes to one partition what depends on what it holds (IF …).
type ConditionalRequest struct {
	Serial consistency.Level // SERIAL or LOCAL_SERIAL: of the rounds
	Level  consistency.Level // of the commit: who reads at a level that overlaps with it sees the write
	Table  *schema.Table
	Spec   storeapi.ReadSpec // what Decide looks at, of the partition that Token and Key name
	Trace  [16]byte
	// Extra is added to the timeout, for the transfer of a large proposal.
	Extra time.Duration
	// Plain refuses the write if Table has become transactional, and so may have unique indexes.
	Plain bool
	// Decide is given what is there, and a timestamp above all of it and above every conditional write before. It gives
	// what to write; nil: nothing, and the request ends as a read. It is called again when the round was lost.
	Decide func(page []byte, stamp int64) (*row.Mutation, error)

	reads      bool // Decide reads the partition by itself
	endsRounds bool // Decide neither reads nor writes

	// Alone keeps the request out of shared rounds, so that the rows of other requests cannot fill its page.
	Alone bool
}

// proposer plays a request's Paxos rounds, one after the other, until a value of its own is decided or none is needed.
//
//	prepare   a quorum promises the ballot; what the partition holds rides on the answers
//	catch up  the value committed last is brought to a quorum, if it isn't there; one accepted later and not committed is finished first
//	accept    what Decide gives is accepted by a quorum: decided
//	commit    the mutation goes to every owner, hints to those that are down
//
// Invariants:
//  1. A value is proposed only once the newest committed one is on a quorum: who reads from a quorum sees all that was
//     committed.
//  2. Its cells are stamped above all that was read, and above the newest committed one's.
//  3. Who is told that something isn't there is never contradicted by a round that began before: it has ended, or can't
//     be decided any more (outcome.go).
//  4. What replicas held at different moments counts only if no round came between: each is read after the newest
//     committed value was proposed, and an accept shows that no later one was.
//  5. Decide is asked again only when what it gave before can't be decided any more.
//
// It waits for answers on the caller's goroutine: what takes two or three round trips has no use for callbacks.
type proposer struct {
	c       *Coordinator
	ctx     context.Context
	group   []*member           // whose requests it plays for
	r       *ConditionalRequest // the first one's
	span    *trace.Span
	name    string       // of the partition
	highest paxos.Ballot // that any replica told of
	whole   bool         // promises bring committed values, too
	known   paxos.Ballot // committed before the round under way began
	search  *rowSearch   // nil unless Decide has returned ErrNeedsFirstRow

	mayShare bool // after a lost round, the request can go to another node (share.go)
	endTurn  func()
	room     room

	allowance allowance     // of a participant, only the weight is set
	distance  time.Duration // of the partition (distance.go)

	tooOldAt time.Time  // when a replica last refused a prepare although it had promised no other round
	ahead    ballotLead // unused by a participant

	// Of the last proposal, until it is known what became of it.
	mine     paxos.Ballot
	proposed bool

	// For transactions (transactor.go, recovery.go).
	since  time.Time           // when the request began, by which it stands in line; zero: when it gets there
	waited bool                // for its last turn
	needs  uint64              // an epoch that replicas must have applied
	asks   paxos.Ballot        // the transaction whose marker the replicas are asked for
	marker message.MarkerState // what they said
	watch  *watchedCommit      // follows the next commit
	met    struct {            // the open vote that was found last, and when it was first
		id paxos.Ballot
		at time.Time
	}

	// Of the round under way.
	view   *view.View
	owners *vnodes.Replicas
	rep    vnodes.Replication
	quorum []*vnodes.Node // who promised: they are asked first for what follows
	reason error
	call   call
	timer  *time.Timer // see after
}

// errContended says that another round won.
var errContended = errors.New("preempted by another lightweight transaction on the partition")

// ringMoved says that a replica knows a newer ring.
type ringMoved struct {
	at    *vnodes.Node
	epoch uint64
}

func (*ringMoved) Error() string { return "the token ring has changed" }

// Conditional runs a request. Those for one partition that come meanwhile share the next rounds (group.go).
func (c *Coordinator) Conditional(ctx context.Context, r *ConditionalRequest) error {
	return c.pastReservations(ctx, reservedPatience, func() error { return c.conditional(ctx, r) })
}

func (c *Coordinator) conditional(ctx context.Context, r *ConditionalRequest) error {
	sched.From(ctx).AwaitsSync() // votes carry no class, so their coordinator counts them
	if err := c.Clock.AdmitWrite(); err != nil {
		return &coordinator.ClockSkew{Why: err}
	}
	c.heat.Note(r.Spec.Storage, r.Spec.Key, pressure.Requests{Writes: 1})
	c.core.NoteLoad(r.Table, r.Spec.Token, r.Spec.Key)
	place, err := c.core.Admit(ctx, r.Table, r.Spec.Token)
	if err != nil {
		return err
	}
	defer c.core.Release(place)
	c.stats.Conditional.Add(1)
	c.core.TimesOf(r.Spec.Storage).MoreWrites.Add(1)
	more := allowance{client: ctx, timeout: c.core.Timeouts().For(ctx).Write}
	distance := c.distanceOf(r)
	ctx, cancel := context.WithDeadline(ctx, coordinator.EndOf(ctx, time.Now(), more.timeout+r.Extra+timeoutTrips*distance))
	defer cancel()
	for host := c.hostOf(r, distance); host != nil; host = c.hostOf(r, distance) {
		if c.busy.is(message.PartitionName(r.Spec.Storage, r.Spec.Key)) {
			if done, err := c.visit(ctx, host, r); done {
				return err
			}
			break
		}
		if err := c.join(ctx, &proposer{r: r, distance: distance, allowance: more, mayShare: true}); !errors.Is(err, errShare) {
			return err
		}
	}
	return c.decideHere(ctx, r, distance, more)
}

// decideHere runs a request in this node's own rounds.
func (c *Coordinator) decideHere(ctx context.Context, r *ConditionalRequest, distance time.Duration, more allowance) error {
	for {
		if err := c.join(ctx, &proposer{r: r, distance: distance, allowance: more}); !errors.Is(err, errShare) {
			return err // errShare comes from the leader of its group
		}
	}
}

// join runs the request of a new proposer in a group, as its leader or as a member.
func (c *Coordinator) join(ctx context.Context, p *proposer) error {
	r := p.r
	p.c, p.span, p.name = c, c.Traces.Span(r.Trace, "coordinator"), message.PartitionName(r.Spec.Storage, r.Spec.Key)
	group, err := c.groups.join(ctx, p.name, r)
	switch {
	case ctx.Err() != nil && group == nil && errors.Is(err, ctx.Err()):
		return p.timeout(0, 0)
	case group == nil:
		return err
	}
	p.ctx = ctx
	p.lead(group)
	defer p.allowance.release()
	if err = p.run(); errors.Is(err, errShare) {
		for _, m := range p.group {
			m.err = nil // of a lost round
		}
	}
	c.groups.leave(p.name, p.group, err)
	p.span.End("conditional write", err)
	if group[0].err != nil {
		return group[0].err
	}
	return err
}

// lead makes p the proposer of a group, until the last deadline of its members.
func (p *proposer) lead(group []*member) {
	until, _ := p.ctx.Deadline()
	for _, m := range group {
		if m.until.After(until) {
			until = m.until
		}
	}
	p.group, p.ctx = group, p.allowance.until(p.ctx, until)
}

// takeTurn waits for the group's turn at a contended partition. Across datacenters that wait is long, so the requests
// that have arrived meanwhile join the group.
func (p *proposer) takeTurn() {
	if p.endTurn = p.queue(false); p.distance < minFar {
		return
	}
	if p.endTurn = sync.OnceFunc(p.endTurn); !p.proposed {
		p.lead(p.c.groups.grow(p.name, p.group))
	}
	if p.waited {
		p.noteRival() // finding that out again would cost lost rounds
	}
}

// run plays rounds until one ends the request.
func (p *proposer) run() error {
	if err := p.c.core.AwaitOpen(p.ctx, p.r.Table); err != nil {
		return err
	}
	p.takeTurn()
	defer func() { p.endTurn() }()
	for lost := 0; ; {
		done, err := p.round()
		switch moved, _ := errors.AsType[*ringMoved](err); {
		case err == nil && done:
			return nil
		case moved != nil:
			p.span.Add("The token ring has changed: retrying")
			if err := p.follow(moved); err != nil || p.proposed && slices.ContainsFunc(p.group, p.missedFence) {
				return p.timeout(0, 0)
			}
		case errors.Is(err, errContended) && p.call.tooOld(): // the next ballot is above the floor
			if p.ctx.Err() != nil {
				return p.timeout(0, 0)
			}
		case errors.Is(err, errContended):
			p.c.stats.Contended.Add(1)
			p.c.busy.note(p.name)
			if !p.yield() {
				return p.timeout(0, 0)
			}
			if p.mayShare && !p.proposed {
				return errShare
			}
			if lost++; lost == 1 {
				p.endTurn()
				p.takeTurn()
			} else if !p.rest(lost) {
				return p.timeout(0, 0)
			}
		case p.proposed && (errors.As(err, new(*coordinator.Unavailable)) || errors.As(err, new(*coordinator.ClockSkew))):
			// Either error would say that nothing was written.
			return p.timeout(0, 0)
		case err != nil:
			return err
		}
	}
}

func (p *proposer) missedFence(m *member) bool { return p.c.missedFence(m.r.Table) }

// follow waits until a newer ring is applied here.
func (p *proposer) follow(m *ringMoved) error {
	ch := make(chan error, 1)
	p.c.Cluster.Await(p.ctx, p.c.Cluster.Peer(m.at), m.epoch, func(err error) { ch <- err })
	return <-ch
}

// maxRest bounds the pause after a lost round in one datacenter. It is random: two that lost to each other shall not meet again.
const maxRest = 64 * time.Millisecond

func (p *proposer) rest(lost int) bool {
	most := min(maxRest, time.Millisecond<<min(lost, 10)) + time.Duration(min(lost-1, roundTrips))*p.distance
	return p.sleep(time.Duration(1 + p.c.Random(int(min(most, math.MaxInt32)))))
}

func (p *proposer) sleep(d time.Duration) bool { return throttle.Wait(p.ctx, d, nil) }

// round plays one round. done: the request has ended; neither that nor an error: another round is to follow at once.
func (p *proposer) round() (done bool, err error) {
	view, admitted := p.c.Admission.Enter(p.c.Cluster)
	defer admitted.Leave()
	place, rep, ok := view.PlacementOf(p.r.Table)
	if !ok {
		return false, coordinator.ErrNoKeyspace
	}
	p.view, p.owners, p.rep, p.quorum = view, place.Replicas(p.r.Spec.Token, p.r.Spec.Key), rep, nil
	ballot := p.nextBallot()
	promises, err := p.prepare(ballot)
	if err != nil {
		return false, err
	}
	newest, stamp := promises.newest()
	timely := !p.known.Less(newest) || promises.allHave(newest) // invariant 4
	p.known = newest
	caughtUp, err := p.catchUp(promises, newest)
	if err != nil || !caughtUp {
		return false, err
	}
	if open := promises.open(newest); open != nil {
		p.ctx = p.allowance.raise(p.ctx, message.Weigh(1, len(open.Value)))
		return p.finish(ballot, open.Value)
	}
	if !timely {
		return false, nil
	}
	if p.proposed && newest.Less(p.mine) { // invariant 5: a replica that wasn't asked may have accepted it
		return false, p.decideNothing(ballot, stamp)
	}
	if settled, err := p.settle(promises); settled || err != nil {
		return settled, err
	}
	page, err := p.pageOf(promises, newest)
	if err != nil {
		return false, err
	}
	latest, err := row.LatestOf(page)
	if err != nil {
		return false, err
	}
	stamp = max(p.c.Clock.Tentative(), stamp+1, latest+1, view.Horizons.Of(p.r.Spec.Storage).Closed+2) // a collection's tombstone lies one below
	m, err := decide(view, p.group, page, stamp)
	if err != nil {
		return true, err
	}
	if errors.Is(p.group[0].err, ErrNeedsFirstRow) {
		return false, p.searchOn(page, newest)
	}
	if m == nil {
		return p.writeNothing(ballot, promises)
	}
	if p.room.limited() && !p.room.require(view.ClassOf(m)) {
		return false, nil
	}
	return p.write(ballot, m, page, stamp)
}

// write proposes the mutation that the group has decided on a page.
func (p *proposer) write(ballot paxos.Ballot, m *row.Mutation, page []byte, stamp int64) (done bool, _ error) {
	view := p.view
	if err := p.ahead.await(p.ctx, p.c, ballot); err != nil {
		return false, err
	}
	if err := p.c.keepClock(); err != nil {
		return false, err
	}
	if err := p.c.core.Identify(view, m, int64(ballot.Time)); err != nil {
		return true, err
	}
	if view.HasGlobalIndex(m.Storage) {
		end, err := p.writeEntries(m, page)
		defer end()
		if err != nil {
			return false, err
		}
	}
	m.Admitted, _ = view.Horizons.At(m.Storage, m.Token).Admit(m.MinTimestamp()) // the stamp is above Closed
	stamp += 2 * int64(len(p.group))
	return p.propose(ballot, message.EncodeProposal(ballot, stamp, m, nil))
}

// propose has the group's own value decided and committed.
func (p *proposer) propose(ballot paxos.Ballot, value []byte) (done bool, err error) {
	p.ctx = p.allowance.raise(p.ctx, message.Weigh(1, len(value)))
	if p.c.Local.DecidesWrites() && p.sole(p.r.Level) {
		return true, p.writeAlone(ballot, value)
	}
	p.mine, p.proposed = ballot, true // from here on somebody else may finish it
	if err := p.accept(ballot, value); err != nil {
		return false, err
	}
	return true, p.commitOwn(ballot, value)
}

// commitOwn commits the value that this proposer's round has decided.
func (p *proposer) commitOwn(ballot paxos.Ballot, value []byte) error {
	if p.distance >= minFar { // the next round only has to arrive after the commit, not to wait for its answers
		defer time.AfterFunc(p.distance/8, p.endTurn).Stop()
	}
	return p.commit(ballot, value, p.r.Level)
}

// writeEntries writes the entries of global indexes that a round's mutation requires: see EntryWriter.
// before is the page that the round has read.
func (p *proposer) writeEntries(m *row.Mutation, before []byte) (end func(), err error) {
	p.c.entries.NoteReplaced(p.r.Table, m, before)
	writes := []coordinator.Write{{Table: p.r.Table, Mutation: *m}}
	r := coordinator.WriteRequest{Level: p.r.Level, Trace: p.r.Trace, Writes: writes}
	return p.c.entries.EnterRound(p.ctx, p.view, p.r.Serial, r)
}

// promises are the answers of a quorum that promised a ballot.
type promises []*message.PrepareReply

func (p *proposer) prepare(ballot paxos.Ballot) (promises, error) {
	p.probeMembers()
	m := &message.PrepareMessage{Ballot: ballot, Whole: p.whole, Read: message.ReadMessage{Fence: p.fence(), Spec: specOf(p.group)}}
	if p.proposed {
		m.Lost = p.mine
	}
	if p.search != nil {
		p.search.applyTo(&m.Read.Spec)
	}
	p.startPrepare(m)
	err := runCalls(p)
	return p.call.promises, err
}

func (p *proposer) fence() message.Fence {
	f := p.c.core.ReadFence(p.view, p.r.Table)
	_, table := p.view.TableNow(p.r.Table)
	f.Needs = max(f.Needs, p.needs, table)
	return f
}

// promised is 1 for those that promised in this round.
func (p *proposer) promised(n *vnodes.Node) int {
	if slices.Contains(p.quorum, n) {
		return 1
	}
	return 0
}

func (p *proposer) note(b paxos.Ballot) {
	if p.highest.Less(b) {
		p.highest = b
	}
}

// electorate starts a tracker of the round's level, and returns the live owners that count for it.
func (p *proposer) electorate(t *consistency.Tracker) (to []*vnodes.Node, err error) {
	if err = t.StartSerial(p.r.Serial, p.owners, p.rep, p.c.DC); err != nil {
		return nil, err
	}
	if need, live, ok := t.Available(p.c.Available); !ok {
		return nil, &coordinator.Unavailable{Level: p.r.Serial, Required: need, Alive: live, Shortage: t.Shortage()}
	}
	if err := coordinator.CheckOwed(p.view, p.r.Level, p.owners, &p.r.Spec); err != nil {
		return nil, err
	}
	usable := p.c.Reachable
	if _, _, ok := t.Available(usable); !ok { // a broken link may work again by now
		usable = p.c.Cluster.Alive
	}
	to = make([]*vnodes.Node, 0, len(p.owners.All()))
	for _, n := range p.owners.All() {
		switch {
		case !usable(n.ID):
			t.Fail(n.ID)
		case t.Eligible(n.ID):
			to = append(to, n)
		}
	}
	return to, nil
}

// newest is the newest ballot that any of the replicas has committed, and the timestamp of its cells.
func (list promises) newest() (b paxos.Ballot, stamp int64) {
	for _, r := range list {
		if b.Less(r.Committed) {
			b = r.Committed
		}
		stamp = max(stamp, r.Stamp)
	}
	return b, stamp
}

// allHave reports whether each replica had accepted or committed a ballot when it was read.
func (list promises) allHave(b paxos.Ballot) bool {
	return !slices.ContainsFunc(list, func(r *message.PrepareReply) bool { return r.Accepted != b && r.Committed != b })
}

// value is what was accepted under a ballot, if a replica told it.
func (list promises) value(b paxos.Ballot) []byte {
	for _, r := range list {
		if r.Accepted == b && len(r.Value) > 0 {
			return r.Value
		}
	}
	return nil
}

// open is what was accepted last, unless it is committed.
func (list promises) open(committed paxos.Ballot) (last *message.PrepareReply) {
	for _, r := range list {
		if committed.Less(r.Accepted) && (last == nil || last.Accepted.Less(r.Accepted)) {
			last = r
		}
	}
	return last
}

// catchUp sees to it that a quorum has the newest committed value (invariant 1). false: another round has to bring the
// value.
func (p *proposer) catchUp(list promises, newest paxos.Ballot) (ok bool, err error) {
	value, ok := p.missedCommit(list, newest)
	if value == nil {
		return ok, nil
	}
	return true, p.commit(newest, value, p.r.Serial)
}

// missedCommit returns the value that catchUp has to commit, if any.
func (p *proposer) missedCommit(list promises, newest paxos.Ballot) (value []byte, ok bool) {
	behind := 0
	for _, r := range list {
		if r.Committed != newest {
			behind++
		}
	}
	if behind == 0 {
		return nil, true
	}
	value = list.value(newest)
	if value == nil && !p.whole {
		p.whole = true
		return nil, false
	}
	if value == nil {
		// Those that accepted it have accepted later ones, whose proposers brought it to a quorum. Or a sole replica has
		// decided it, and the others get it by streaming.
		return nil, true
	}
	p.span.Addf("%d replica(s) missed the most recent Paxos commit: repairing them", behind)
	return value, true
}

// finish has another's value, which may be decided already, accepted under this round's ballot and committed. done: it
// is this request's own.
func (p *proposer) finish(ballot paxos.Ballot, value []byte) (done bool, err error) {
	was, _, err := message.DecodeProposal(value)
	if err != nil {
		return false, err
	}
	if was.Vote != nil {
		return false, p.meetVote(was.Vote, was.Vote.Weight(len(value)))
	}
	p.span.Add("Finishing an incomplete Paxos round")
	own := p.proposed && was.Origin == p.mine
	if err := p.accept(ballot, value); err != nil {
		return false, err
	}
	level := p.r.Serial
	if own {
		level = p.r.Level
	}
	return own, p.commit(ballot, value, level)
}

// settle finds out what became of an earlier proposal of this request, since which something was committed. done: it
// was decided.
func (p *proposer) settle(list promises) (done bool, err error) {
	if !p.proposed {
		return false, nil
	}
	forgotten := false
	for _, r := range list {
		if slices.Contains(r.Recent, p.mine) {
			return true, nil
		}
		forgotten = forgotten || len(r.Recent) == message.RecentCommits && p.mine.Less(r.Recent[message.RecentCommits-1])
	}
	if forgotten {
		return false, p.timeout(0, 0) // others went on since: nobody can tell
	}
	p.proposed = false // it would be on a quorum, before anything else was proposed
	return false, nil
}

// agree reports whether the replicas hold the same.
func (list promises) agree() bool {
	return !slices.ContainsFunc(list, func(r *message.PrepareReply) bool { return !bytes.Equal(r.Page, list[0].Page) })
}

// page is what the replicas hold together.
func (list promises) page(id row.StorageID) ([]byte, error) {
	if list.agree() {
		return list[0].Page, nil
	}
	pages := make([][]byte, len(list))
	for i, r := range list {
		pages[i] = r.Page
	}
	merged, err := readrepair.Merge(id, pages, false)
	if err != nil {
		return nil, err
	}
	return merged.Page, nil
}

// timeout is the error of a request whose outcome isn't known.
func (p *proposer) timeout(received, required int) error {
	return &coordinator.Timeout{Write: true, Kind: coordinator.WriteCAS, Level: p.r.Serial, Received: received, BlockFor: max(required, received+1)}
}
