package auth

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func wantEnd(t *testing.T, l *Login, want string) {
	t.Helper()
	if got := refusal(l.Check()); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// reload replaces the catalog by its snapshot, as on a node that was far behind.
func (c *cluster) reload(t *testing.T) {
	t.Helper()
	next, err := schema.DecodeCatalog(c.Load().Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	c.Store(next)
}

func TestLoginEndsWithItsRole(t *testing.T) {
	c := newCluster(t)
	checker := New(c.roles)
	login := checker.Certified("ann")
	c.reload(t)
	wantEnd(t, login, "")
	c.set(t, schema.AlterRole, "ann", "rotated", true)
	wantEnd(t, login, "")
	if n := testing.AllocsPerRun(10, func() { _ = login.Check() }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	c.set(t, schema.AlterRole, "ann", "rotated", false)
	wantEnd(t, login, "not permitted to log in")
	if checker.Certified("ann") != nil {
		t.Error("a certificate logs in as a role without LOGIN")
	}
	c.set(t, schema.DropRole, "ann", "", false)
	wantEnd(t, login, "doesn't exist")
	c.set(t, schema.CreateRole, "ann", "right", true)
	wantEnd(t, login, "created again")
	c.reload(t)
	wantEnd(t, login, "created again")
}

func TestLoginEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		checker := New(c.roles)
		bearer := func() *Login {
			token, _ := checker.Token("ann", time.Now().Add(time.Hour), true)
			login, err := checker.Bearer(token)
			if err != nil {
				t.Fatal(err)
			}
			wantEnd(t, login, "")
			return login
		}
		login := bearer()
		time.Sleep(time.Hour)
		wantEnd(t, login, "expired")
		login = bearer()
		c.set(t, schema.AlterRole, "ann", "rotated", true)
		wantEnd(t, login, "its role has changed")
	})
}
