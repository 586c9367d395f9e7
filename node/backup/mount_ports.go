package backup

import (
	"context"
	"net"
	"sync"
)

// innerListener holds a port, but accepts only connections from this process. A mount's node has it on the ports that
// require no login.
type innerListener struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
	close  func() error
}

func newInnerListener(port net.Listener) *innerListener {
	l := &innerListener{Listener: port, conns: make(chan net.Conn), closed: make(chan struct{})}
	l.close = sync.OnceValue(func() error {
		close(l.closed)
		return port.Close()
	})
	return l
}

// Accept implements net.Listener.
func (l *innerListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *innerListener) Close() error { return l.close() }

func (l *innerListener) dial(ctx context.Context) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- innerConn{server, l.Addr()}:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// innerConn has the listener's address at both ends.
type innerConn struct {
	net.Conn
	at net.Addr
}

// LocalAddr implements net.Conn.
func (c innerConn) LocalAddr() net.Addr { return c.at }

// RemoteAddr implements net.Conn.
func (c innerConn) RemoteAddr() net.Addr { return c.at }
