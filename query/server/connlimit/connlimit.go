// Package connlimit bounds the connections of the ports that speak HTTP. A full port stays open: each new connection
// replaces the one that has waited longest for its client. So idle and slow clients can't keep out a health check.
// Start reading at Limit, and then at Server and Client, which the ports share.
package connlimit

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// Limit is the connections of some ports. A connection waits for its client unless Mark has said otherwise. So the
// time in which net/http reads headers, or discards a body, counts as waiting. A Limit is safe for concurrent use.
type Limit struct {
	most        int
	noKeepAlive atomic.Bool

	mu      sync.Mutex
	open    map[net.Conn]*list.Element // nil while the connection doesn't wait
	waiting list.List                  // of waiter, from the one that has waited longest

	working   map[net.Conn]int // the number of requests between Begin and End
	dismissed bool
}

// waiter is a connection that a new one may replace.
type waiter struct {
	conn   net.Conn
	cancel context.CancelFunc // of its request, after Yield; else nil
}

// New returns a limit of some connections.
func New(most int) *Limit {
	return &Limit{most: most, open: map[net.Conn]*list.Element{}, working: map[net.Conn]int{}}
}

// Track is an http.Server's ConnState. It only needs to hear when a connection begins and ends.
func (l *Limit) Track(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		l.closeOldest(l.most)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.open[c] = l.waiting.PushBack(waiter{conn: c})
	case http.StateClosed, http.StateHijacked:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.remove(c)
	}
}

func (l *Limit) remove(c net.Conn) {
	if place := l.open[c]; place != nil {
		l.waiting.Remove(place)
	}
	delete(l.open, c)
}

// Mark says whether a connection waits for its client.
func (l *Limit) Mark(c net.Conn, waiting bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch place, known := l.open[c]; {
	case known && waiting && place == nil:
		l.open[c] = l.waiting.PushBack(waiter{conn: c})
	case !waiting && place != nil:
		l.waiting.Remove(place)
		l.open[c] = nil
	}
}

// Yield makes the connection of a request count as waiting until done is called. If a new connection replaces it, the
// returned context ends. The request's own context would not, as long as its body is unread.
func (l *Limit) Yield(request context.Context) (ctx context.Context, done func()) {
	c := ConnOf(request)
	ctx, cancel := context.WithCancel(request)
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.open[c]; known {
		l.remove(c)
		l.open[c] = l.waiting.PushBack(waiter{c, cancel})
	}
	return ctx, func() {
		l.Mark(c, false)
		cancel()
	}
}

// MakeRoom closes the connection that has waited longest, if any waits.
func (l *Limit) MakeRoom() { l.closeOldest(0) }

// closeOldest is MakeRoom if at least some connections are open.
func (l *Limit) closeOldest(least int) {
	var oldest waiter
	l.mu.Lock()
	if len(l.open) >= least && l.waiting.Len() > 0 {
		oldest = l.waiting.Front().Value.(waiter)
		l.remove(oldest.conn)
	}
	l.mu.Unlock()
	HangUp(oldest.conn)
	if oldest.cancel != nil {
		oldest.cancel()
	}
}

// EndKeepAlive makes each further response the last of its connection. Idle connections stay open, because a request
// may be on its way.
func (l *Limit) EndKeepAlive() { l.noKeepAlive.Store(true) }

// handler returns a handler that obeys EndKeepAlive.
func (l *Limit) handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.noKeepAlive.Load() {
			w.Header().Set("Connection", "close")
		}
		h.ServeHTTP(w, r)
	})
}

// HangUp closes a connection at once, without TLS's closing alert, which might wait for the client. c may be nil.
func HangUp(c net.Conn) {
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = secure.NetConn()
	}
	if c != nil {
		_ = c.Close() // it may be closed already
	}
}

type connKey struct{}

// withConn is an http.Server's ConnContext.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// ConnOf returns the connection of a request's context, or nil.
func ConnOf(ctx context.Context) net.Conn {
	c, _ := ctx.Value(connKey{}).(net.Conn)
	return c
}
