package purge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// Job is the name under which a node's own part of purging is listed and scheduled.
const Job = "tombstone_purge"

// workers is how many tables are worked on at a time, under one throttle: a small one doesn't wait for a large one.
const workers = 4

// goal has the raises of a table that wait for this node's part.
type goal struct {
	raises []metalog.Raise
	ring   uint64
	lives  []uint64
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
		for r, chosen := range raise.Tokens.All() {
			if chosen && !horizons.Is(r, raise.From) {
				return false
			}
		}
	}
	return g.ring == st.RingEpoch && len(g.lives) == len(st.Members)
}

// table is what this process knows of one. Purger.mu guards it.
type table struct {
	census           storage.Census
	counted, countAt int64  // when it was, by the node's clock, and is next, by the steady one; µs
	swept            uint64 // the Horizon.Epoch of the last sweep
	changed          uint64 // the newest Horizon.Changed seen
	closedAt         int64  // when a round was last seen to begin, by the steady clock

	goal     *goal // nil: none
	done     bool
	compared map[vnodes.Range][]uint64 // for the goal's raises and ring: the owners' lives in which a range agreed. The worker's
	problem  string
	busy     bool

	hurried int  // calls of SweepNow that wait or run
	behind  bool // watchExpiry has asked for a sweep, which has not ended
}

func (t *table) aim(g goal) {
	exceeds := func(a, b *goal) bool {
		return slices.ContainsFunc(a.raises, func(raise metalog.Raise) bool { return !b.includes(raise) })
	}
	if t.goal == nil || t.goal.ring != g.ring || exceeds(&g, t.goal) {
		t.compared = map[vnodes.Range][]uint64{}
	} else if !exceeds(t.goal, &g) && slices.Equal(t.goal.lives, g.lives) {
		return
	}
	t.goal, t.done = &g, false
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
					return fmt.Errorf("%s.%s: %w", s.Keyspace, s.Name, err)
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
	h, g, compared := st.Horizons.Of(s.Storage), t.goal, t.compared
	sweepDue := !p.Off && (t.swept < h.Epoch || p.countDue(t))
	switch {
	case g != nil && !t.done && g.current(st):
		job = func(ctx context.Context) error {
			err := p.reach(ctx, st, s, g, compared)
			if err != nil && sweepDue { // the goal may fail for as long as another node is down or full
				err = cmp.Or(p.sweep(ctx, st, s, t), err)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			t.done = err == nil && t.goal == g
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

// reach does this node's part of a goal. Of an agreement that is to compare the ranges of which it is the first owner.
func (p *Purger) reach(ctx context.Context, st *metalog.State, s *schema.Table, g *goal, compared map[vnodes.Range][]uint64) error {
	var sealed row.Spans[bool]
	for _, raise := range g.raises {
		if raise.Agrees() {
			sealed = row.Union(sealed, raise.Tokens)
		} else if err := p.Node.Delivered(ctx, s, raise, p.hintTargets(st, s, raise.Tokens)); err != nil {
			return err
		}
	}
	if sealed == nil {
		return nil
	}
	if err := p.Node.Hinted(s, p.hintTargets(st, s, sealed)); err != nil && bySpans(st) {
		return err // the seal may have left this node out, and a hint may be unannounced
	}
	if tidy, err := p.Node.Tidy(ctx, st, s, sealed); !tidy {
		return cmp.Or(err, errors.New("the node has not yet cleaned up ranges that it no longer owns"))
	}
	lifeOf := make(map[vnodes.HostID]uint64, len(g.lives))
	for i, life := range g.lives {
		lifeOf[st.Members[i].ID] = life
	}
	var spans []vnodes.Range
	livesOf := map[vnodes.Range][]uint64{}
	for _, r := range st.Ring.Place(st.Catalog.ReplicationOf(s, st.Ring)).Ranges() {
		owners := r.Replicas.Old
		if len(owners) < 2 || owners[0].ID != p.Self || sealed.Is(r.Range, false) {
			continue
		}
		lives := make([]uint64, len(owners))
		for i, n := range owners {
			lives[i] = lifeOf[n.ID]
		}
		if !slices.Equal(compared[r.Range], lives) {
			spans, livesOf[r.Range] = append(spans, r.Range), lives
		}
	}
	agreed, err := p.Node.Agree(ctx, s.Storage, spans)
	for _, span := range agreed {
		compared[span] = livesOf[span]
	}
	return err
}

// hintTargets returns a test of whether the hints for a node may write to some tokens of a table. With a clearance,
// only those for the tokens' replicas may.
func (p *Purger) hintTargets(st *metalog.State, s *schema.Table, tokens row.Spans[bool]) func(vnodes.HostID) bool {
	p.mu.Lock()
	cleared := p.mu.clearance.Ring == st.RingEpoch
	p.mu.Unlock()
	ranges := st.Ring.Place(st.Catalog.ReplicationOf(s, st.Ring)).Ranges()
	return func(id vnodes.HostID) bool {
		return !cleared || slices.ContainsFunc(ranges, func(r vnodes.RangeReplicas) bool {
			return r.Replicas.Contains(id) && !tokens.Is(r.Range, false)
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
	if errors.Is(err, storage.ErrReopened) {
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
