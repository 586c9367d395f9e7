package certs

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"

	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const maxHeld = 1 << 20 // reached only by a peer that asks for new keys, and doesn't read

var sealAtOnce = sizes.Vary("certs.sealAtOnce", 64<<10, 256) // bytes that are encrypted before the socket is waited for

var errUnread = errors.New("the peer is not reading the TLS responses that it requested")

// socket lies below TLS, which can't take up a write that was cut short. So after the handshake none is: what the kernel has no room for is held.
type socket struct {
	net.Conn
	first []byte     // read already, and given once more
	eager wake.Eager // nil: writes wait

	mu   sync.Mutex
	held []byte // until it is written
}

// Read implements net.Conn.
func (s *socket) Read(p []byte) (int, error) {
	if len(s.first) > 0 {
		n := copy(p, s.first)
		s.first = s.first[n:]
		return n, nil
	}
	return s.Conn.Read(p)
}

// Write implements net.Conn.
func (s *socket) Write(p []byte) (int, error) {
	if s.eager == nil {
		return s.Conn.Write(p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	if len(s.held) == 0 {
		n = s.eager.WriteSome(p)
	} else if len(s.held) > maxHeld {
		return 0, errUnread
	}
	s.held = append(s.held, p[n:]...)
	return len(p), nil
}

// behind gives what is held once so many bytes of it are written.
func (s *socket) behind(written int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held = s.held[written:]; len(s.held) == 0 {
		s.held = nil
	}
	return s.held
}

// flush waits until nothing is held. One goroutine calls it at a time.
func (s *socket) flush() (err error) {
	for held := s.behind(0); len(held) > 0 && err == nil; {
		var n int
		n, err = s.Conn.Write(held)
		held = s.behind(n)
	}
	return err
}

// eagerTLS is TLS that implements wake.Eager: to wake a goroutine for each burst costs more than to encrypt it.
type eagerTLS struct {
	*tls.Conn
	socket *socket

	mu     sync.Mutex // of who writes
	sealed int        // bytes of the next Write that the socket holds already
}

// afterHandshake takes a connection over a socket that nobody else uses yet.
func afterHandshake(c *tls.Conn, s *socket) *eagerTLS {
	s.eager = wake.EagerOf(s.Conn)
	return &eagerTLS{Conn: c, socket: s}
}

// WriteSome implements wake.Eager.
func (c *eagerTLS) WriteSome(b []byte) int {
	if c.socket.eager == nil || !c.mu.TryLock() {
		return 0
	}
	defer c.mu.Unlock()
	n, _ := c.Conn.Write(b[:min(len(b), sealAtOnce)]) // TLS keeps its error for Write
	if len(c.socket.behind(0)) > 0 {
		c.sealed = n
		return 0
	}
	return n
}

// Write implements net.Conn.
func (c *eagerTLS) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	done := min(c.sealed, len(p))
	c.sealed -= done
	for {
		if err := c.socket.flush(); err != nil || done == len(p) {
			return done, err
		}
		n, err := c.Conn.Write(p[done:min(len(p), done+sealAtOnce)])
		if done += n; err != nil {
			return done, err
		}
	}
}
