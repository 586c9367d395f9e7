// Package security applies a node's security settings: logins, TLS for clients and peers, the audit log, the first
// administrator, and encryption at rest. Start reading at Guard.
package security

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/server/audit"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Options of Open.
type Options struct {
	Config *config.Config
	Logger *slog.Logger
	Now    func() time.Time
	// Roles returns the cluster's current roles. ChangeSchema proposes a change to them. Open calls neither.
	Roles        func() *schema.Roles
	ChangeSchema func(context.Context, *schema.Change) (target schema.Target, warning string, err error)
	// Administrator gets the name and password of the first administrator, if this node creates one. It may be nil.
	Administrator func(name, password string)
}

// Guard holds a node's certificate, password checker and audit log. Its fields don't change after Open.
type Guard struct {
	Options
	Passwords   *auth.Checker
	Peering     *certs.Peering // nil: nodes talk without TLS
	Audit       *audit.Log     // nil: no audit log is kept
	certificate *certs.Keeper  // nil: the node has no certificate

	administrated chan struct{} // closed when EnsureAdministrator returns
}

// Open reads the node's certificate and opens its audit log, if the settings name them.
func Open(o Options) (*Guard, error) {
	g := &Guard{Options: o, Passwords: auth.New(o.Roles), administrated: make(chan struct{})}
	if err := useOwnCertificate(o.Config); err != nil {
		return nil, err
	}
	if err := g.openCertificate(); err != nil {
		return nil, err
	}
	if g.certificate != nil {
		g.Passwords.Secrets = g.certificate.Secrets
	}
	if err := g.openAudit(); err != nil {
		return nil, err
	}
	return g, nil
}

// Close closes the audit log.
func (g *Guard) Close() error {
	if g.Audit == nil {
		return nil
	}
	return g.Audit.Close()
}

// RequiresLogin reports whether clients have to log in.
func (g *Guard) RequiresLogin() bool { return g.Config.Authenticator == "PasswordAuthenticator" }

// IsOpen reports whether other machines can reach a node's ports and do everything without logging in. A node on a
// loopback address is not open.
func IsOpen(c *config.Config) bool {
	addr, err := netip.ParseAddr(c.Listen)
	return c.Authenticator != "PasswordAuthenticator" && (err != nil || !addr.Unmap().IsLoopback())
}

// openAudit opens the audit log, if one is set.
func (g *Guard) openAudit() (err error) {
	if g.Config.AuditLog == "" {
		return nil
	}
	g.Audit, err = audit.Open(audit.Options{File: g.Config.AuditLog, Roles: g.Config.AuditRoles, Keyspaces: g.Config.AuditKeyspaces, Categories: g.Config.AuditCategories,
		Logger: g.Logger, Now: g.Now})
	return err
}

// Authenticator checks a login. It is nil if no login is required.
type Authenticator func(ctx context.Context, from, user, password string) (*auth.Login, error)

// Authenticators returns the authenticators for CQL and HTTP. A CQL connection logs in once, and every login is
// audited. HTTP authenticates each request, so only failures are audited.
func (g *Guard) Authenticators() (cql, web Authenticator) {
	if !g.RequiresLogin() {
		return nil, nil
	}
	if g.Audit == nil {
		return g.Passwords.Check, g.Passwords.Check
	}
	told := func(all bool) Authenticator {
		return func(ctx context.Context, from, user, password string) (*auth.Login, error) {
			login, err := g.Passwords.Check(ctx, from, user, password)
			if all || err != nil {
				g.Audit.LoggedIn(from, user, err)
			}
			return login, err
		}
	}
	return told(true), told(false)
}

// VerifySCRAM ends a SCRAM login, and records it in the audit log.
func (g *Guard) VerifySCRAM(ctx context.Context, s *auth.SCRAM, from, user, final string) (*auth.Login, string, error) {
	login, signature, err := s.Verify(ctx, from, final)
	if g.Audit != nil {
		g.Audit.LoggedIn(from, user, err)
	}
	return login, signature, err
}

// Bearer returns a function that checks bearer tokens, and records refused ones in the audit log.
func (g *Guard) Bearer() func(from, token string) (*auth.Login, error) {
	return func(from, token string) (*auth.Login, error) {
		login, err := g.Passwords.Bearer(token)
		if err != nil && g.Audit != nil {
			g.Audit.LoggedIn(from, "", err)
		}
		return login, g.Passwords.Doubt(err)
	}
}

// Certified returns the login of the role that a client's certificate identifies, or nil.
func (g *Guard) Certified(c net.Conn) *auth.Login {
	if g.certificate == nil {
		return nil
	}
	client := certs.ClientOf(c)
	if client.Superuser && g.RequiresLogin() {
		return g.keyHolder()
	}
	if role := g.roleOf(client); role != "" {
		return g.Passwords.Certified(role)
	}
	return nil
}

// roleOf returns the role as which a client's certificate may log in, or "".
func (g *Guard) roleOf(client certs.Client) string {
	names := g.Config.CertificateRoleNames
	named := slices.Contains(names, client.Name) || len(names) == 0 && client.OwnCA
	if !g.Config.CertificateRoles || !named {
		return ""
	}
	return client.Name
}

// CertifiedLogin is Certified for a connection that logs in once.
func (g *Guard) CertifiedLogin(c net.Conn) *auth.Login {
	login := g.Certified(c)
	if login != nil && g.Audit != nil {
		from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
		g.Audit.LoggedIn(from, login.Role, nil)
	}
	return login
}

// Administered records an admin request in the audit log, if there is one.
func (g *Guard) Administered(client, role, request string, refused error) {
	if g.Audit != nil {
		g.Audit.Administered(client, role, request, refused)
	}
}

// Issued records a request for a token or an access key in the audit log, if there is one.
func (g *Guard) Issued(client, role, credential string, expires time.Time, refused error) {
	if g.Audit != nil {
		g.Audit.Issued(client, role, credential, expires, refused)
	}
}

// Measure registers the metrics of the node's certificates.
func (g *Guard) Measure(r *metrics.Registry) {
	gauge := func(name, help string, value func(*x509.Certificate) float64) {
		r.GaugeVecFunc(name, help+" Absent without TLS.", []string{"certificate"}, func(emit metrics.Emit) {
			if g.certificate == nil {
				return
			}
			own, authority := g.certificate.InUse()
			if emit(value(own), "node"); authority != nil {
				emit(value(authority), "ca")
			}
		})
	}
	gauge("nodedb_certificate_expiry_timestamp_seconds",
		"Unix time at which the node's TLS certificate or its CA's certificate expires.",
		func(c *x509.Certificate) float64 { return float64(c.NotAfter.Unix()) })
	gauge("nodedb_certificate_expires_soon",
		"1 in the last tenth of a certificate's life, but at most 30 days before its end, otherwise 0.",
		func(c *x509.Certificate) float64 { return oneIf(certs.ExpiresSoon(c.NotBefore, c.NotAfter)) })
	r.GaugeFunc("nodedb_certificate_refused",
		"1 if the node refuses its changed certificate files, or its certificate is not valid, otherwise 0.",
		func() float64 { return oneIf(g.certificate != nil && g.certificate.Problem() != nil) })
}

func oneIf(holds bool) float64 {
	if holds {
		return 1
	}
	return 0
}
