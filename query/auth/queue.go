package auth

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/wire"
)

// Limits of waiting. The number of waiting logins has none of its own: each has a connection, and those are limited.
const (
	// MaxWait is how long a login waits for its check. Its client is then told to try again.
	MaxWait = 10 * time.Second
	// firstRest is how long an address waits behind a wrong password. It doubles, up to lastRest, while the next comes
	// before the rest is over.
	firstRest = 100 * time.Millisecond
	lastRest  = 4 * time.Second
)

var errBusy = wire.Errorf(wire.CodeOverloaded,
	"too many logins are in progress, so the password was not checked; try again")

// MayRetry reports whether a login has failed because of the node's state, so that the same password may succeed later.
func MayRetry(err error) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && (e.Code == wire.CodeOverloaded || e.Code == wire.CodeBootstrapping)
}

// queue admits one login at a time, in the order of arrival.
type queue struct {
	turn chan struct{}
	rest time.Duration // of an address; it belongs to the login that has the turn
}

func newQueue() *queue { return &queue{turn: make(chan struct{}, 1)} }

// attempt is shared by the waiting logins with the same address, name and secret. One check decides them all.
type attempt struct {
	decided context.Context
	decide  context.CancelFunc
}

func newAttempt() *attempt {
	decided, decide := context.WithCancel(context.Background())
	return &attempt{decided, decide}
}

// shared keeps a value for each key that is in use. The zero value is empty, and is safe for concurrent use.
type shared[V any] struct {
	mu      sync.Mutex
	entries map[[32]byte]*sharedEntry[V]
}

type sharedEntry[V any] struct {
	value V
	users int
}

// use returns the value of a key, which is forgotten when all its users have called release.
func (s *shared[V]) use(key [32]byte, create func() V) (value V, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[key]
	if e == nil {
		if s.entries == nil {
			s.entries = map[[32]byte]*sharedEntry[V]{}
		}
		e = &sharedEntry[V]{value: create()}
		s.entries[key] = e
	}
	e.users++
	return e.value, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if e.users--; e.users == 0 {
			delete(s.entries, key)
		}
	}
}

// awaitTurn waits in the queue of a key. It returns nil if ctx ends first, and otherwise pass must follow.
func (c *Checker) awaitTurn(ctx context.Context, key [32]byte) (pass func()) {
	q, release := c.queues.use(key, newQueue)
	select {
	case q.turn <- struct{}{}:
		return func() {
			<-q.turn
			release()
		}
	case <-ctx.Done():
		release()
		return nil
	}
}

// inTurn waits until an attempt has a verdict, or MaxWait has passed. here identifies the attempt with its address.
//
// A login queues first with those of the same address and name, and then with those of its address. So a name has one
// place in the address's queue, and its wrong passwords delay another name by one rest.
func (c *Checker) inTurn(ctx context.Context, from, user string, here [32]byte, check func(context.Context) (bool, error)) {
	ctx, cancel := context.WithTimeout(ctx, MaxWait)
	defer cancel()
	a, release := c.attempts.use(here, newAttempt)
	defer release()
	defer context.AfterFunc(a.decided, cancel)()
	if _, decided := c.verdict(here); decided { // since the caller has looked
		return
	}
	address, leave := c.queues.use(c.digest(from), newQueue) // its rest must outlast the wait in the name's queue
	defer leave()
	passName := c.awaitTurn(ctx, c.digest(from, user))
	if passName == nil {
		return
	}
	passAddress := c.awaitTurn(ctx, c.digest(from))
	if passAddress == nil {
		passName()
		return
	}
	pass := func() {
		passAddress()
		passName()
	}
	if _, decided := c.verdict(here); decided || ctx.Err() != nil {
		pass()
		return
	}
	switch good, err := check(ctx); {
	case err != nil: // a password that is known from another address would not have waited, so this was a guess too
		time.AfterFunc(firstRest, pass)
	case good:
		c.right.add(here)
		a.decide()
		pass()
	default:
		c.wrong.add(here)
		a.decide()
		address.rest = min(max(2*address.rest, firstRest), lastRest)
		time.AfterFunc(address.rest, pass)
	}
}

// verdict returns the result of an attempt's earlier check.
func (c *Checker) verdict(here [32]byte) (good, decided bool) {
	good = c.right.has(here)
	return good, good || c.wrong.has(here)
}

// digests is a set of at most maxKnown. The zero value is empty, and is safe for concurrent use.
type digests struct {
	mu  sync.Mutex
	set map[[32]byte]struct{}
}

func (d *digests) has(digest [32]byte) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.set[digest]
	return ok
}

func (d *digests) add(digest [32]byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.set == nil || len(d.set) >= maxKnown {
		d.set = map[[32]byte]struct{}{}
	}
	d.set[digest] = struct{}{}
}
