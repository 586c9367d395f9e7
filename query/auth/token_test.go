package auth

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestTokens(t *testing.T) {
	c := newCluster(t)
	here, there := New(c.roles), New(c.roles)
	counts := func(at *Checker, token string, want bool, why string) {
		t.Helper()
		if role, err := at.Bearer(token); (role != nil && role.Role == "ann") != want || (err == nil) != want {
			t.Errorf("%s: %v, %v", why, role, err)
		}
	}
	here.Secrets = func() [][]byte { return [][]byte{[]byte("shared")} }
	token, _ := here.Token("ann", time.Now().Add(time.Hour), true)
	expired, _ := here.Token("ann", time.Now(), true)
	old, _ := here.Token("ann", time.Now().Add(time.Hour), false)
	counts(here, old, true, "as release 0.9.0 makes it")
	old, _ = here.Token("ann", time.Now(), false)
	counts(here, old, false, "expired, as release 0.9.0 makes it")
	counts(here, token, true, "where it was made")
	counts(here, expired, false, "expired")
	counts(there, token, false, "without the secret")
	there.Secrets = func() [][]byte { return [][]byte{[]byte("newer"), []byte("shared")} }
	counts(there, token, true, "with it")
	for i := range token {
		counts(here, token[:i]+string(token[i]^1)+token[i+1:], false, "changed")
		counts(here, token[:i], false, "cut short")
	}
	c.set(t, schema.AlterRole, "ann", "another", true)
	counts(here, token, false, "after a new password")
	c.set(t, schema.AlterRole, "ann", "another", false)
	token, _ = here.Token("ann", time.Now().Add(time.Hour), true)
	counts(here, token, false, "of who may not log in")
}
