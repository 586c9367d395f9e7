package certs

import (
	"crypto/tls"
	"net"
	"testing"
)

func TestANodesCertificateHoldsAtAnyAddress(t *testing.T) {
	ours, other := authority(t), authority(t)
	for name, c := range map[string]struct {
		server *Keeper
		want   bool
	}{
		"a node that has moved": {open(t, ours, "127.0.0.1"), true},
		"a node of another CA":  {open(t, other, "127.0.0.1"), false},
		"a client":              {open(t, ours, "ann"), false},
	} {
		near, far := net.Pipe()
		ended := make(chan error)
		go func() { ended <- tls.Server(far, c.server.ForClients(false)).Handshake() }()
		err := tls.Client(bufferedConn{near}, open(t, ours, "127.0.0.1").toNode("10.0.0.9")).Handshake()
		if (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
		_ = near.Close()
		<-ended
	}
}

// bufferedConn doesn't wait for its writes, as a socket doesn't: both sides of a failing handshake may write at once.
type bufferedConn struct{ net.Conn }

func (c bufferedConn) Write(b []byte) (int, error) {
	go func(b []byte) { _, _ = c.Conn.Write(b) }(append([]byte(nil), b...))
	return len(b), nil
}
