package antientropy

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Agree compares ranges of a table that this node owns with others. Each comparison begins after the call and reads the
// whole range. It returns the ranges in which all that any owner held then is on all, and why there are others.
// Owners that are listed as absent don't count.
//
// It skips a range that another session, such as the schedule's, has read and made equal since the call.
func (r *Repairer) Agree(
	ctx context.Context, table row.StorageID, spans []vnodes.Range, absent ...vnodes.HostID,
) (agreed []vnodes.Range, err error) {
	r.refresh()
	tasks := make([]*task, len(spans))
	r.mu.Lock()
	r.mu.agreeCalls++
	call := r.mu.agreeCalls
	for i, span := range spans {
		if tasks[i] = r.mu.tasks[taskKey{table, span.Lower()}]; tasks[i] == nil || tasks[i].rng != span {
			err = errMoved
		}
	}
	r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	ended := func(t *task, failure error) {
		mu.Lock()
		defer mu.Unlock()
		failure = excuse(failure, absent)
		if err = cmp.Or(err, failure); failure == nil {
			agreed = append(agreed, t.rng)
		}
	}
	rest := r.surveyAll(ctx, tasks, ended)
	if err != nil {
		return agreed, err
	}
	err = stream.Each(ctx, r.Parallel, len(rest), func(ctx context.Context, i int) error {
		failure := r.agreeOn(ctx, rest[i], call)
		ended(rest[i], failure)
		return excuse(failure, absent)
	})
	return agreed, err
}

// missedError says that a session has made all owners equal but some.
type missedError struct {
	owners []vnodes.HostID
	text   string
}

func (e *missedError) Error() string { return e.text }

// excuse returns nil for the error of a session that has missed only absent owners.
func excuse(err error, absent []vnodes.HostID) error {
	present := func(id vnodes.HostID) bool { return !slices.Contains(absent, id) }
	if missed, ok := errors.AsType[*missedError](err); ok && !slices.ContainsFunc(missed.owners, present) {
		return nil
	}
	return err
}

// agreeOn is a call of Agree for one range, by a session.
func (r *Repairer) agreeOn(ctx context.Context, t *task, call uint64) error {
	if err := r.await(ctx, t); err != nil {
		return err
	}
	r.mu.Lock()
	served := t.servedCall >= call && r.mu.tasks[t.key] == t
	if served {
		r.release([]*task{t})
	}
	r.mu.Unlock()
	if served {
		return nil
	}
	var trusted stream.Stamps
	_, err := r.drive(ctx, t, nil, trusted)
	return err
}

// await makes a task busy, once it isn't.
func (r *Repairer) await(ctx context.Context, t *task) error {
	for !r.claim(t) {
		if err := clock.Sleep(ctx, busyWait); err != nil {
			return err
		}
	}
	return nil
}

// Pace has other reading in the background share the throttle of comparisons: it waits until so many bytes are due.
func (r *Repairer) Pace(ctx context.Context, bytes int) error {
	return r.pace.Take(ctx, bytes)
}
