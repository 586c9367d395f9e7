// Package security applies a node's security settings: logins, TLS for clients and peers, the audit log, the first
// administrator, and encryption at rest. Start reading at Guard.
package security

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/server/audit"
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
}

// Open reads the node's certificate and opens its audit log, if the settings name them.
func Open(o Options) (*Guard, error) {
	g := &Guard{Options: o, Passwords: auth.New(o.Roles)}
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

// RequiresLogin says whether clients have to log in.
func (g *Guard) RequiresLogin() bool { return g.Config.Authenticator == "PasswordAuthenticator" }

// IsOpen says whether whoever reaches a node's ports may do everything. On a loopback address those are this machine's programs, and nobody else.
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

// Authenticator checks logins; nil: nobody is asked.
type Authenticator func(ctx context.Context, from, user, password string) (string, error)

// Authenticators are those of the CQL and the HTTP door. A connection logs in once, and is told of; a request each time, and only who is refused is.
func (g *Guard) Authenticators() (cql, web Authenticator) {
	if !g.RequiresLogin() {
		return nil, nil
	}
	if g.Audit == nil {
		return g.Passwords.Check, g.Passwords.Check
	}
	told := func(all bool) Authenticator {
		return func(ctx context.Context, from, user, password string) (string, error) {
			role, err := g.Passwords.Check(ctx, from, user, password)
			if all || err != nil {
				g.Audit.LoggedIn(from, user, err)
			}
			return role, err
		}
	}
	return told(true), told(false)
}

// Bearer checks tokens, and tells the audit log of those that are refused.
func (g *Guard) Bearer() func(from, token string) (string, error) {
	return func(from, token string) (string, error) {
		role, err := g.Passwords.Bearer(token)
		if err != nil && g.Audit != nil {
			g.Audit.LoggedIn(from, "", err)
		}
		return role, err
	}
}

// Certified gives the role that a client is by its certificate; "": none.
func (g *Guard) Certified(c net.Conn) string {
	if !g.Config.CertificateRoles {
		return ""
	}
	if role, ok := g.Roles().Role(certs.ClientName(c)); ok && role.Login {
		return role.Name
	}
	return ""
}

// CertifiedLogin is Certified for a connection that logs in once.
func (g *Guard) CertifiedLogin(c net.Conn) string {
	role := g.Certified(c)
	if role != "" && g.Audit != nil {
		from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
		g.Audit.LoggedIn(from, role, nil)
	}
	return role
}

// Administered tells the audit log of administrators' requests; nil: there is none.
func (g *Guard) Administered() func(client, role, request string) {
	if g.Audit == nil {
		return nil
	}
	return g.Audit.Administered
}
