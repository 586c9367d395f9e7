package node

import (
	"context"
	"crypto/rand"
	"net"
	"net/netip"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/server/audit"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// firstAdministrator is the role that is made where nobody could log in to make another.
const firstAdministrator = "admin"

// administratorRetry is how long to wait after the metadata log couldn't decide on the first administrator.
const administratorRetry = 2 * time.Second

// asksForPasswords says whether clients have to log in.
func (n *Node) asksForPasswords() bool { return n.Config.Authenticator == "PasswordAuthenticator" }

// isOpen says whether whoever reaches a node's ports may do everything. On a loopback address those are this machine's programs, and nobody else.
func isOpen(c *config.Config) bool {
	addr, err := netip.ParseAddr(c.Listen)
	return c.Authenticator != "PasswordAuthenticator" && (err != nil || !addr.Unmap().IsLoopback())
}

// openness is how status and the log tell of it.
const openness = "Whoever reaches the ports of %s may read and change everything: no password is asked for. nodedb start --secure ends that.\n"

// administrate makes a first administrator where passwords are asked for and no superuser can log in. All nodes of a cluster may try: the metadata log takes one, and only who made it knows the
// password.
func (n *Node) administrate(ctx context.Context, passwords *auth.Checker) {
	for ctx.Err() == nil {
		made, err := n.makeAdministrator(ctx, passwords)
		if made != "" && n.Administrator != nil {
			n.Administrator(firstAdministrator, made)
		}
		if err == nil {
			return
		}
		n.logger.Warn("nobody can log in yet: the first administrator can't be made", "why", err)
		select {
		case <-time.After(administratorRetry):
		case <-ctx.Done():
		}
	}
}

// makeAdministrator gives the password of one that it made, or "".
func (n *Node) makeAdministrator(ctx context.Context, passwords *auth.Checker) (password string, err error) {
	roles := n.cluster.Catalog().Roles // looked at once: an administrator that another node makes during the hashing has not lost its rights
	if administrated(roles) {
		return "", nil
	}
	password = rand.Text()
	hash, err := passwords.Hash(ctx, password)
	if err != nil {
		return "", err
	}
	yes := true
	ch := &schema.Change{Op: schema.CreateRole, Name: firstAdministrator, IfExists: true, Role: schema.RoleDef{Hash: &hash, Login: &yes, Superuser: &yes}}
	if _, ok := roles.Role(firstAdministrator); ok { // it lost its rights
		ch.Op = schema.AlterRole
	}
	if _, _, err := n.cluster.ChangeSchema(ctx, ch); err != nil {
		return "", err
	}
	if made, ok := n.cluster.Catalog().Roles.Role(firstAdministrator); !ok || made.Hash != hash {
		return "", nil // another node was first
	}
	return password, nil
}

// openAudit opens the audit log, if one is set.
func (n *Node) openAudit() (err error) {
	if n.Config.AuditLog == "" {
		return nil
	}
	n.audit, err = audit.Open(audit.Options{File: n.Config.AuditLog, Roles: n.Config.AuditRoles, Keyspaces: n.Config.AuditKeyspaces, Categories: n.Config.AuditCategories,
		Logger: n.logger, Now: n.Host.Wall})
	return err
}

// authenticator checks logins; nil: nobody is asked.
type authenticator func(ctx context.Context, from, user, password string) (string, error)

// authenticators are those of the CQL and the HTTP door. A connection logs in once, and is told of; a request each time, and only who is refused is.
func (n *Node) authenticators(passwords *auth.Checker) (cql, web authenticator) {
	if !n.asksForPasswords() {
		return nil, nil
	}
	if n.audit == nil {
		return passwords.Check, passwords.Check
	}
	told := func(all bool) authenticator {
		return func(ctx context.Context, from, user, password string) (string, error) {
			role, err := passwords.Check(ctx, from, user, password)
			if all || err != nil {
				n.audit.LoggedIn(from, user, err)
			}
			return role, err
		}
	}
	return told(true), told(false)
}

// bearer checks tokens, and tells the audit log of those that are refused.
func (n *Node) bearer(passwords *auth.Checker) func(from, token string) (string, error) {
	return func(from, token string) (string, error) {
		role, err := passwords.Bearer(token)
		if err != nil && n.audit != nil {
			n.audit.LoggedIn(from, "", err)
		}
		return role, err
	}
}

// certified gives the role that a client is by its certificate; "": none.
func (n *Node) certified(c net.Conn) string {
	if !n.Config.CertificateRoles {
		return ""
	}
	if role, ok := n.cluster.Catalog().Roles.Role(certs.ClientName(c)); ok && role.Login {
		return role.Name
	}
	return ""
}

// certifiedCQL is certified for a connection that logs in once.
func (n *Node) certifiedCQL(c net.Conn) string {
	role := n.certified(c)
	if role != "" && n.audit != nil {
		from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
		n.audit.LoggedIn(from, role, nil)
	}
	return role
}

// openCertificate reads the node's certificate, if it has one.
func (n *Node) openCertificate() (err error) {
	if n.Config.TLSCert == "" {
		return nil
	}
	n.certificate, err = certs.Open(certs.Files{Cert: n.Config.TLSCert, Key: n.Config.TLSKey, CA: n.Config.TLSCA}, n.logger)
	if err != nil || n.Config.InternodeEncryption == "none" {
		return err
	}
	n.peering = &certs.Peering{Keeper: n.certificate, Required: n.Config.InternodeEncryption == "all", Logger: n.logger}
	return n.certificate.Check()
}

// guardPeers wraps the listener for other nodes.
func (n *Node) guardPeers(l net.Listener) net.Listener {
	if l = n.guardNodes(l); n.peering != nil {
		return n.peering.Listener(l)
	}
	return l
}

// dialPeers is how other nodes are connected to; nil: by TCP alone.
func (n *Node) dialPeers() func(context.Context, *net.Dialer, string) (net.Conn, error) {
	if n.peering == nil {
		return nil
	}
	return n.peering.Dial
}

// encrypted puts TLS before a clients' door, as it is set. refusal is what clients without it are told.
func (n *Node) encrypted(l net.Listener, refusal []byte) net.Listener {
	if n.Config.ClientEncryption == "none" {
		return l
	}
	return n.tlsDoor(l, refusal, n.Config.ClientEncryption == "optional")
}

func (n *Node) tlsDoor(l net.Listener, refusal []byte, plain bool) net.Listener {
	return &certs.Door{Listener: l, Config: n.certificate.ForClients(n.Config.RequireClientAuth), Plain: plain, Refusal: refusal,
		Refused: certs.Sometimes(func(from net.Addr, err error) {
			n.logger.Info("a client was refused: no TLS connection", "client", from.String(), "port", l.Addr().String(), "why", err)
		})}
}

// What clients hear that come without TLS where it is required.
const wantsTLS = "this port wants TLS (client_encryption: required)"

var (
	plainCQL = func() []byte {
		h := wire.Header{Version: wire.V4, Response: true, Op: wire.OpError}
		return wire.EndFrame(wire.Errorf(wire.CodeProtocol, wantsTLS).Append(wire.BeginFrame(nil, h), h.Version), 0)
	}()
	plainHTTP = []byte("HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" + wantsTLS + "\n")
)

// administrated says whether a superuser can log in.
func administrated(roles *schema.Roles) bool {
	for _, name := range roles.Names() {
		if one, _ := roles.Role(name); one.Login && one.Hash != "" && roles.Access(name).Superuser {
			return true
		}
	}
	return false
}
