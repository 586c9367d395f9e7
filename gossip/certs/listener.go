package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/gossip/wake"
)

// Listener accepts connections that begin with TLS. The first read does the handshake, under that read's deadline.
type Listener struct {
	net.Listener
	Config *tls.Config
	// Plain has connections without TLS served, too.
	Plain bool
	// Refusal is what others are told before they are hung up on, in their own protocol.
	Refusal []byte
	// Refused hears of connections that did not come through; nil: nobody does.
	Refused func(from net.Addr, err error)
}

// Errors of a Listener's connections.
var (
	ErrPlain = errors.New("the peer does not use TLS, which this port requires")
	errEarly = errors.New("no data was received yet")
)

// Accept implements net.Listener.
func (d *Listener) Accept() (net.Conn, error) {
	c, err := d.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return d.Wrap(c), nil
}

// Wrap is for a connection whose protocol has come to TLS by itself.
func (d *Listener) Wrap(c net.Conn) *Conn { return &Conn{Conn: c, listener: d} }

// Conn is a connection of a Listener. It is read before anything is written.
type Conn struct {
	net.Conn // the socket
	listener *Listener
	once     sync.Once
	in       atomic.Pointer[eagerTLS] // nil: plain, or not known yet
	begun    atomic.Bool
	first    []byte // of a plain one, not given to its reader yet
	err      error
}

// recordHandshake is the first byte of whoever speaks TLS; no protocol of ours begins with it.
const recordHandshake = 0x16

func (c *Conn) begin() {
	c.first = make([]byte, 1)
	if _, c.err = io.ReadFull(c.Conn, c.first); c.err != nil {
		return
	}
	switch {
	case c.first[0] == recordHandshake:
		s := &socket{Conn: c.Conn, first: c.first}
		t := tls.Server(s, c.listener.Config)
		c.first = nil
		if c.err = t.Handshake(); c.err == nil {
			c.in.Store(afterHandshake(t, s))
		}
	case !c.listener.Plain:
		_, _ = c.Conn.Write(c.listener.Refusal) // who went away isn't told
		c.err = ErrPlain
	}
	if c.err != nil && c.listener.Refused != nil {
		c.listener.Refused(c.RemoteAddr(), c.err)
	}
	c.begun.Store(c.err == nil)
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	c.once.Do(c.begin)
	if c.err != nil {
		return 0, c.err
	}
	if t := c.in.Load(); t != nil {
		return t.Read(p)
	}
	if len(c.first) > 0 && len(p) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	if !c.begun.Load() {
		return 0, errEarly
	}
	if t := c.in.Load(); t != nil {
		return t.Write(p)
	}
	return c.Conn.Write(p)
}

// WriteSome implements wake.Eager.
func (c *Conn) WriteSome(b []byte) int {
	if t := c.in.Load(); t != nil {
		return t.WriteSome(b)
	}
	if e := wake.EagerOf(c.Conn); e != nil && c.begun.Load() {
		return e.WriteSome(b)
	}
	return 0
}

// NetConn returns the socket, as tls.Conn's method does.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Close implements net.Conn.
func (c *Conn) Close() error {
	if t := c.in.Load(); t != nil {
		return t.Close()
	}
	return c.Conn.Close()
}

// CloseWrite tells the other side that nothing more comes.
func (c *Conn) CloseWrite() error {
	if t := c.in.Load(); t != nil {
		return t.CloseWrite()
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Encrypted reports whether it is TLS.
func (c *Conn) Encrypted() bool { return c.in.Load() != nil }

// Client is what a client's verified certificate says. The zero value stands for no certificate, or a node's.
type Client struct {
	Name      string // the common name
	OwnCA     bool   // its CA is from nodedb cert, and so signs only for this cluster
	Superuser bool   // the client has the key of that CA
}

// ClientOf returns the client of a Listener's connection.
func ClientOf(nc net.Conn) Client {
	c, ok := nc.(*Conn)
	if !ok || !c.Encrypted() {
		return Client{}
	}
	return clientOf(c.in.Load().ConnectionState().VerifiedChains)
}

func clientOf(verified [][]*x509.Certificate) Client {
	if len(verified) == 0 || hasUsage(verified[0][0], x509.ExtKeyUsageServerAuth) {
		return Client{}
	}
	subject, own := verified[0][0].Subject, anyOwn(verified)
	return Client{Name: subject.CommonName, OwnCA: own, Superuser: own && slices.Contains(subject.OrganizationalUnit, superuserUnit)}
}

// SharesCA reports whether the Keeper trusts a CA that is not from nodedb cert.
func (k *Keeper) SharesCA() bool {
	trusted := parseChain(decodeBlocks(certificateBlock, k.current().authoritiesPEM))
	return slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool { return !isOwn(ca) })
}
