// Package turnqueue lets requests take turns by name, so that rounds on one partition do not preempt each other.
// Start reading at Lanes. Queues builds a blocking lock on it.
package turnqueue

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Queues has a queue for each name, and admits its requests one at a time, the oldest first. The zero value is ready.
type Queues struct{ lanes Lanes[waiter] }

type waiter struct {
	turn  chan struct{}
	since time.Time
}

// Enter waits for the turn of a request that began some time ago; leave ends it. A transaction that holds a turn at
// another partition is older than most, so it doesn't keep that one waiting for long.
func (l *Queues) Enter(ctx context.Context, name string, age time.Duration) (leave func(), waited bool, err error) {
	leave = sync.OnceFunc(func() { l.next(name) })
	var turn chan struct{}
	wait := func(list []waiter) []waiter {
		turn = make(chan struct{}, 1)
		since, at := time.Now().Add(-age), len(list)
		for at > 0 && list[at-1].since.After(since) {
			at--
		}
		return slices.Insert(list, at, waiter{turn, since})
	}
	if Enter(&l.lanes, name, wait) {
		return leave, false, nil
	}
	select {
	case <-turn:
		if ctx.Err() != nil { // both at once end alike, whichever is picked
			leave()
			return nil, true, ctx.Err()
		}
		return leave, true, nil
	case <-ctx.Done():
		if !Remove(&l.lanes, name, func(w waiter) bool { return w.turn == turn }) {
			leave() // the turn has come meanwhile
		}
		return nil, true, ctx.Err()
	}
}

// Waiting reports whether a request waits for its turn.
func (l *Queues) Waiting(name string) bool {
	waiting, _ := State(&l.lanes, name)
	return waiting > 0
}

func (l *Queues) next(name string) {
	if w, ok := Pass(&l.lanes, name); ok {
		w.turn <- struct{}{}
	}
}
