package purge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Job is the name under which a node's own part of purging is listed and scheduled.
const Job = "tombstone_purge"

// workers is how many tables are worked on at a time, under one throttle: a small one doesn't wait for a large one.
var workers = sizes.Vary("purge.workers", 4, 1)

// goal has the raises of a table that wait for this node's part.
type goal struct {
	raises []metalog.Raise
	ring   uint64
	lives  []uint64
	absent []vnodes.HostID
	turns  row.Spans[metalog.Turns] // that were taken before
}

// sealed returns the horizons of the tokens that the goal agrees on, and the zero value at all others.
func (g *goal) sealed() (all row.Spans[row.Horizon]) {
	for _, raise := range g.raises {
		all = row.Combine(all, raise.Tokens, func(h row.Horizon, chosen bool) row.Horizon {
			if chosen && raise.Agrees() {
				return raise.From
			}
			return h
		})
	}
	return all
}

// sameTurn reports whether two goals have the same ring and the same turns behind them.
func (g *goal) sameTurn(other *goal) bool {
	return g.ring == other.ring && slices.Equal(g.turns, other.turns)
}

// comparison records that the present replicas of a range were made equal.
type comparison struct {
	goal    *goal
	sealed  row.Spans[row.Horizon] // of that goal
	lives   []uint64               // of those replicas
	partial bool                   // other replicas were absent
}

// serves reports whether a comparison makes a later one of its range unnecessary. It outlasts restarts and moves
// elsewhere, or a large cluster would never finish.
func (c comparison) serves(later comparison, r vnodes.Range) bool {
	if !slices.Equal(c.lives, later.lives) || (c.partial || later.partial) && !c.goal.sameTurn(later.goal) {
		return false
	}
	covered := func(was, is row.Horizon) bool { return was == is || !is.InRound() }
	return row.AllHave(row.Combine(c.sealed, later.sealed, covered), r, true)
}

// includes reports whether all that a raise would change is part of the goal.
func (g *goal) includes(raise metalog.Raise) bool {
	return slices.ContainsFunc(g.raises, func(own metalog.Raise) bool {
		return own.From == raise.From && own.To == raise.To && slices.Equal(row.Union(own.Tokens, raise.Tokens), own.Tokens)
	})
}

// current reports whether the goal's raises are still valid in a state.
func (g *goal) current(st *metalog.State) bool {
	for _, raise := range g.raises {
		horizons := st.Horizons.Spans(raise.Table)
		for r, chosen := range row.EachSpan(raise.Tokens) {
			if chosen && !row.AllHave(horizons, r, raise.From) {
				return false
			}
		}
	}
	return g.ring == st.RingEpoch && len(g.lives) == len(st.Members)
}

// table is what this process knows of one. Purger.mu guards it.
type table struct {
	census           storeapi.Census
	counted, countAt int64  // when it was, by the node's clock, and is next, by the steady one; µs
	swept            uint64 // the Horizon.Epoch of the last sweep
	changed          uint64 // the newest Horizon.Changed seen
	closedAt         int64  // when a round was last seen to begin, by the steady clock

	goal     *goal // nil: none
	done     bool
	compared map[vnodes.Range]comparison // belongs to the worker
	problem  string
	busy     bool
	// begun and ended are of the last attempt at a goal. ended is zero during the attempt.
	begun, ended time.Time

	hurried int  // calls of SweepNow that wait or run
	behind  bool // watchExpiry has asked for a sweep, which has not ended
}

func (t *table) aim(g goal) {
	exceeds := func(a, b *goal) bool {
		return slices.ContainsFunc(a.raises, func(raise metalog.Raise) bool { return !b.includes(raise) })
	}
	same := t.goal != nil && t.goal.sameTurn(&g) && !exceeds(&g, t.goal) && !exceeds(t.goal, &g)
	if same && slices.Equal(t.goal.lives, g.lives) {
		return
	}
	t.goal, t.done = &g, false
}

// Working returns the age of this node's oldest attempt at a stage of a round, or 0. A ring change would void it. An
// attempt counts for two intervals after its end, in which the leader collects the result or asks again.
func (p *Purger) Working() (age time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.mu.tables {
		if !t.begun.IsZero() && (t.ended.IsZero() || time.Since(t.ended) < 2*p.Interval) {
			age = max(age, time.Since(t.begun))
		}
	}
	return age
}

// Wake has the tables looked at now.
func (p *Purger) Wake() {
	background.Signal(p.wake)
}

// work does what each table asks of this node, until ctx ends.
func (p *Purger) work(ctx context.Context) {
	free := make(chan struct{}, workers)
	step := func(ctx context.Context, run *background.Run) error {
		run.Skip() // the work on each table is a run
		st := p.Log.State()
		p.watch(st)
		_ = p.store() // tried again at the next look
		for _, s := range tablesOf(st) {
			t, job := p.jobOf(st, s)
			if job == nil {
				continue
			}
			free <- struct{}{}
			run.Go(func() error {
				err := job(ctx)
				<-free
				p.mu.Lock()
				defer p.mu.Unlock()
				if t.busy, t.problem = false, ""; err != nil {
					t.problem = err.Error()
					return fmt.Errorf("%s: %w", s.FullName(), err)
				}
				return nil
			})
		}
		return nil
	}
	background.Loop(ctx, background.Job{Name: Job, AtStart: true, Pause: p.Interval, Wake: p.wake, Step: step})
}

// jobOf gives what is to be done for a table now, and makes it busy; nil: nothing.
func (p *Purger) jobOf(st *metalog.State, s *schema.Table) (t *table, job func(context.Context) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t = p.mu.tables[s.Storage]; t == nil || t.busy || t.hurried > 0 {
		return nil, nil
	}
	h, g := st.Horizons.Of(s.Storage), t.goal
	sweepDue := !p.Off && (t.swept < h.Epoch || p.countDue(t))
	switch {
	case g != nil && !t.done && g.current(st):
		t.begun, t.ended = time.Now(), time.Time{}
		job = func(ctx context.Context) error {
			err := p.reach(ctx, st, s, g, t)
			if err != nil && sweepDue { // the goal may fail for as long as another node is down or full
				err = cmp.Or(p.sweep(ctx, st, s, t), err)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			t.done, t.ended = err == nil && t.goal == g, time.Now()
			return err
		}
	case sweepDue:
		job = func(ctx context.Context) error { return p.sweep(ctx, st, s, t) }
	}
	t.busy = job != nil
	return t, job
}

// countDue reports whether a table is to be counted again. REQUIRES: mu.
func (p *Purger) countDue(t *table) bool {
	return t.behind || p.now() >= t.countAt || p.Now() < t.counted-trustedJump.Microseconds()
}

// reach does this node's part of a goal.
func (p *Purger) reach(ctx context.Context, st *metalog.State, s *schema.Table, g *goal, t *table) error {
	var sealed row.Spans[bool]
	for _, raise := range g.raises {
		if raise.Agrees() {
			sealed = row.Union(sealed, raise.Tokens)
		} else if err := p.Node.Delivered(ctx, s, raise, p.hintTargets(st, s, raise.Tokens, g.absent)); err != nil {
			return err
		}
	}
	if sealed == nil {
		return nil
	}
	if err := p.Node.Hinted(s, p.hintTargets(st, s, sealed, g.absent)); err != nil {
		return err // the seal may have left this node out, and a hint may be unannounced
	}
	if tidy, err := p.Node.Tidy(ctx, st, s, sealed); !tidy {
		return cmp.Or(err, errors.New("the node has not yet cleaned up ranges that it no longer owns"))
	}
	return p.compare(ctx, st, s, g, t)
}

// compare repairs those ranges of a goal's agreements of which this node is the first present replica.
func (p *Purger) compare(ctx context.Context, st *metalog.State, s *schema.Table, g *goal, t *table) error {
	lifeOf := make(map[vnodes.HostID]uint64, len(g.lives))
	for i, life := range g.lives {
		lifeOf[st.Members[i].ID] = life
	}
	var spans []vnodes.Range
	sealed, wanted := g.sealed(), map[vnodes.Range]comparison{}
	isAbsent := func(n *vnodes.Node) bool { return slices.Contains(g.absent, n.ID) }
	for _, r := range st.Ring.Place(st.Catalog.ReplicationOf(s, st.Ring)).Ranges() {
		if !r.Replicas.Contains(p.Self) {
			continue
		}
		owners := slices.DeleteFunc(slices.Clone(r.Replicas.Old), isAbsent)
		if len(owners) < 2 || owners[0].ID != p.Self || row.AllHave(sealed, r.Range, row.Horizon{}) {
			continue
		}
		c := comparison{goal: g, sealed: sealed, partial: len(owners) < len(r.Replicas.Old)}
		for _, n := range owners {
			c.lives = append(c.lives, lifeOf[n.ID])
		}
		if wanted[r.Range] = c; !t.compared[r.Range].serves(c, r.Range) {
			spans = append(spans, r.Range)
		}
	}
	agreed, err := p.Node.Agree(ctx, s.Storage, spans, g.absent...)
	for _, span := range spans {
		if !slices.Contains(agreed, span) {
			delete(wanted, span)
		}
	}
	t.compared = wanted
	return err
}

// hintTargets returns a test of whether a stage at some tokens of a table waits for the hints for a node. Once the hints
// of earlier rings are gone, only those for the tokens' replicas count. The leader has waited for the hints for absent
// members as it does for the hints on them.
func (p *Purger) hintTargets(
	st *metalog.State, s *schema.Table, tokens row.Spans[bool], absent []vnodes.HostID,
) func(vnodes.HostID) bool {
	_, cleared := st.Clearances[p.Self]
	onlyReplicas := cleared && p.olderHintsGone(st.RingEpoch)
	place := st.Ring.Place(st.Catalog.ReplicationOf(s, st.Ring))
	return func(id vnodes.HostID) bool {
		if m, ok := st.Member(id); cleared && ok && m.State != vnodes.StateRemoving && slices.Contains(absent, id) {
			return false
		}
		return !onlyReplicas || slices.ContainsFunc(place.Ranges(), func(r vnodes.RangeReplicas) bool {
			return r.Replicas.Contains(id) && !row.AllHave(tokens, r.Range, false)
		})
	}
}

// sweep removes what is purged, and counts what is left. The store reads only where its statistics show work.
func (p *Purger) sweep(ctx context.Context, st *metalog.State, s *schema.Table, t *table) error {
	if err := p.Node.Drain(ctx, rpc.Peer{}, st.Epoch); err != nil {
		return err
	}
	p.mu.Lock()
	begun, steady, purge := p.Now(), p.now(), Of(st, s)
	limit := row.NoDeletion
	if a := p.mu.ledger[s.Storage]; a != nil { // else the table was dropped
		limit = a.highestLimit(steady, p.grace(s))
	}
	p.mu.Unlock()
	purge.FreeUpTo = p.freeUpTo(st, s, steady)
	census, err := p.Node.Sweep(ctx, s.Storage, purge, limit)
	p.freed(float64(census.Freed))
	if errors.Is(err, storeapi.ErrReopened) {
		return nil // the next look counts it under the new horizon
	}
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t.census, t.counted, t.swept = census, begun, st.Horizons.Of(s.Storage).Epoch
	t.countAt, t.behind = steady+p.Interval.Microseconds()/2, false
	return nil
}
