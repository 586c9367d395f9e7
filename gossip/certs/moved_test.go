package certs

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestANodesCertificateHoldsAtAnyAddress(t *testing.T) {
	ours, other := authority(t), authority(t)
	web := template("web", certYears)
	web.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	if err := issue(ours, "web", web, false); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		server *Keeper
		want   bool
	}{
		"a node that has moved": {open(t, ours, "127.0.0.1"), true},
		"a node of another CA":  {open(t, other, "127.0.0.1"), false},
		"a web server":          {open(t, ours, "web"), false},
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
		if serverErr := <-ended; c.want && serverErr != nil {
			t.Logf("%s: the server: %v", name, serverErr)
		}
	}
}

func TestACertificateForAnotherAddressIsReportedOnce(t *testing.T) {
	var log strings.Builder
	p := &Peering{Keeper: open(t, authority(t), "127.0.0.1"), Logger: slog.New(slog.NewTextHandler(&log, nil))}
	for _, host := range []string{"127.0.0.1", "10.0.0.9", "10.0.0.9"} {
		p.reportOtherName(host, p.Keeper.current().cert.Leaf)
	}
	if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "address=10.0.0.9") {
		t.Error(log.String())
	}
}

// bufferedConn doesn't wait for its writes, as a socket doesn't: both sides of a failing handshake may write at once.
type bufferedConn struct{ net.Conn }

func (c bufferedConn) Write(b []byte) (int, error) {
	go func(b []byte) { _, _ = c.Conn.Write(b) }(append([]byte(nil), b...))
	return len(b), nil
}
