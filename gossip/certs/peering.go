package certs

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"sync"
	"time"
)

// Peering is how a node speaks with the others: by TLS, where each has a node's certificate, and by packets that are sealed with the cluster's secret. Safe for concurrent use.
//
// Required, nothing else passes. Otherwise plain connections and packets do, too, and others are met as they can: so a cluster changes from one to the other node by node, and back.
type Peering struct {
	Keeper   *Keeper
	Required bool
	Logger   *slog.Logger

	sealed   sync.Map // addresses whose last packet was sealed
	misnamed sync.Map // hosts and subjects that reportOtherName has told of
	told     sometimes
}

// Accepted takes a connection that another node has made.
func (p *Peering) Accepted(c net.Conn) net.Conn {
	return &Conn{Conn: c, listener: &Listener{Config: p.Keeper.ForNodes(), Plain: !p.Required, Refused: p.refused}}
}

func (p *Peering) refused(from net.Addr, err error) {
	if p.told.now() {
		p.Logger.Warn("refused a connection on the internode port", "from", from.String(), "why", err)
	}
}

// Listener takes the connections of other nodes.
func (p *Peering) Listener(l net.Listener) net.Listener {
	return &Listener{Listener: l, Config: p.Keeper.ForNodes(), Plain: !p.Required, Refused: p.refused}
}

// Dial connects to another node.
func (p *Peering) Dial(ctx context.Context, d *net.Dialer, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	plain, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	s := &socket{Conn: plain}
	c := tls.Client(s, p.Keeper.toNode(host))
	if err = c.HandshakeContext(ctx); err == nil {
		p.reportOtherName(host, c.ConnectionState().PeerCertificates[0])
		return afterHandshake(c, s), nil
	}
	_ = plain.Close() // it never worked
	if p.Required {
		return nil, err
	}
	if p.told.now() {
		p.Logger.Info("another node does not use TLS; connecting to it without encryption "+
			"(internode_encryption: optional)", "node", addr, "why", err)
	}
	return d.DialContext(ctx, "tcp", addr)
}

// reportOtherName tells the operator, once for each host, that a node was accepted there whose certificate doesn't name it.
// With tls_node_names, that is expected.
func (p *Peering) reportOtherName(host string, cert *x509.Certificate) {
	if len(p.Keeper.files.NodeNames) > 0 || cert.VerifyHostname(host) == nil {
		return
	}
	if _, told := p.misnamed.LoadOrStore(host+" "+cert.Subject.String(), true); !told {
		p.Logger.Warn("a node's certificate does not include its address; accepting it because it is a node certificate "+
			"signed by tls_ca",
			"address", host, "subject", cert.Subject.String(), "issuer", cert.Issuer.String())
	}
}

// A sealed packet: | sealedPacket | nonce, 12 | AES-GCM of the packet |. No packet of memberlist with a label begins so.
const sealedPacket = 0x53

// Seal makes a packet for an address ready to be sent. It returns nil if the packet must be encrypted, and there is
// no secret yet.
func (p *Peering) Seal(b []byte, to string) []byte {
	if _, ok := p.sealed.Load(to); !ok && !p.Required {
		return b
	}
	seals := p.Keeper.seals()
	if len(seals) == 0 && p.Required {
		return nil
	}
	if len(seals) == 0 {
		return b
	}
	out := make([]byte, 1+seals[0].NonceSize(), 1+seals[0].NonceSize()+len(b)+seals[0].Overhead())
	out[0] = sealedPacket
	_, _ = rand.Read(out[1:]) // it never fails
	return seals[0].Seal(out, out[1:], b, nil)
}

// Open gives what a packet says; false: it is nobody's who may speak here.
func (p *Peering) Open(b []byte, from string) ([]byte, bool) {
	if len(b) == 0 || b[0] != sealedPacket {
		p.sealed.Delete(from) // That node may have restarted without encryption.
		return b, !p.Required
	}
	for _, s := range p.Keeper.seals() {
		if n := 1 + s.NonceSize(); len(b) >= n {
			if out, err := s.Open(nil, b[1:n], b[n:], nil); err == nil {
				p.sealed.LoadOrStore(from, true)
				return out, true
			}
		}
	}
	return nil, false
}

// sometimes says when to tell of something that may happen all the time.
type sometimes struct {
	mu   sync.Mutex
	last time.Time
}

// tellEvery is how often at most.
const tellEvery = 10 * time.Second

func (s *sometimes) now() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.last) < tellEvery {
		return false
	}
	s.last = time.Now()
	return true
}

// Sometimes calls f at most once in ten seconds.
func Sometimes(f func(from net.Addr, err error)) func(from net.Addr, err error) {
	s := &sometimes{}
	return func(from net.Addr, err error) {
		if s.now() {
			f(from, err)
		}
	}
}
