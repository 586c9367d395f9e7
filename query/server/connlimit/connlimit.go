// Package connlimit bounds the connections of a port that speaks HTTP. A full port stays open: each new connection
// replaces the one that has waited longest for its client. So idle and slow clients can't keep out a health check.
// Start reading at Limit.
package connlimit

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"sync"
)

// Limit is the connections of one port. It is safe for concurrent use.
type Limit struct {
	most int

	mu      sync.Mutex
	open    map[net.Conn]*list.Element // nil while the connection's request runs
	waiting list.List                  // of net.Conn, from the one that has waited longest
}

// New returns a limit of some connections.
func New(most int) *Limit { return &Limit{most: most, open: map[net.Conn]*list.Element{}} }

// Track is an http.Server's ConnState. StateIdle also suits a connection whose request waits for a slow client.
func (l *Limit) Track(c net.Conn, state http.ConnState) {
	if oldest := l.move(c, state); oldest != nil {
		HangUp(oldest)
	}
}

// move returns the connection to close, if there are too many. That is c itself if no other one waits.
func (l *Limit) move(c net.Conn, state http.ConnState) net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	place, known := l.open[c]
	if !known && state != http.StateNew {
		return nil
	}
	if place != nil {
		l.waiting.Remove(place)
	}
	switch state {
	case http.StateNew, http.StateIdle:
		l.open[c] = l.waiting.PushBack(c)
	case http.StateActive:
		l.open[c] = nil
	default:
		delete(l.open, c)
	}
	if len(l.open) <= l.most {
		return nil
	}
	oldest := l.waiting.Remove(l.waiting.Front()).(net.Conn)
	delete(l.open, oldest)
	return oldest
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

// WithConn is an http.Server's ConnContext.
func WithConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// ConnOf returns the connection of a request's context, or nil.
func ConnOf(ctx context.Context) net.Conn {
	c, _ := ctx.Value(connKey{}).(net.Conn)
	return c
}
