package stream

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/window"
)

const (
	// leastCalls and mostCalls bound the calls of one transfer that are in flight to a peer. A call carries an SSTable
	// or about replyBytes. mostCalls also bounds the ranges that the transfer works on at once.
	leastCalls = 4
	mostCalls  = 16
	// stagger is how far apart ranges begin. What begins at one instant times out at one instant, in an order that no
	// seed of a simulation repeats.
	stagger = time.Millisecond + 1
)

// Windows has the window of each peer of one transfer, such as a repair or the streaming of a move. A range has one call
// in flight to a peer, so the transfer works on as many ranges at once as the largest window of a distant peer allows.
// It travels in a context, and is safe for concurrent use.
type Windows struct {
	mu      sync.Mutex
	peers   map[vnodes.HostID]*peerWindow
	changed chan struct{} // closed and replaced when a call or a range ends
	running int           // ranges
	least   int           // the smallest window
}

type peerWindow struct {
	window.Window
	inFlight int
}

type windowsKey struct{}

// NewWindows begins a transfer.
func NewWindows() *Windows {
	return &Windows{peers: map[vnodes.HostID]*peerWindow{}, changed: make(chan struct{}), least: leastCalls}
}

// Context returns a context whose calls belong to the transfer.
func (w *Windows) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, windowsKey{}, w)
}

// await waits until ready, which runs under the lock, returns true.
func (w *Windows) await(ctx context.Context, ready func() bool) error {
	for ctx.Err() == nil {
		w.mu.Lock()
		ok, changed := ready(), w.changed
		w.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// change runs f under the lock, and wakes all that wait.
func (w *Windows) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	close(w.changed)
	w.changed = make(chan struct{})
}

// Begin counts a range as running until end is called.
func (w *Windows) Begin() (end func()) {
	w.change(func() { w.running++ })
	return func() { w.change(func() { w.running-- }) }
}

// Idle reports whether no range is running.
func (w *Windows) Idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.running == 0
}

// AwaitRoom waits until a further range may begin. Among nearby peers, least ranges run at once.
func (w *Windows) AwaitRoom(ctx context.Context, least int) error {
	return w.await(ctx, func() bool {
		width := least
		for _, p := range w.peers {
			if p.IsDistant() {
				width = max(width, p.Size())
			}
		}
		return w.running < width
	})
}

// Each calls work for 0 to n-1 as one transfer, in that order and at least least at once. The first error cancels the
// others, and is returned.
func Each(ctx context.Context, least, n int, work func(ctx context.Context, i int) error) error {
	w := NewWindows()
	w.least = min(max(least, leastCalls), mostCalls)
	running, cancel := context.WithCancelCause(w.Context(ctx))
	defer cancel(nil)
	var all sync.WaitGroup
	for i := 0; i < n && w.AwaitRoom(running, least) == nil; i++ {
		alone := w.Idle()
		if !alone && sleep(running, stagger) != nil {
			break
		}
		end := w.Begin()
		all.Go(func() {
			defer end()
			if err := work(running, i); err != nil {
				cancel(err)
			}
		})
	}
	all.Wait()
	return context.Cause(running)
}

// InWindow makes one call to a peer within the window of the context's transfer, if it has one.
func InWindow(ctx context.Context, t rpc.Transport, to vnodes.HostID, call func() error) error {
	w, ok := ctx.Value(windowsKey{}).(*Windows)
	if !ok {
		return call()
	}
	var p *peerWindow
	err := w.await(ctx, func() bool {
		if p = w.peers[to]; p == nil {
			p = &peerWindow{Window: window.New(w.least, mostCalls)}
			w.peers[to] = p
		}
		room := p.inFlight < p.Size()
		if room {
			p.inFlight++
		}
		return room
	})
	if err != nil {
		return err
	}
	begun := time.Now()
	err = call()
	latency, roundTrip := time.Since(begun), t.RoundTrip(to)
	// Busy cores delay pings too, so that every peer seems distant. More ranges at once would only hold more memory.
	saturated := sched.From(ctx).Scheduler().Saturated()
	w.change(func() {
		if p.inFlight--; err != nil || saturated {
			p.Failed()
		} else {
			p.Answered(latency, roundTrip)
		}
	})
	return err
}
