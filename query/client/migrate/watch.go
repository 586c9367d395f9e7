package migrate

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
)

// patience is for how many write delays a suspect is read again, after it was found or last corrected. Time spent on
// the reads themselves does not count, so a busy machine does not make rows undecided.
const patience = 12

// verdict is the result for a row.
type verdict int

const (
	isEqual verdict = iota
	isDifferent
	isUndecided
)

// watcher reads one suspect again and again, and corrects it if the comparison may.
type watcher struct {
	*suspect
	c    *comparison
	t    *source
	key  *cells.Row
	last sample

	reads     int           // since the row was found or last corrected
	waited    time.Duration // between those reads
	permitted bool          // the guard has allowed the next correction
	written   bool
	hopeless  bool // a correction was refused, or has no timestamp that is safe
}

func (w *watcher) run(ctx context.Context) (verdict, error) {
	for {
		fixes, err := w.step(ctx)
		switch {
		case err != nil || w.equal():
			return isEqual, err
		case len(fixes) > 0 && w.c.corrects && !w.permitted:
			// The guard may take long, so the correction is made from the next sample.
			if err := w.c.guard.permit(ctx, w.t, &w.last, fixes); err != nil {
				return isDifferent, err
			}
			w.permitted = true
			continue
		case w.reads == 0:
			continue
		}
		exhausted := w.reads > leastEvidence && w.waited >= patience*w.delay
		switch {
		case w.hopeless, w.differs() && (!w.c.corrects || exhausted):
			return isDifferent, nil
		case exhausted:
			return isUndecided, nil
		}
		wait := w.pause()
		if !w.busy && (w.reads > 1 || len(w.tracks) == 0) {
			wait = w.delay
		}
		w.waited += wait
		if clock.Sleep(ctx, wait) != nil {
			return isUndecided, context.Cause(ctx)
		}
	}
}

// step takes a sample, and corrects the row at once if that is permitted. It returns the fixes that still have to wait.
func (w *watcher) step(ctx context.Context) ([]cells.Fix, error) {
	if err := w.c.requests.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer w.c.requests.Release(1)
	if w.permitted {
		if err := w.c.m.state().stopIfFinished(ctx, w.t); err != nil {
			return nil, err
		}
	}
	if err := w.read(ctx); err != nil {
		return nil, err
	}
	fixes := w.observe(&w.last)
	if len(fixes) == 0 || !w.permitted {
		return fixes, nil
	}
	if w.permitted = w.c.guard.explains(w.t, targetAhead(w.t, w.last.pair, fixes)); !w.permitted {
		return fixes, nil
	}
	return nil, w.correct(ctx, fixes)
}

// read alternates between the clusters that it reads first, because either may be the one that gets writes later.
func (w *watcher) read(ctx context.Context) error {
	s := sample{began: time.Now()}
	var first, second error
	if w.reads++; w.reads%2 == 1 {
		s.want, first = w.t.want.Again(ctx, w.key)
		s.have, second = w.t.have.Again(ctx, w.key)
	} else {
		s.have, first = w.t.have.Again(ctx, w.key)
		s.want, second = w.t.want.Again(ctx, w.key)
	}
	s.ended, s.tolerance = time.Now(), w.c.tolerance(w.t, s.began)
	if w.t.Counter && w.last.want != nil && s.want != nil && !w.t.writer.Same(w.last.want, s.want) {
		w.c.guard.sawWrite(w.t, w.last.began.UnixMicro())
	}
	w.last = s
	w.c.guard.saw(w.t, s.want)
	return cmp.Or(first, second, w.c.checkExpiry(ctx, w.t, s.pair))
}

func (w *watcher) correct(ctx context.Context, fixes []cells.Fix) error {
	m, s := w.c.m, &w.last
	write := rowWrite{row: w.key, change: w.t.writer.Correct(s.want, s.have, fixes, s.tolerance.Settled)}
	if len(write.change.Statements) == 0 {
		if w.hopeless = !w.busy && w.reads > leastEvidence+1; w.hopeless {
			m.note("%s: some rows were not corrected, because the correction's timestamp would hide later writes. Their "+
				"timestamps are in the future, or are not microseconds. Write these rows again through the application", w.t)
		}
		return nil
	}
	err := w.t.writer.Apply(ctx, m.to, &write.change)
	if !errors.Is(err, session.ErrUnknown) {
		if err := m.reject(w.t, &write, err); err != nil || write.rejected {
			w.hopeless = true
			return err
		}
	}
	w.corrected(fixes, s, time.Now(), err == nil)
	w.written, w.permitted, w.reads, w.waited = true, false, 0, 0
	return nil
}

// difference describes the units that are not equal.
func (w *watcher) difference() Difference {
	shown := w.last.pair
	if w.tracks[cells.Existence] == nil {
		open := func(u cells.Unit) bool { return w.tracks[u] != nil }
		shown = pair{shown.want.Only(open), shown.have.Only(open)}
	}
	return Difference{w.t.String(), w.t.RowName(w.key), w.t.writer.Differences(shown.want, shown.have)}
}
