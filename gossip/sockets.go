package gossip

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/nodedb/nodedb/gossip/certs"
)

// sockets is memberlist's own transport, but for three things. It dials from the node's own address where nodes share a machine, on loopback addresses: the kernel would
// else choose 127.0.0.1 for each of them, and nothing between them could tell whose connection it sees (gossip/rpc does the same). And it lets Options.Admit refuse
// connections. And it has Options.Peering encrypt connections and packets.
type sockets struct {
	*memberlist.NetTransport
	from     net.Addr       // nil: the kernel chooses
	peering  *certs.Peering // nil: nothing is encrypted
	packets  chan *memberlist.Packet
	admitted chan net.Conn
	done     chan struct{}
	once     sync.Once
	ended    sync.WaitGroup
}

var _ memberlist.NodeAwareTransport = (*sockets)(nil)

// freePortTries bounds the search for a port that is free for both TCP and UDP.
const freePortTries = 10

// newSockets opens the sockets of a configuration. If that has port 0, it gets the port that was chosen.
func newSockets(c *memberlist.Config, admit func(net.Conn) bool, peering *certs.Peering) (*sockets, error) {
	bind := &memberlist.NetTransportConfig{BindAddrs: []string{c.BindAddr}, BindPort: c.BindPort, Logger: c.Logger}
	t, err := memberlist.NewNetTransport(bind)
	for try := 1; err != nil && c.BindPort == 0 && try < freePortTries; try++ {
		t, err = memberlist.NewNetTransport(bind)
	}
	if err != nil {
		return nil, err
	}
	if c.BindPort == 0 {
		c.BindPort, c.AdvertisePort = t.GetAutoBindPort(), t.GetAutoBindPort()
	}
	s := &sockets{NetTransport: t, peering: peering, packets: make(chan *memberlist.Packet), admitted: make(chan net.Conn), done: make(chan struct{})}
	if ip := net.ParseIP(c.BindAddr); ip.IsLoopback() {
		s.from = &net.TCPAddr{IP: ip}
	}
	s.ended.Go(func() { s.admit(admit) })
	if peering != nil {
		s.ended.Go(s.open)
	}
	return s, nil
}

// admit passes on the connections that may stay. It ends with Shutdown.
func (s *sockets) admit(may func(net.Conn) bool) {
	for {
		select {
		case c := <-s.NetTransport.StreamCh():
			if may != nil && !may(c) {
				continue
			}
			if s.peering != nil {
				c = s.peering.Accepted(c)
			}
			select {
			case s.admitted <- c:
			case <-s.done:
				_ = c.Close() // nothing was read or written
			}
		case <-s.done:
			return
		}
	}
}

// open passes on the packets of who may speak here. It ends with Shutdown.
func (s *sockets) open() {
	for {
		select {
		case p := <-s.NetTransport.PacketCh():
			var ok bool
			if p.Buf, ok = s.peering.Open(p.Buf, p.From.String()); !ok {
				continue
			}
			select {
			case s.packets <- p:
			case <-s.done:
				return
			}
		case <-s.done:
			return
		}
	}
}

// PacketCh implements memberlist.Transport.
func (s *sockets) PacketCh() <-chan *memberlist.Packet {
	if s.peering == nil {
		return s.NetTransport.PacketCh()
	}
	return s.packets
}

// WriteTo implements memberlist.Transport.
func (s *sockets) WriteTo(b []byte, addr string) (time.Time, error) {
	if s.peering != nil {
		if b = s.peering.Seal(b, addr); b == nil {
			return time.Now(), nil // like a lost packet, so that memberlist probes by TCP
		}
	}
	return s.NetTransport.WriteTo(b, addr)
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (s *sockets) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return s.WriteTo(b, a.Addr)
}

// StreamCh implements memberlist.Transport.
func (s *sockets) StreamCh() <-chan net.Conn { return s.admitted }

// Shutdown implements memberlist.Transport. Its listeners end first: they may wait for somebody to take a connection.
func (s *sockets) Shutdown() error {
	err := s.NetTransport.Shutdown()
	s.once.Do(func() { close(s.done) })
	s.ended.Wait()
	return err
}

// DialTimeout implements memberlist.Transport.
func (s *sockets) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout, LocalAddr: s.from}
	if s.peering != nil {
		return s.peering.Dial(context.Background(), &d, addr)
	}
	return d.Dial("tcp", addr)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (s *sockets) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return s.DialTimeout(a.Addr, timeout)
}
