package security

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/feature"
)

// Tokens issues and ends the bearer tokens of a node's clients.
type Tokens struct {
	Guard *Guard
	// Version returns the cluster version.
	Version func() byte
}

// Issue returns a token that stands for a role's password until some time.
func (t Tokens) Issue(role string, end time.Time) (string, error) {
	return t.Guard.Passwords.Token(role, end, feature.Logout.In(t.Version()))
}

// End returns once all live nodes refuse a token. The others learn of it from the metadata log.
func (t Tokens) End(ctx context.Context, client, role, token string) error {
	change, err := t.Guard.Passwords.EndOf(token)
	if err == nil {
		_, _, err = t.Guard.ChangeSchema(ctx, change)
	}
	if t.Guard.Audit != nil {
		t.Guard.Audit.LoggedOut(client, role, err)
	}
	return err
}
