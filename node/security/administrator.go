package security

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// FirstAdministrator is the role that is made where nobody could log in to make another.
const FirstAdministrator = "admin"

// administratorRetry is how long to wait after the metadata log couldn't decide on the first administrator.
const administratorRetry = 2 * time.Second

// administratorWait is how long the holder of the CA key waits for the first administrator of a new cluster.
const administratorWait = 4 * time.Second

// keyHolder returns the login of a client that has the CA key: the first administrator, or else the first superuser by
// name who may log in. It is nil if there is none.
func (g *Guard) keyHolder() *auth.Login {
	select {
	case <-g.administrated:
	case <-time.After(administratorWait):
	}
	roles := g.Roles()
	for _, name := range append([]string{FirstAdministrator}, slices.Sorted(slices.Values(roles.Names()))...) {
		if role, ok := roles.Role(name); ok && role.Login && roles.Access(name).Superuser {
			return g.Passwords.Certified(name)
		}
	}
	return nil
}

// EnsureAdministrator creates a first administrator if passwords are required and no superuser can log in. All nodes of
// a cluster may try. The metadata log accepts one attempt, and only that node knows the password.
func (g *Guard) EnsureAdministrator(ctx context.Context) {
	defer close(g.administrated)
	for ctx.Err() == nil {
		made, err := g.makeAdministrator(ctx)
		if made != "" && g.Administrator != nil {
			g.Administrator(FirstAdministrator, made)
		}
		if err == nil {
			return
		}
		g.Logger.Warn("cannot create the initial superuser yet, so nobody can log in; retrying", "why", err)
		_ = clock.Sleep(ctx, administratorRetry) // the loop checks ctx
	}
}

// makeAdministrator gives the password of one that it made, or "".
func (g *Guard) makeAdministrator(ctx context.Context) (password string, err error) {
	roles := g.Roles() // looked at once: an administrator that another node makes during the hashing has not lost its rights
	if administrated(roles) {
		return "", nil
	}
	password = rand.Text()
	hash, err := g.Passwords.Hash(ctx, password)
	if err != nil {
		return "", err
	}
	yes := true
	ch := &schema.Change{Op: schema.CreateRole, Name: FirstAdministrator, IfExists: true, Role: schema.RoleDef{Hash: &hash, Login: &yes, Superuser: &yes}}
	if _, ok := roles.Role(FirstAdministrator); ok { // it lost its rights
		ch.Op = schema.AlterRole
	}
	if _, _, err := g.ChangeSchema(ctx, ch); err != nil {
		return "", err
	}
	if made, ok := g.Roles().Role(FirstAdministrator); !ok || schema.BcryptOf(made.Hash) != schema.BcryptOf(hash) {
		return "", nil // another node was first
	}
	return password, nil
}

// administrated says whether a superuser can log in.
func administrated(roles *schema.Roles) bool {
	for _, name := range roles.Names() {
		if one, _ := roles.Role(name); one.Login && one.Hash != "" && roles.Access(name).Superuser {
			return true
		}
	}
	return false
}
