package txn

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// maxGathering bounds how long a snapshot waits for the previous one, which may be crossing to another datacenter.
const maxGathering = 10 * time.Millisecond

// sharing lets the requests that arrive while a snapshot is being taken share the next one.
//
// Invariant: a request joins only a snapshot that has not begun. So it gets all that was acknowledged before it.
type sharing struct {
	mu     sync.Mutex
	newest map[string]*sharedSnapshot // by subject, until it is taken
}

// sharedSnapshot is taken by the first of its requests. sharing.mu guards its fields.
type sharedSnapshot struct {
	begun  bool
	guests int           // the other requests that wait for it
	done   chan struct{} // closed when it is taken, or has failed
	taken  *Snapshot     // retained once for each guest
}

// subject is equal for the requests that one snapshot can serve.
func (r *SnapshotRequest) subject() string {
	return fmt.Sprint(r.All, r.Incomplete, storagesOf(r.Tables))
}

// take returns the result of own, or that of another request's own which began after the call.
func (g *sharing) take(ctx context.Context, subject string, own func() (*Snapshot, error)) (*Snapshot, error) {
	for ctx.Err() == nil {
		g.mu.Lock()
		last := g.newest[subject]
		if last == nil || last.begun {
			next := &sharedSnapshot{done: make(chan struct{})}
			if g.newest == nil {
				g.newest = map[string]*sharedSnapshot{}
			}
			g.newest[subject] = next
			g.mu.Unlock()
			return g.lead(subject, last, next, own)
		}
		last.guests++
		g.mu.Unlock()
		if s := g.await(ctx, last); s != nil {
			return s, nil
		}
	}
	return nil, context.Cause(ctx)
}

// lead takes the next snapshot, after the last if that is not nil.
func (g *sharing) lead(subject string, last, next *sharedSnapshot, own func() (*Snapshot, error)) (s *Snapshot, err error) {
	if last != nil {
		select {
		case <-last.done:
		case <-time.After(maxGathering):
		}
	}
	g.mu.Lock()
	next.begun = true
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.newest[subject] == next {
			delete(g.newest, subject)
		}
		next.taken = s
		for i := 0; s != nil && i < next.guests; i++ {
			s.Retain()
		}
		close(next.done)
	}()
	return own()
}

// await returns a guest's use of a snapshot. It returns nil if ctx ends first, or if the leading request has failed.
func (g *sharing) await(ctx context.Context, shared *sharedSnapshot) *Snapshot {
	select {
	case <-shared.done:
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	shared.guests--
	return shared.taken
}
