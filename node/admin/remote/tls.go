package remote

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"

	"github.com/nodedb/nodedb/node/config"
)

// Dial connects to HOST:PORT.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// DialMembers returns a Dial with TLS for the members of the cluster that the user has named by first. A member's
// certificate has to be valid for the member's address or for first: pods, whose addresses change, share one.
func DialMembers(dial Dial, c *tls.Config, first string) Dial {
	handshake := func(ctx context.Context, network, addr, name string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		named := c.Clone()
		named.ServerName, _, _ = config.SplitAddress(name)
		secure := tls.Client(conn, named)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = conn.Close() // the handshake's error says more
			return nil, err
		}
		return secure, nil
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := handshake(ctx, network, addr, addr)
		if errors.As(err, new(x509.HostnameError)) {
			return handshake(ctx, network, addr, first)
		}
		return conn, err
	}
}
