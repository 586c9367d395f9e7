package purge

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// soonShare of the interval is how soon members are asked again while a round goes on; twice as late each time that nothing has come of it.
const soonShare = 32

// drive leads the rounds while this node is the first member. Nobody has to stand in for it: a round needs all.
func (p *Purger) drive(ctx context.Context) {
	wait := p.Interval
	step := func(ctx context.Context, run *background.Run) (err error) {
		wait = min(2*wait, p.Interval)
		if st := p.Log.State(); st.Members[0].ID == p.Self {
			p.reopenFuture(ctx, st)
		}
		if st := p.Log.State(); st.Members[0].ID == p.Self && !st.Moving() && !p.Off {
			var raised bool
			if raised, err = p.advance(ctx, st); err != nil {
				p.Logger.Debug("tombstone purging is delayed", "why", err)
			} else if raised {
				wait = p.Interval / soonShare
			}
		}
		run.After(wait)
		return err
	}
	background.Loop(ctx, background.Job{Name: "tombstone_purge_rounds", Pause: wait, Step: step})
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

// advance raises each horizon by the stage that all members are ready for.
func (p *Purger) advance(ctx context.Context, st *metalog.State) (raised bool, err error) {
	reports, err := p.ask(ctx, st, question{})
	if err != nil {
		return false, err
	}
	var begun []metalog.Raise
	var q question
	for _, t := range tablesOf(st) {
		if h := st.Horizons.Of(t.Storage); h.Agreed < h.Closed {
			q.Raises = append(q.Raises, metalog.Raise{Table: t.Storage, From: h, To: h.Closed})
		} else if to, why := p.next(t, h, reports); why == "" {
			begun = append(begun, metalog.Raise{Table: t.Storage, From: h, To: to})
		}
	}
	for i := range reports {
		q.Lives = append(q.Lives, reports[i].Life)
	}
	for _, q.Witness = range []bool{false, true} {
		if q.Raises, err = p.ready(ctx, st, q); err != nil {
			return false, err
		}
	}
	if len(begun)+len(q.Raises) == 0 {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, _, err = p.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryHorizons, Ring: st.RingEpoch, Raises: append(begun, q.Raises...)})
	return err == nil, err
}

// ready gives those of a question's raises of which all members have done their part, in the lives that it names.
func (p *Purger) ready(ctx context.Context, st *metalog.State, q question) ([]metalog.Raise, error) {
	if len(q.Raises) == 0 {
		return nil, nil
	}
	reports, err := p.ask(ctx, st, q)
	return slices.DeleteFunc(q.Raises, func(raise metalog.Raise) bool {
		for i := range reports {
			if reports[i].Life != q.Lives[i] || !reports[i].byTable[raise.Table].Done {
				return true
			}
		}
		return false
	}), err
}

// next says to which timestamp a round would take a table's horizon, or what it waits for.
func (p *Purger) next(t *schema.Table, h row.Horizon, reports []report) (to int64, why string) {
	if t.Options.Restoring() { // one replica's tombstone has to be there when another's older row comes
		return 0, "the end of a restore"
	}
	to, due, step := row.Never, row.Never, p.grace(t)/marksPerGrace
	newest, newestDue, watched, marked := row.NoDeletion, row.NoDeletion, false, false
	for i := range reports {
		r, ok := reports[i].byTable[t.Storage]
		if !ok || r.Swept < h.Epoch {
			return 0, "the tombstone sweep"
		}
		to, due, step = min(to, r.Limit), min(due, r.Census.Due), max(step, rest(&r.Census))
		newest, newestDue = max(newest, r.Census.Newest), max(newestDue, r.Census.NewestDue)
		watched, marked = watched || r.Watched, marked || r.Marked
	}
	switch {
	case due > to && marked:
		return 0, "clients that write with old timestamps"
	case due > to || !watched:
		return 0, "gc_grace_seconds"
	case to <= h.Agreed+step:
		return 0, "the next round"
	}
	if newest > to {
		newest = newestDue
	}
	// To close more of the past would purge nothing more. An expiry that was still ahead at the last count is in due alone.
	if to = min(to, max(newest, due)); to <= h.Agreed {
		return 0, "the next round"
	}
	return to, ""
}
