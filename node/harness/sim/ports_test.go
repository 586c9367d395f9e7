package sim

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// clientPorts connects clients to the nodes' CQL and HTTP ports in memory. Its dial method fits wire.ClientOptions.Dial,
// remote.Program.Dial and http.Transport.DialContext. Faults of the simulated network do not reach these connections.
type clientPorts struct {
	mu        sync.Mutex
	listeners map[string]*memoryListener
}

// memoryListener is one port of one incarnation of a node.
type memoryListener struct {
	life     *life
	addr     net.Addr
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

// listenForClients implements node.Host.Listen.
func (l *life) listenForClients(addr string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	listener := &memoryListener{
		life: l, addr: net.TCPAddrFromAddrPort(at), accepted: make(chan net.Conn), closed: make(chan struct{}),
	}
	if l.deadBy() != nil { // a start that outlives its crash must not take the port from the next incarnation
		return listener, nil
	}
	p := &l.m.w.ports
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listeners == nil {
		p.listeners = map[string]*memoryListener{}
	}
	p.listeners[addr] = listener
	return listener, nil
}

// dial connects to a port. The connection breaks when the node stops or crashes.
func (p *clientPorts) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	p.mu.Lock()
	listener := p.listeners[addr]
	p.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	if listener == nil || listener.life.deadBy() != nil {
		return nil, refused
	}
	near, far := net.Pipe()
	from := &net.TCPAddr{IP: net.IPv4(10, 0, 1, 1), Port: 50000}
	select {
	case listener.accepted <- memoryConn{far, listener.addr, from}:
	case <-listener.closed:
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	go func() {
		<-listener.life.gone
		_ = far.Close() // closing a pipe does not fail
	}()
	return memoryConn{near, from, listener.addr}, nil
}

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *memoryListener) Addr() net.Addr { return l.addr }

// memoryConn is one end of a pipe, with TCP addresses.
type memoryConn struct {
	net.Conn
	local, remote net.Addr
}

func (c memoryConn) LocalAddr() net.Addr  { return c.local }
func (c memoryConn) RemoteAddr() net.Addr { return c.remote }
