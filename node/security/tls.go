package security

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
)

// openCertificate reads the node's certificate, if it has one.
func (g *Guard) openCertificate() (err error) {
	if g.Config.TLSCert == "" && g.Config.CAKey == "" {
		return nil
	}
	if g.certificate, err = certs.Open(NodeFiles(context.Background(), g.Config), g.Logger); err != nil {
		return err
	}
	if g.Config.CertificateRoles && len(g.Config.CertificateRoleNames) == 0 && g.certificate.SharesCA() {
		return fmt.Errorf("%w: certificate_roles: a CA in tls_ca is not from nodedb cert, and may sign a certificate with any "+
			"role's name for others too: list the roles that may log in by certificate in certificate_role_names", config.ErrConfig)
	}
	if g.Config.InternodeEncryption == "none" {
		return nil
	}
	g.Peering = &certs.Peering{Keeper: g.certificate, Required: g.Config.InternodeEncryption == "all", Logger: g.Logger}
	return g.certificate.ActAsNode()
}

// CheckNodeNames refuses a node that would admit none of the other nodes. members are those of its last run.
func (g *Guard) CheckNodeNames(members []string) error {
	if g.Peering == nil || len(members)+len(g.Config.Join) == 0 {
		return nil
	}
	if err := g.certificate.Unnamed(); err != nil {
		return fmt.Errorf("%w: %w", config.ErrConfig, err)
	}
	return nil
}

// Trust returns the certificates that the node presents to other nodes and accepts from them, if it uses TLS with them.
func (g *Guard) Trust() certs.Trust {
	if g.Peering == nil {
		return certs.Trust{}
	}
	return g.certificate.Trust()
}

// Certificate returns the certificate in use, and what is wrong with it or its files. Each may be nil.
func (g *Guard) Certificate() (inUse *x509.Certificate, problem error) {
	if g.certificate == nil {
		return nil, nil
	}
	inUse, _ = g.certificate.InUse()
	return inUse, g.certificate.Problem()
}

// PeerListener wraps the listener for other nodes.
func (g *Guard) PeerListener(l net.Listener) net.Listener {
	if g.Peering != nil {
		return g.Peering.Listener(l)
	}
	return l
}

// PeerDialer returns the function that connects to other nodes, or nil for plain TCP.
func (g *Guard) PeerDialer() func(context.Context, *net.Dialer, string) (net.Conn, error) {
	if g.Peering == nil {
		return nil
	}
	return g.Peering.Dial
}

// ClientListener wraps a listener for clients with TLS, as the settings specify. If TLS is required, a client that
// connects without it is sent refusal.
func (g *Guard) ClientListener(l net.Listener, refusal []byte) net.Listener {
	if g.Config.ClientEncryption == "none" {
		return l
	}
	return g.tlsListener(l, refusal, g.Config.ClientEncryption == "optional")
}

// WebListener is ClientListener for the HTTP port, which answers probes without TLS. Its server must refuse all other
// such requests with PlainRefusal.
func (g *Guard) WebListener(l net.Listener) net.Listener {
	if g.Config.ClientEncryption == "none" {
		return l
	}
	return g.tlsListener(l, nil, true)
}

// PlainRefusal returns the answer to a request without TLS, or "" if TLS is not required.
func (g *Guard) PlainRefusal() string {
	if g.Config.ClientEncryption != "required" {
		return ""
	}
	return wantsTLS
}

// TLSOnlyListener is ClientListener for a port that accepts nothing but TLS.
func (g *Guard) TLSOnlyListener(l net.Listener, refusal []byte) net.Listener {
	return g.tlsListener(l, refusal, false)
}

// ClientTLS returns the configuration for a protocol that starts TLS itself, or nil if client encryption is off.
func (g *Guard) ClientTLS() *tls.Config {
	if g.Config.ClientEncryption == "none" {
		return nil
	}
	return g.certificate.ForClients(g.Config.RequireClientAuth)
}

func (g *Guard) tlsListener(l net.Listener, refusal []byte, plain bool) net.Listener {
	return &certs.Listener{Listener: l, Config: g.certificate.ForClients(g.Config.RequireClientAuth), Plain: plain, Refusal: refusal,
		Refused: certs.Sometimes(func(from net.Addr, err error) {
			g.Logger.Info("refused a client: no TLS connection was established",
				"client", from.String(), "port", l.Addr().String(), "why", err)
		})}
}

// wantsTLS is the message for clients that connect without TLS where it is required.
const wantsTLS = "this port wants TLS (client_encryption: required): turn it on in the client; nodedb's commands take --ca-key FILE or --tls-ca FILE"

// PlainCQL and PlainHTTP carry that message in each protocol.
var (
	PlainCQL = func() []byte {
		h := wire.Header{Version: wire.V4, Response: true, Op: wire.OpError}
		return wire.EndFrame(wire.Errorf(wire.CodeProtocol, wantsTLS).Append(wire.BeginFrame(nil, h), h.Version), 0)
	}()
	PlainHTTP = []byte("HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" + wantsTLS + "\n")
)
