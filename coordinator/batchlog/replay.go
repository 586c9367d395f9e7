package batchlog

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

const (
	// lookEvery is how often Run looks for what is due: about a second, but never at one instant with what looks each second (hints), for a simulation can't
	// repeat in which order the two go.
	lookEvery = 997 * time.Millisecond
	// maxTrying bounds the entries that are being written again: fewer than the writes that a replica lets wait for which no client waits, or this node's own
	// replica would shed some of what is begun at once, and they would be written to the others in vain.
	maxTrying = 8
	// warnEvery tries in vain the log tells of an entry.
	warnEvery = 15
)

// errVanished says that an entry is not in the store: not yet, or not any more. Once it was there, its batch had ended before: of a message that came twice
// the second was taken for a new entry, whose key went with the deletion of the first.
var errVanished = errors.New("the batch log entry is missing from storage")

// Run has entries written again whose coordinators did not end them in time, until ctx ends. It waits for what it began.
func (l *Log) Run(ctx context.Context) {
	var rate, budget int64 // bytes a second, and what is left of this second's
	step := func(ctx context.Context, run *background.Run) error {
		run.Skip() // each try is a run
		now, changed := l.Pacer.BatchLog.Rate()
		run.WakeOn(changed)
		if now = cmp.Or(now, 1<<20); now != rate {
			rate, budget = now, now
		}
		if run.Ticked {
			budget = min(budget, 0) + rate
			if l.deleteEnded(); l.isEmpty() {
				run.Drained()
			}
		}
		for budget > 0 {
			e := l.takeDue()
			if e == nil {
				break
			}
			budget -= e.size
			task := sched.Begin(ctx)
			l.try(e, run.Begin())
			task.End()
		}
		return nil
	}
	background.Loop(ctx, background.Job{Name: "batchlog_replay", AtStart: true, Tick: lookEvery, Wake: l.wake, Step: step})
}

func (l *Log) isEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.entries) == 0
}

// takeDue gives the next entry to be written again; nil: none is due, or enough are under way.
func (l *Log) takeDue() *entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.mu.due) > 0 && l.mu.trying < maxTrying {
		e := l.mu.due[0]
		if !e.ended && time.Now().Before(e.due) {
			return nil
		}
		if l.mu.due = l.mu.due[1:]; !e.ended {
			l.mu.trying++
			return e
		}
	}
	return nil
}

// try writes an entry again, and then calls end.
func (l *Log) try(e *entry, end func(error)) {
	body, err := l.Store.GetSystem(keyOf(e.id))
	if err == nil && body == nil {
		err = errVanished
	}
	if err != nil {
		end(l.tried(e, err))
		return
	}
	l.Deliver(body, func(err error) { end(l.tried(e, err)) })
}

// tried takes a try's outcome, and returns the error if the entry has to be tried again.
func (l *Log) tried(e *entry, err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.trying--
	background.Signal(l.wake)
	if e.ended {
		return nil
	}
	switch {
	case err == nil:
		l.stats.replayed.Inc()
		l.endLocked(e)
		return nil
	case e.stored && errors.Is(err, errVanished):
		l.endLocked(e)
		return nil
	}
	l.stats.failed.Inc()
	if e.tries++; e.tries%warnEvery == 0 {
		l.Logger.Warn("cannot replay a logged batch yet; will retry", "batch", keyOf(e.id), "tries", e.tries, "why", err)
	}
	e.due = time.Now().Add(l.After)
	l.mu.due = append(l.mu.due, e)
	return err
}
