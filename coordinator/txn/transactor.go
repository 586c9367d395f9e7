package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// transactor runs a transaction as one Paxos round on all its partitions, under one ballot, which is its id.
//
//	prepare   on all participants; the reads ride on the promises
//	evaluate  once no participant has an open proposal
//	accept    a vote on each participant: its mutation, maybe empty, and the list of all participants
//	commit    the mutation and a marker, which is dropped once all commits are on quorums
//
// A sole replica takes the last two steps as one, without votes or markers (sole.go).
//
// Invariants, beside proposer's for each partition:
//  1. All prepares precede the first accept.
//  2. The transaction is committed once all its votes are chosen. No vote is committed before that.
//  3. After the first accept only recovery can tell that it is aborted, and only then may it run again.
type transactor struct {
	c      *Coordinator
	r      *Request
	client context.Context
	ctx    context.Context
	begun  time.Time
	span   *trace.Span
	memory budget.Account // of the pages

	allowance allowance

	parts  []*participant
	byName map[string]*participant // of parts; nil while they are few
	reads  []*sliceRead            // the request's first
	bySpec map[string]*sliceRead   // of reads; nil until Evaluate asks for more
	slices int                     // of reads

	attempts  int
	lead      ballotLead
	conflict  *participant // where the last round was lost
	grouped   bool         // it has joined a group, which it does only once
	wrote     bool
	oversized bool  // its writes don't fit into one batch
	verdict   error // of the last Evaluate

	// Of the attempt under way.
	view   *view.View // nil while it reads without rounds
	ballot paxos.Ballot

	ownTimeout time.Duration // see coordinator.WithTimeout
}

// run makes attempts until one ends the transaction. With nil, t.verdict is its result.
func (t *transactor) run() error {
	if err := t.ctx.Err(); err != nil { // its group took all the time
		return t.nothingWritten(err)
	}
	if t.mayGroup() {
		return errGrouped
	}
	if t.r.ReadOnly {
		if done, err := t.readTwice(); done || err != nil {
			return t.nothingWritten(err)
		}
	}
	leave, turns, stale := t.firstTurns()
	defer func() { leave() }()
	if stale != nil {
		t.verdict = stale
		return nil
	}
	takeNewTurns := func() bool {
		if t.busyParticipants() <= turns {
			return false
		}
		leave()
		leave, turns = t.takeTurns(false)
		return true
	}
	for lost := 0; ; {
		v, err := t.attempt()
		if v != nil {
			slow := t.allowance.weight > 0 || t.allowance.distance >= minFar
			if slow && errors.Is(err, errContended) { // or the losers' slow recoveries preempt each other
				t.noteConflicts()
				takeNewTurns()
			}
			committed, unknown := t.conclude(v, err)
			if _, moved := errors.AsType[*ringMoved](err); committed && moved && t.missedFence() {
				return &coordinator.Timeout{Write: true, Kind: coordinator.WriteCAS, Level: consistency.Serial, BlockFor: 1}
			}
			if committed || unknown != nil {
				return unknown
			}
			if errors.As(err, new(*coordinator.Timeout)) { // a connection was lost, and there may be time left
				err = errContended
			}
		}
		if err == nil {
			return nil
		}
		if errors.Is(err, errInDoubt) {
			return t.parts[0].timeout(0, 1)
		}
		if t.noteConflicts(); errors.Is(err, errContended) {
			(&proposer{ctx: t.ctx, distance: t.allowance.distance}).yield()
		}
		if errors.Is(err, errContended) && t.mayGroup() {
			t.c.stats.Retries.Add(1)
			return errGrouped
		}
		if errors.Is(err, errContended) && takeNewTurns() {
			err = errAgain
		}
		if err = t.c.pause(t.ctx, err, &lost, t.parts); err != nil || t.client.Err() != nil {
			return t.nothingWritten(cmp.Or(err, t.client.Err()))
		}
		t.c.stats.Retries.Add(1)
		t.span.Add("Retrying the transaction")
	}
}

// pause prepares for the next round after one that failed with err. It returns an error if there is to be none.
func (c *Coordinator) pause(ctx context.Context, err error, lost *int, parts []*participant) error {
	p := proposer{c: c, ctx: ctx, distance: farthest(parts)}
	var moved *ringMoved
	switch {
	case errors.As(err, &moved):
		if p.follow(moved) != nil {
			return context.DeadlineExceeded
		}
	case errors.Is(err, errContended):
		if *lost++; *lost > 1 {
			p.rest(*lost - 1)
		}
	case !errors.Is(err, errAgain):
		return err
	}
	return ctx.Err()
}

// nothingWritten turns an error from before any vote, or after an abort, into one that says so.
func (t *transactor) nothingWritten(err error) error {
	if err == nil {
		return nil
	}
	view := t.c.Cluster.View()
	if slices.ContainsFunc(t.parts, func(p *participant) bool { return !view.Has(p.r.Spec.Storage) }) {
		return ErrTableGone
	}
	timeout, failure := &coordinator.Timeout{Level: consistency.Serial, BlockFor: 1}, (*coordinator.Failure)(nil)
	switch {
	case errors.As(err, &failure):
		failure.Write = false
	case errors.As(err, &timeout), errors.Is(err, context.DeadlineExceeded):
		if p := t.conflict; p != nil {
			return &Conflict{Table: p.r.Table.FullName(), Key: p.r.Spec.Key, Attempts: t.attempts}
		}
		return &coordinator.Timeout{Level: consistency.Serial, Received: timeout.Received, BlockFor: timeout.BlockFor}
	}
	return err
}

// noteReplaced shows global indexes the old rows that this attempt happens to have read.
func (t *transactor) noteReplaced(writes []coordinator.Write) {
	for i := range writes {
		m := &writes[i].Mutation
		if !t.view.HasGlobalIndex(m.Storage) {
			continue
		}
		for _, r := range t.reads {
			if r.spec.Token == m.Token && r.spec.Storage == m.Storage && r.page != nil {
				t.c.entries.NoteReplaced(writes[i].Table, m, r.page)
			}
		}
	}
}

// attempt runs one round up to its accepts. It returns the vote if any was sent; then a nil error means that all
// were chosen. A sole replica sends no vote, and ends the round here.
func (t *transactor) attempt() (*message.Vote, error) {
	view, admitted := t.c.Admission.Enter(t.c.Cluster)
	defer admitted.Leave()
	t.view, t.ballot = view, t.c.nextBallot(t.parts, &t.lead)
	if err := ballotChosen.Hit(); err != nil {
		return nil, err
	}
	t.attempts++
	for _, p := range t.parts {
		p.prepared = false
	}
	for _, r := range t.reads {
		r.page = nil
	}
	if err := t.fetch(); err != nil {
		return nil, err
	}
	writes, stamp, err := t.evaluate()
	if err != nil {
		return nil, err
	}
	if t.verdict != nil && t.r.Stale != nil && t.settled() {
		return nil, t.abandon()
	}
	if len(writes) == 0 {
		return nil, t.validate()
	}
	if err := checkPlanned(view, writes); err != nil {
		return nil, err
	}
	if err := t.probeWrites(writes); err != nil {
		return nil, err
	}
	if !t.hasRoom(writes) {
		return nil, errAgain
	}
	if err := t.lead.await(t.ctx, t.c, t.ballot); err != nil {
		return nil, err
	}
	if err := t.c.keepClock(); err != nil {
		return nil, err
	}
	v, err := t.vote(writes, stamp)
	if err != nil {
		return nil, err
	}
	t.noteReplaced(writes)
	end, err := t.c.entries.EnterRound(t.ctx, view, consistency.Serial,
		coordinator.WriteRequest{Level: t.r.Level, Trace: t.r.Trace, Writes: writes})
	defer end()
	if err != nil {
		return nil, err
	}
	if v == nil {
		err := t.decideAlone()
		t.wrote = err == nil
		return nil, err
	}
	t.span.Addf("Voting on %d partition(s)", len(t.parts))
	return v, t.primaryLast(v, func(p *participant) { p.startAccept(t.ballot, p.value) })
}

// settled reports whether no earlier round can still take effect on any participant (outcome.go).
func (t *transactor) settled() bool {
	return !slices.ContainsFunc(t.parts, func(p *participant) bool { return !p.settled })
}

// each runs a step on participants, and notes where it lost to another round.
func (t *transactor) each(parts []*participant, start func(*participant)) error {
	err := together(parts, start)
	for _, p := range parts {
		p.noteLoss()
	}
	return err
}

// prepare gets promises and pages from the participants that have given none in this attempt.
func (t *transactor) prepare() error {
	fresh := slices.DeleteFunc(slices.Clone(t.parts), func(p *participant) bool { return p.prepared })
	for _, p := range fresh {
		if err := p.enter(t.view); err != nil {
			return err
		}
	}
	err := beginRounds(fresh, t.ballot)
	for _, p := range fresh {
		switch {
		case p.promises == nil || p.open != nil:
		case !p.timely:
			err = graver(err, errAgain)
		default:
			err = graver(err, p.takePages(p.promises))
		}
	}
	if err != nil {
		return err
	}
	return t.finishOpen(fresh)
}

// finishOpen ends the earlier rounds that some participants have found open. It returns errAgain if there were any.
func (t *transactor) finishOpen(parts []*participant) (err error) {
	var others []*participant // whose open proposal is no vote
	recovered := map[paxos.Ballot]bool{}
	for _, p := range parts {
		if p.open == nil {
			continue
		}
		was, _, failed := message.DecodeProposal(p.open)
		switch {
		case failed != nil:
		case was.Vote == nil:
			p.span.Add("Finishing an incomplete Paxos round")
			p.value, others = p.open, append(others, p)
		case !recovered[was.Origin]: // one after the other: two recoveries of one transaction would preempt each other
			recovered[was.Origin] = true
			_, failed = p.finish(t.ballot, p.open)
		}
		if err = errAgain; failed != nil {
			p.lost = errors.Is(failed, errContended)
			return failed
		}
	}
	// All at once: a validation that was interrupted leaves one on each of its partitions, all of the same origin.
	return cmp.Or(t.decideEach(others), err)
}

// decideEach has values that are no votes accepted, and commits those that are.
func (t *transactor) decideEach(parts []*participant) error {
	err := t.each(parts, func(p *participant) { p.startAccept(t.ballot, p.value) })
	chosen := slices.DeleteFunc(slices.Clone(parts), func(p *participant) bool { return p.call.err != nil })
	return graver(err, together(chosen, func(p *participant) { p.startCommit(t.ballot, p.value, consistency.Serial) }))
}

// evaluate calls Evaluate until all partitions that it writes have promised, and its timestamp suits them.
func (t *transactor) evaluate() (writes []coordinator.Write, stamp int64, err error) {
	for {
		tx := &Transaction{Pages: pagesOf(t.reads[:len(t.r.Reads)]), Stamp: max(t.c.Clock.Tentative(), t.lowestStamp())}
		var failed error
		tx.Read = func(reads ...Read) (pages [][]byte, _ error) {
			if failed == nil {
				pages, failed = t.readMore(reads)
			}
			return pages, failed
		}
		writes, t.verdict = t.r.Evaluate(tx)
		if failed != nil || t.verdict != nil || len(writes) == 0 {
			return nil, 0, failed
		}
		if t.r.ReadOnly {
			return nil, 0, errors.New("a read-only transaction cannot write")
		}
		known := len(t.parts)
		for i := range writes {
			w := &writes[i]
			if _, err := t.participant(Partition{w.Table, w.Mutation.Token, w.Mutation.Key}); err != nil {
				return nil, 0, err
			}
		}
		if len(t.parts) > known {
			if err := t.fetch(); err != nil {
				return nil, 0, err
			}
		}
		if tx.Stamp >= t.lowestStamp() {
			return writes, tx.Stamp, nil
		}
	}
}

// lowestStamp is the lowest timestamp that all participants allow. A collection's tombstone lies one below it.
func (t *transactor) lowestStamp() (stamp int64) {
	if t.view == nil {
		return 0
	}
	for _, p := range t.parts {
		stamp = max(stamp, p.stamp+1, t.view.Horizons.Of(p.r.Spec.Storage).Closed+2)
	}
	return stamp
}

// validate ends a round that writes nothing. The partitions were read at different moments. An accept on each shows
// that no other round came in between, so there was a moment at which all pages were current.
func (t *transactor) validate() error {
	settled, origin := t.settled(), t.ballot
	sole := (settled || t.c.Local.DecidesWrites()) && t.sole()
	if sole && settled {
		origin = paxos.Ballot{} // the replica checks the promises, and stores nothing
	}
	for _, p := range t.parts {
		p.value = p.nothing(origin, p.stamp)
	}
	if !sole {
		return t.decideEach(t.parts)
	}
	err := t.decideAlone()
	if errors.Is(err, errInDoubt) { // no write is
		return t.parts[0].timeout(0, 1)
	}
	return err
}

// abandon tells the replicas that the round has ended without a proposal, and doesn't wait for them.
// REQUIRES: all participants are settled (outcome.go).
func (t *transactor) abandon() (err error) {
	for _, p := range t.parts { // a replica takes no such commit in a bundle
		err = graver(err, p.commit(t.ballot, p.nothing(paxos.Ballot{}, p.stamp), consistency.Any))
	}
	return err
}

// vote gives each participant its value. The vote is nil if this node decides alone.
func (t *transactor) vote(writes []coordinator.Write, stamp int64) (v *message.Vote, _ error) {
	for _, p := range t.parts {
		p.value, p.written = nil, nil
	}
	for i := range writes {
		p := t.find(writes[i].Table.Storage, writes[i].Mutation.Key)
		p.written = append(p.written, &writes[i].Mutation)
	}
	voters := t.parts
	if !t.c.Local.DecidesWrites() || !t.sole() {
		v = &message.Vote{ID: t.ballot, Epoch: t.view.Epoch, Participants: make([]message.Participant, len(voters))}
		for i, p := range voters {
			v.Participants[i] = p.address()
		}
		if t.r.Large {
			choosePrimary(v)
		}
	}
	size := 0
	for i, p := range voters {
		if v != nil && v.Of > 0 { // choosePrimary has changed the order
			p = t.find(v.Participants[i].Storage, v.Participants[i].Key)
		}
		m, err := p.mutation(p.written, t.r.Level)
		if err == nil {
			err = t.c.core.Identify(t.view, m, int64(t.ballot.Time))
		}
		if err != nil {
			return nil, err
		}
		p.value = message.EncodeProposal(t.ballot, stamp+t.r.Span+2, m, voteOf(v, i))
		if !m.ID.IsZero() {
			size += m.Size() // for the outbox
		}
		if size += len(p.value); size > message.MaxTransactionBytes {
			return nil, errWritesTooLarge
		}
	}
	t.allow(size)
	return v, nil
}

var errWritesTooLarge = &TooLarge{What: "bytes written", Limit: message.MaxTransactionBytes}

// mutation merges what a transaction writes to the partition, and checks that it can be committed at a level.
func (p *participant) mutation(list []*row.Mutation, level consistency.Level) (*row.Mutation, error) {
	tracker := &p.call.tracker
	if err := tracker.StartWrite(level, p.owners, p.rep, p.c.DC); err != nil {
		return nil, err
	}
	if need, live, ok := tracker.Available(p.c.Available); !ok {
		return nil, &coordinator.Unavailable{Level: level, Required: need, Alive: live, Shortage: tracker.Shortage()}
	}
	if err := coordinator.CheckOwed(p.view, level, p.owners, &p.r.Spec); err != nil {
		return nil, err
	}
	if len(list) == 0 {
		return &row.Mutation{Storage: p.r.Spec.Storage, Token: p.r.Spec.Token, Key: p.r.Spec.Key}, nil
	}
	m, err := row.MergeMutations(list)
	if err != nil {
		return nil, err
	}
	if m.Size() > message.MaxTransactionBytes {
		return nil, errWritesTooLarge
	}
	m.Admitted, _ = p.view.Horizons.At(m.Storage, m.Token).Admit(m.MinTimestamp()) // the stamp is above Closed
	return m, m.CheckSize()
}

func (t *transactor) voters() []*participant {
	return slices.DeleteFunc(slices.Clone(t.parts), func(p *participant) bool { return p.value == nil })
}

// conclude finds out what became of votes whose accepts ended with err, and commits them if all were chosen. unknown
// is the client's error if that took too long.
func (t *transactor) conclude(v *message.Vote, err error) (committed bool, unknown error) {
	if err != nil {
		t.span.Addf("Not all votes were accepted (%v)", err)
		switch result, _ := t.c.recoverUntil(t.ctx, v, t.span); result {
		case aborted:
			return false, nil
		case undecided:
			return false, &coordinator.Timeout{Write: true, Kind: coordinator.WriteCAS, Level: consistency.Serial, BlockFor: 1}
		}
	}
	t.wrote = true
	for lost := 0; ; {
		err := t.commit(v)
		if err == nil {
			return true, nil
		}
		if t.c.pause(t.ctx, err, &lost, t.parts) != nil {
			timeout := &coordinator.Timeout{Write: true, Kind: coordinator.WriteSimple, Level: t.r.Level, BlockFor: 1}
			errors.As(err, &timeout) // it has the counts
			return true, timeout
		}
	}
}

// commit writes the chosen votes to the present replicas, and waits for the request's level.
func (t *transactor) commit(v *message.Vote) error {
	view, admitted := t.c.Admission.Enter(t.c.Cluster)
	defer admitted.Leave()
	parts := slices.DeleteFunc(t.voters(), func(p *participant) bool { return p.enter(view) != nil })
	watch := t.c.watchCommits(v.ID, parts)
	defer watch.release()
	return guardsLast(parts, func(p *participant) { p.startCommit(v.ID, p.value, t.r.Level) })
}

// maxStaleChecks is how often a transaction gives up its place in line. Others may be writing other rows all the time.
const maxStaleChecks = 2

// firstTurns is takeTurns before the first attempt. Across datacenters, a turn that is of no use delays the others by
// a round trip or two. So a transaction that had to wait, and whose reads may be stale, checks them without a turn.
func (t *transactor) firstTurns() (leave func(), turns int, stale error) {
	for checks := 0; ; checks++ {
		ifFree := t.r.Stale != nil && t.allowance.distance >= minFar && checks < maxStaleChecks
		for _, p := range t.parts {
			p.waited = false
		}
		leave, turns = t.takeTurns(ifFree)
		if !ifFree || !slices.ContainsFunc(t.parts, func(p *participant) bool { return p.waited }) {
			return leave, turns, nil
		}
		leave()
		(&proposer{ctx: t.ctx}).sleep(t.allowance.distance / 8) // for the local replicas to apply the last commit
		if stale := t.r.Stale(t.ctx); stale != nil {
			return func() {}, 0, stale
		}
	}
}

// takeTurns waits in line at the partitions that have had conflicts lately. All transactions do that in token order,
// so none waits for one that waits for it.
func (t *transactor) takeTurns(ifFree bool) (leave func(), turns int) {
	if t.busyParticipants() == 0 {
		return func() {}, 0
	}
	busy := slices.DeleteFunc(slices.Clone(t.parts), func(p *participant) bool { return !t.c.busy.is(p.name) })
	slices.SortFunc(busy, func(a, b *participant) int {
		return cmp.Or(cmp.Compare(a.r.Spec.Token, b.r.Spec.Token), cmp.Compare(a.name, b.name))
	})
	ends := make([]func(), len(busy))
	for i, p := range busy {
		if ends[i] = p.queue(ifFree); p.waited {
			t.noteConflict(p)
		}
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}, len(busy)
}

func (t *transactor) busyParticipants() (n int) {
	for _, p := range t.parts {
		if t.c.busy.is(p.name) {
			n++
		}
	}
	return n
}

func (t *transactor) noteConflicts() {
	for _, p := range t.parts {
		if p.lost {
			p.lost = false
			t.noteConflict(p)
		}
	}
}

// noteConflict records that the transaction lost a round at a partition, or had to wait for its turn there.
func (t *transactor) noteConflict(p *participant) {
	t.conflict = p
	t.c.busy.note(p.name)
	t.c.stats.Conflicts.Add(1)
	t.c.conflicts.note(p.r.Spec.Storage, p.r.Spec.Key)
	if t.span != nil {
		t.span.Addf("Conflict with another transaction on the partition of %s with token %d",
			p.r.Table.FullName(), p.r.Spec.Token)
	}
}

// count updates the statistics of a transaction that run ended with err.
func (t *transactor) count(err error) {
	stats := &t.c.stats
	switch {
	case t.wrote:
		stats.Committed.Add(1)
	case err == nil:
		stats.ReadOnly.Add(1)
	case OutcomeUnknown(err):
		stats.Unknown.Add(1)
	case reservedBy(err) == "":
		stats.Failed.Add(1)
	}
	for _, p := range t.parts {
		if t.wrote {
			t.c.heat.Note(p.r.Spec.Storage, p.r.Spec.Key, pressure.Requests{Writes: 1})
			t.c.core.TimesOf(p.r.Spec.Storage).MoreWrites.Add(1)
		} else {
			t.c.heat.Note(p.r.Spec.Storage, p.r.Spec.Key, pressure.Requests{Reads: 1})
		}
	}
}

// checkPlanned checks the writes of a transaction under the view of its round.
func checkPlanned(v *view.View, writes []coordinator.Write) error {
	for i := range writes {
		w := &writes[i]
		now, _ := v.TableNow(w.Table)
		if err := v.CheckWrite(w.Table, now, &w.Mutation, false); err != nil {
			return err
		}
	}
	return nil
}

// missedFence reports whether a proposal for a table may be one that a fence has not seen. It is asked after a replica
// has told this node of newer metadata. Another round may still finish such a proposal, but it is not acknowledged.
func (c *Coordinator) missedFence(planned *schema.Table) bool {
	view := c.Cluster.View()
	now, _ := view.TableNow(planned)
	return view.CheckWrite(planned, now, nil, false) != nil
}

func (t *transactor) missedFence() bool {
	return slices.ContainsFunc(t.parts, func(p *participant) bool { return t.c.missedFence(p.r.Table) })
}
