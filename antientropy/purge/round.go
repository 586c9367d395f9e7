package purge

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// soonShare of the interval is how soon members are asked again while a round goes on; twice as late each time that nothing has come of it.
const soonShare = 32

const (
	// idleQuestions is how many members the leader of an idle cluster asks in an interval, on average.
	idleQuestions = 10
	// eagerLooks are never left out after a change, because members may be about to finish their cleanups and hints.
	eagerLooks = 10
)

// outcome is the result of the leader's look at the cluster.
type outcome int

const (
	waiting  outcome = iota // for members to do their part
	proposed                // an entry
	idle                    // no member has anything to do
)

// lull counts the leader's looks since the last work, metadata entry, or change of a member's liveness.
type lull struct {
	epoch uint64
	alive []bool
	looks int
}

// skips reports whether the leader leaves a look out, to stay within idleQuestions.
func (l *lull) skips(st *metalog.State, isAlive func(vnodes.HostID) bool) bool {
	alive := make([]bool, len(st.Members))
	for i := range alive {
		alive[i] = isAlive(st.Members[i].ID)
	}
	if l.epoch != st.Epoch || !slices.Equal(l.alive, alive) {
		*l = lull{epoch: st.Epoch, alive: alive}
	}
	l.looks++
	return l.looks > eagerLooks && l.looks%(1+(len(alive)-1)/idleQuestions) != 0
}

// drive leads the rounds while this node is the first live member.
func (p *Purger) drive(ctx context.Context) {
	wait := p.Interval
	var quiet lull
	step := func(ctx context.Context, run *background.Run) (err error) {
		wait = min(2*wait, p.Interval)
		if st := p.Log.State(); p.leads(st) && !quiet.skips(st, p.Node.Alive) {
			p.reopenFuture(ctx, st)
			var result outcome
			if result, err = p.advance(ctx, p.Log.State()); err != nil {
				p.Logger.Debug("tombstone purging is delayed", "why", err)
			} else if result == proposed {
				wait = p.Interval / soonShare
			}
			if result != idle {
				quiet = lull{}
			}
		}
		run.After(wait)
		return err
	}
	// The nanosecond puts a look after the work on the tables, which has the same interval. In a simulation, timers of
	// the same instant fire in random order.
	background.Loop(ctx, background.Job{Name: "tombstone_purge_rounds", Pause: wait + time.Nanosecond, Step: step})
}

// reopenFuture reopens the tables whose horizons lie in the future, where a clock that was ahead has left them: reads would hide rows before their TTL ends.
func (p *Purger) reopenFuture(ctx context.Context, st *metalog.State) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, t := range tablesOf(st) {
		if st.Horizons.Of(t.Storage).Closed <= p.Now() || t.Series != nil {
			continue
		}
		if _, _, err := p.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryReopen, Table: t.Storage}); err != nil {
			p.Logger.Debug("cannot reset a purge horizon that is in the future", "keyspace", t.Keyspace, "table", t.Name, "why", err)
			return
		}
	}
}

// leads reports whether this node is the first member that it believes up. Two leaders are harmless, because a raise
// is void unless the horizon is still the one that its proposer saw.
func (p *Purger) leads(st *metalog.State) bool {
	first := slices.IndexFunc(st.Members, func(m metalog.Member) bool { return m.ID == p.Self || p.Node.Alive(m.ID) })
	return first >= 0 && st.Members[first].ID == p.Self
}

// advance raises each span by the stage that the members who answer are ready for.
func (p *Purger) advance(ctx context.Context, st *metalog.State) (_ outcome, err error) {
	reports, unanswered := p.ask(ctx, st, question{})
	s := newSurvey(st, reports)
	if e := s.confirmations(); e != nil {
		return proposed, p.propose(ctx, e)
	}
	if p.Off {
		return idle, nil
	}
	if s.heldAll != "" {
		return idle, unanswered
	}
	raises := p.raises(s)
	if len(raises) == 0 {
		return idle, nil
	}
	var begun []metalog.Raise
	q := question{More: moreQuestion{Absent: s.absent}}
	for _, raise := range raises {
		if raise.From.InRound() {
			q.Raises = append(q.Raises, raise)
		} else {
			begun = append(begun, raise)
		}
	}
	for i := range reports {
		q.Lives = append(q.Lives, reports[i].Life)
	}
	for _, q.Witness = range []bool{false, true} {
		if q.Raises, err = p.ready(ctx, st, q); err != nil {
			return waiting, err
		}
	}
	entries := s.entries(append(q.Raises, begun...))
	if len(entries) == 0 {
		return waiting, nil
	}
	return proposed, p.propose(ctx, entries...)
}

// entries returns the metadata entries for raises that are ready. Turns come first, because raises would void them.
func (s *purgeSurvey) entries(raises []metalog.Raise) (all []*metalog.Entry) {
	for _, kind := range []metalog.EntryKind{metalog.EntryTurn, metalog.EntryRaiseSpans} {
		e := &metalog.Entry{Kind: kind, Ring: s.st.RingEpoch, Witnessed: s.st.Epoch, Absent: s.absent}
		other := func(raise metalog.Raise) bool { return raise.Turn != (kind == metalog.EntryTurn) }
		if e.Raises = oneEntry(slices.DeleteFunc(slices.Clone(raises), other)); len(e.Raises) > 0 {
			all = append(all, e)
		}
	}
	return all
}

func (p *Purger) propose(ctx context.Context, entries ...*metalog.Entry) (failed error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, e := range entries {
		_, _, err := p.Log.Propose(ctx, e)
		failed = cmp.Or(failed, err)
	}
	return failed
}

// oneEntry returns the raises of as many tables as surely fit into a metadata entry. The others follow in the next.
func oneEntry(raises []metalog.Raise) []metalog.Raise {
	const bytesPerRaise, bytesPerSpan = 110, 9
	size := 0
	for i, raise := range raises {
		if size > limits.Entry/2 && raise.Table != raises[i-1].Table {
			return raises[:i]
		}
		size += bytesPerRaise + bytesPerSpan*len(raise.Tokens)
	}
	return raises
}

// plan is purgeSurvey.plan at this node's time.
func (p *Purger) plan(s *purgeSurvey, t *schema.Table) row.Spans[step] {
	p.mu.Lock()
	var sinceClose int64
	if known, now := p.mu.tables[t.Storage], p.now(); known != nil {
		known.closedAt = min(known.closedAt, now) // the clock may have been set back
		sinceClose = now - known.closedAt
	}
	p.mu.Unlock()
	return s.plan(t, p.grace(t), sinceClose)
}

// raises returns the steps of all tables that wait for nothing.
func (p *Purger) raises(s *purgeSurvey) (all []metalog.Raise) {
	added := 0
	for _, t := range tablesOf(s.st) {
		steps := p.plan(s, t)
		if len(steps) > 1 {
			ofTable, ofAll := s.st.SpareSpans(t.Storage)
			var splits int
			steps, splits = widest(steps, min(ofTable, ofAll-added))
			steps, added = s.turnsInstead(t, steps), added+splits
		}
		seen := map[step]bool{}
		for _, next := range row.EachSpan(steps) {
			if next.waitsFor == "" && !seen[next] {
				seen[next] = true
				tokens := row.MapSpans(steps, func(other step) bool { return other == next })
				raise := metalog.Raise{Table: t.Storage, From: next.from, To: next.to, Tokens: tokens, Turn: next.turn}
				all = append(all, raise)
			}
		}
	}
	return all
}

// turnsInstead lets the steps that got no spans take a turn. They then rise together with their neighbours, which
// needs no span.
func (s *purgeSurvey) turnsInstead(t *schema.Table, steps row.Spans[step]) row.Spans[step] {
	return row.Combine(steps, s.st.Turns[t.Storage], func(next step, turns metalog.Turns) step {
		if next.waitsFor == waitSpans && next.from.InRound() && s.takeTurn(next.from, turns).advances {
			next.waitsFor, next.turn = "", true
		}
		return next
	})
}

// widest lets the narrowest steps wait, so that the others add at most spare spans. It returns how many they may add.
func widest(steps row.Spans[step], spare int) (_ row.Spans[step], added int) {
	var rising []int
	var shares []float64
	for r, next := range row.EachSpan(steps) {
		if next.waitsFor == "" && !next.turn {
			rising = append(rising, len(shares))
		}
		shares = append(shares, r.Share())
	}
	slices.SortStableFunc(rising, func(a, b int) int { return cmp.Compare(shares[b], shares[a]) })
	steps = slices.Clone(steps)
	for _, i := range rising {
		splits := 0
		for _, beside := range []int{i - 1, i + 1} {
			if beside >= 0 && beside < len(steps) && steps[beside].Value.from == steps[i].Value.from {
				splits++
			}
		}
		if splits > 0 && added+splits > spare {
			steps[i].Value.waitsFor = waitSpans
		} else {
			added += splits
		}
	}
	return steps, added
}

// ready gives those of a question's raises of which all members but the absent have done their part, in the lives that it names.
func (p *Purger) ready(ctx context.Context, st *metalog.State, q question) ([]metalog.Raise, error) {
	if len(q.Raises) == 0 {
		return nil, nil
	}
	reports, err := p.ask(ctx, st, q)
	return slices.DeleteFunc(q.Raises, func(raise metalog.Raise) bool {
		for i := range reports {
			if slices.Contains(q.More.Absent, st.Members[i].ID) {
				continue
			}
			if reports[i].Life != q.Lives[i] || !reports[i].byTable[raise.Table].Done {
				return true
			}
		}
		return false
	}), err
}
