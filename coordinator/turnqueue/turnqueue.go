// Package turnqueue lets requests take turns by name, so that rounds on one partition do not preempt each other.
// Start reading at Queues.
package turnqueue

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Queues has a queue for each name, and admits its requests one at a time, the oldest first. The zero value is ready.
type Queues struct {
	mu      sync.Mutex
	waiting map[string][]waiter // by name; there while one is in
}

type waiter struct {
	turn  chan struct{}
	since time.Time
}

// Enter waits for the turn of a request that began some time ago; leave ends it. A transaction that holds a turn at
// another partition is older than most, so it doesn't keep that one waiting for long.
func (l *Queues) Enter(ctx context.Context, name string, age time.Duration) (leave func(), waited bool, err error) {
	leave = sync.OnceFunc(func() { l.next(name) })
	l.mu.Lock()
	list, busy := l.waiting[name]
	if !busy {
		if l.waiting == nil {
			l.waiting = map[string][]waiter{}
		}
		l.waiting[name] = nil
		l.mu.Unlock()
		return leave, false, nil
	}
	turn := make(chan struct{}, 1)
	since, at := time.Now().Add(-age), len(list)
	for at > 0 && list[at-1].since.After(since) {
		at--
	}
	l.waiting[name] = slices.Insert(list, at, waiter{turn, since})
	l.mu.Unlock()
	select {
	case <-turn:
		if ctx.Err() != nil { // both at once end alike, whichever is picked
			leave()
			return nil, true, ctx.Err()
		}
		return leave, true, nil
	case <-ctx.Done():
		l.giveUp(name, turn)
		return nil, true, ctx.Err()
	}
}

// Waiting reports whether a request waits for its turn.
func (l *Queues) Waiting(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting[name]) > 0
}

func (l *Queues) next(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.waiting[name]
	if len(list) == 0 {
		delete(l.waiting, name)
		return
	}
	l.waiting[name] = list[1:]
	list[0].turn <- struct{}{}
}

// giveUp takes a turn out of its queue; one that came meanwhile is the next one's.
func (l *Queues) giveUp(name string, turn chan struct{}) {
	l.mu.Lock()
	list := l.waiting[name]
	for i := range list {
		if list[i].turn == turn {
			l.waiting[name] = append(list[:i:i], list[i+1:]...)
			l.mu.Unlock()
			return
		}
	}
	l.mu.Unlock()
	l.next(name)
}
