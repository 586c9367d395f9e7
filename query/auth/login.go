package auth

import (
	"slices"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Login is a successful authentication. A connection or a streamed result keeps it, and calls Check before each request
// and each page. Immutable.
type Login struct {
	Role string

	roles    func() *schema.Roles // nil: the login never ends
	identity schema.RoleIdentity
	// A login by token also ends with the token.
	token int64  // its number; 0 for other logins
	hash  string // the password hash that the token or the access key was derived from
	// So does a login by an access key, which has a number.
	byKey bool
	key   int64
}

func (c *Checker) login(role *schema.Role) *Login {
	return &Login{Role: role.Name, roles: c.roles, identity: role.Identity()}
}

// Certified returns the login of a client whose verified certificate has this name, or nil if no role with the name may
// log in.
func (c *Checker) Certified(name string) *Login {
	role, ok := c.roles().Role(name)
	if !ok || !role.Login {
		return nil
	}
	return c.login(role)
}

// Check returns a *wire.Error if the login has ended: its role was dropped or may no longer log in, or its token or key
// is no longer valid. A nil Login passes. Check costs one map lookup and allocates nothing.
func (l *Login) Check() error {
	if l == nil || l.roles == nil {
		return nil
	}
	role, ok := l.roles().Role(l.Role)
	switch {
	case !ok:
		return wire.Errorf(wire.CodeUnauthorized, "The role %s doesn't exist any more", l.Role)
	case !role.Is(l.identity):
		return wire.Errorf(wire.CodeUnauthorized, "The role %s was dropped and created again; log in again", l.Role)
	case !role.Login:
		return wire.Errorf(wire.CodeUnauthorized, "%s is not permitted to log in any more", l.Role)
	case l.byKey && (role.Hash != l.hash || !slices.Contains(role.AccessKeys(), l.key)):
		return wire.Errorf(wire.CodeUnauthorized, "The access key was revoked")
	case l.token != 0:
		return l.checkToken(role)
	}
	return nil
}
