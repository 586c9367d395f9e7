package credentials

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
)

// elsewhere is a connection that seems to lead to another machine.
type elsewhere struct{ net.Conn }

func (elsewhere) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func TestWhenAPasswordIsSentWithoutTLS(t *testing.T) {
	defer wire.AllowInsecure(false)
	for name, c := range map[string]struct {
		status                         int // of a request without a password
		remote, allowed, sent, refused bool
	}{
		"a node that requires TLS":   {status: http.StatusBadRequest},
		"a node without logins":      {status: http.StatusMethodNotAllowed, remote: true},
		"a login on this machine":    {status: http.StatusUnauthorized, sent: true},
		"a login elsewhere":          {status: http.StatusUnauthorized, remote: true, refused: true},
		"a login elsewhere, by flag": {status: http.StatusUnauthorized, remote: true, allowed: true, sent: true},
	} {
		var sent atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			sent.CompareAndSwap(false, r.Header.Get("Authorization") != "")
			w.WriteHeader(c.status)
		}))
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err == nil && c.remote {
				conn = elsewhere{conn}
			}
			return conn, err
		}
		wire.AllowInsecure(c.allowed)
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
		me := Me{Account: Account{User: "ann", Password: "secret"}}
		answer, err := me.Send(&http.Client{Transport: &http.Transport{DialContext: dial}}, r)
		if err == nil {
			err = answer.Body.Close()
		}
		if sent.Load() != c.sent || errors.Is(err, wire.ErrPlainPassword) != c.refused || err != nil && !c.refused {
			t.Errorf("%s: sent: %t, %v", name, sent.Load(), err)
		}
		server.Close()
	}
}
