package auth

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// cluster is a catalog whose roles change.
type cluster struct{ atomic.Pointer[schema.Catalog] }

func (c *cluster) roles() *schema.Roles { return c.Load().Roles }

func (c *cluster) set(t *testing.T, op schema.Op, name, password string, login bool) {
	t.Helper()
	b, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	hash := string(b)
	next, _, err := c.Load().Apply(&schema.Change{Op: op, Name: name, Role: schema.RoleDef{Hash: &hash, Login: &login}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	c.Store(next)
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{}
	c.Store(schema.Empty())
	c.set(t, schema.CreateRole, "ann", "right", true)
	return c
}

func refusal(err error) string {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Message
	}
	return ""
}

func TestCheck(t *testing.T) {
	cluster := newCluster(t)
	c := New(cluster.roles)
	check := func(user, password, want string) {
		t.Helper()
		role, err := c.Check(t.Context(), "127.0.0.1", user, password)
		if refusal(err) != want || (err == nil) != (role != nil && role.Role == user) {
			t.Errorf("%s, %s: %v, %v, want %q", user, password, role, err, want)
		}
	}
	const wrong = "Provided username ann and/or password are incorrect"
	check("ann", "right", "")
	check("ann", "wrong", wrong)
	check("ann", "", wrong)
	check("bob", "cassandra", "Provided username bob and/or password are incorrect") // the password of nobody's hash
	cluster.set(t, schema.AlterRole, "ann", "new", true)
	check("ann", "right", wrong) // which was known
	check("ann", "new", "")
	cluster.set(t, schema.AlterRole, "ann", "new", false)
	check("ann", "new", "ann is not permitted to log in")
}

// TestGuessing: wrong passwords get a fourth of the time that is there, one client no more than its place, and who logged in before doesn't wait for them.
func TestGuessing(t *testing.T) {
	cluster := newCluster(t)
	synctest.Test(t, func(t *testing.T) {
		c := New(cluster.roles)
		if _, err := c.Check(t.Context(), "127.0.0.2", "ann", "right"); err != nil {
			t.Fatal(err)
		}
		c.slots = make(chan struct{}, 1)
		c.slots <- struct{}{} // somebody's password is being checked
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var all sync.WaitGroup
		for i := range 64 {
			all.Go(func() {
				if _, err := c.Check(ctx, "127.0.0.3", "ann", strconv.Itoa(i)); !MayRetry(err) {
					t.Errorf("a guess that was not checked: %v", err)
				}
			})
		}
		synctest.Wait()
		if _, err := c.Check(t.Context(), "127.0.0.2", "ann", "right"); err != nil {
			t.Error("who is known waits:", err)
		}
		if _, err := c.Check(t.Context(), "127.0.0.4", "ann", "right"); err != nil {
			t.Error("who is known waits at another address:", err)
		}
		soon, stop := context.WithTimeout(t.Context(), time.Second/2)
		defer stop()
		if _, err := c.Check(soon, "127.0.0.3", "ann", "right"); !MayRetry(err) {
			t.Error("a right guess is told from wrong ones without a turn:", err)
		}
		all.Wait()
		wantIdle(t, c)
	})
}

// TestRests: an address that tries one password after another waits longer and longer, one that repeats itself doesn't, and neither is kept.
func TestRests(t *testing.T) {
	cluster := newCluster(t)
	synctest.Test(t, func(t *testing.T) {
		c := New(cluster.roles)
		took := func(password string) time.Duration {
			began := time.Now()
			if _, err := c.Check(t.Context(), "127.0.0.2", "ann", password); (err == nil) != (password == "right") || MayRetry(err) {
				t.Errorf("%s: %v", password, err)
			}
			return time.Since(began)
		}
		for i, want := range []time.Duration{0, 100, 200, 400, 800, 1600, 3200, 4000, 4000} {
			if got := took(strconv.Itoa(i)); got != want*time.Millisecond {
				t.Errorf("guess %d waited %v, want %d ms", i, got, want)
			}
		}
		took("right")
		synctest.Wait()
		var pool sync.WaitGroup
		for range 20 {
			pool.Go(func() {
				if got := took("outdated"); got > firstRest {
					t.Errorf("one of a pool waited %v", got)
				}
			})
		}
		pool.Wait()
		wantIdle(t, c)
	})
}

func TestCheckHash(t *testing.T) {
	for hash, ok := range map[string]bool{nobody: true, "x": false, "$2a$31$JSJEMFm6GeaW9XxT5JIheuEtPvat6i7uKbnTcxX3c1wshIIsGyUtG": false} {
		if err := CheckHash(hash); (err == nil) != ok {
			t.Errorf("%s: %v", hash, err)
		}
	}
}
