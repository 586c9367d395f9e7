package auth

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// checkTime is the virtual time of one check by a timedChecker.
const checkTime = 50 * time.Millisecond

// timedChecker has one slot, and the roles "0" to "39" with the password "right".
type timedChecker struct {
	*Checker
	checks atomic.Int64
}

func withTimedChecker(t *testing.T, test func(t *testing.T, c *timedChecker)) {
	roles := newCluster(t)
	for i := range 40 {
		roles.set(t, schema.CreateRole, strconv.Itoa(i), "right", true)
	}
	synctest.Test(t, func(t *testing.T) {
		c := &timedChecker{Checker: New(roles.roles)}
		c.slots = make(chan struct{}, 1)
		test(t, c)
		wantIdle(t, c.Checker)
	})
}

// try is Check with a comparison that takes virtual time.
func (c *timedChecker) try(ctx context.Context, from, user, password string) error {
	_, err := c.admit(ctx, from, user, c.withPassword(user), password, func(ctx context.Context, digest [32]byte) (bool, error) {
		return c.inSlot(ctx, digest, func() bool {
			c.checks.Add(1)
			time.Sleep(checkTime)
			return password == "right"
		})
	})
	return err
}

// wantIdle lets all rests end, in virtual time.
func wantIdle(t *testing.T, c *Checker) {
	t.Helper()
	time.Sleep(lastRest)
	synctest.Wait()
	if queues, attempts := len(c.queues.entries), len(c.attempts.entries); queues+attempts != 0 {
		t.Errorf("%d queues and %d attempts are kept for clients that are gone", queues, attempts)
	}
}

func TestCrowdCostsOneCheckForEachRole(t *testing.T) {
	for _, crowd := range []struct{ roles, addresses int }{{1, 1}, {40, 1}, {40, 2000}} {
		t.Run(fmt.Sprintf("%+v", crowd), func(t *testing.T) {
			withTimedChecker(t, func(t *testing.T, c *timedChecker) {
				began := time.Now()
				var all sync.WaitGroup
				var refused atomic.Int64
				for i := range 2000 {
					all.Go(func() {
						if c.try(t.Context(), strconv.Itoa(i%crowd.addresses), strconv.Itoa(i%crowd.roles), "right") != nil {
							refused.Add(1)
						}
					})
				}
				all.Wait()
				if took := time.Since(began); refused.Load() > 0 || took != time.Duration(crowd.roles)*checkTime {
					t.Errorf("%d were refused, and %d checks took %v", refused.Load(), c.checks.Load(), took)
				}
			})
		})
	}
}

func TestGuesserDelaysOtherRolesOfItsAddressByOneRest(t *testing.T) {
	withTimedChecker(t, func(t *testing.T, c *timedChecker) {
		ctx, stop := context.WithCancel(t.Context())
		var guessers, all sync.WaitGroup
		for i := range 200 {
			guessers.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					_ = c.try(ctx, "nat", "ann", fmt.Sprint(i, " ", n))
				}
			})
		}
		time.Sleep(time.Minute + time.Millisecond)
		if guesses := c.checks.Load(); guesses > int64(6+time.Minute/lastRest) {
			t.Errorf("%d guesses were checked in a minute", guesses)
		}
		began := time.Now()
		for i := range 1000 {
			all.Go(func() {
				if err := c.try(t.Context(), "nat", strconv.Itoa(i%10), "right"); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took > lastRest+11*checkTime {
			t.Errorf("the logins took %v", took)
		}
		stop()
		guessers.Wait()
	})
}

func TestOutdatedPasswordsAreCheckedOnce(t *testing.T) {
	withTimedChecker(t, func(t *testing.T, c *timedChecker) {
		began := time.Now()
		var all sync.WaitGroup
		for i := range 1000 {
			all.Go(func() {
				password := []string{"right", "old", "older"}[i%3]
				for range 3 {
					if err := c.try(t.Context(), "nat", "ann", password); (err == nil) != (password == "right") || MayRetry(err) {
						t.Errorf("%s: %v", password, err)
					}
				}
			})
		}
		all.Wait()
		if took := time.Since(began); c.checks.Load() != 3 || took > time.Second {
			t.Errorf("%d checks took %v", c.checks.Load(), took)
		}
	})
}

// A password that is known from another address needs no slot, so a guesser could hang up on each slow reply.
func TestHangingUpDoesNotSpeedUpGuessing(t *testing.T) {
	withTimedChecker(t, func(t *testing.T, c *timedChecker) {
		if err := c.try(t.Context(), "app", "ann", "right"); err != nil {
			t.Fatal(err)
		}
		c.slots <- struct{}{}
		for _, guess := range []string{"wrong", "right"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if err := c.try(ctx, "guesser", "ann", guess); !MayRetry(err) {
				t.Errorf("%s: %v", guess, err)
			}
			cancel()
		}
	})
}

func TestLoginWaitsForMaxWait(t *testing.T) {
	withTimedChecker(t, func(t *testing.T, c *timedChecker) {
		c.slots <- struct{}{}
		began := time.Now()
		if err := c.try(t.Context(), "app", "ann", "right"); !MayRetry(err) || time.Since(began) != MaxWait {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestNodeWithStaleRolesCallsNoPasswordWrong(t *testing.T) {
	roles := newCluster(t)
	synctest.Test(t, func(t *testing.T) {
		c := New(roles.roles)
		stale := errors.New("cut off")
		c.Stale = func() error { return stale }
		if _, err := c.Check(t.Context(), "app", "ann", "right"); err != nil {
			t.Error(err)
		}
		for _, user := range []string{"ann", "bob"} {
			if _, err := c.Check(t.Context(), "app", user, "new"); !MayRetry(err) {
				t.Errorf("%s: %v", user, err)
			}
		}
		var waiting sync.WaitGroup
		waiting.Go(func() {
			if _, err := c.Check(t.Context(), "app", "cat", "new"); !MayRetry(err) {
				t.Error("a role that arrived during its login:", err)
			}
		})
		synctest.Wait()
		roles.set(t, schema.CreateRole, "cat", "new", true)
		stale = nil
		waiting.Wait()
		if _, err := c.Check(t.Context(), "app", "cat", "new"); err != nil {
			t.Error(err)
		}
		if _, err := c.Check(t.Context(), "app", "bob", "new"); err == nil || MayRetry(err) {
			t.Error("an unknown role on a current node:", err)
		}
		wantIdle(t, c)
	})
}
