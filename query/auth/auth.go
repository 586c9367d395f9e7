// Package auth authenticates clients: it checks passwords against the roles in the catalog, and issues and checks
// tokens. It may import query/wire and vnodes/schema. Start reading at Checker.
package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Limits. A check of a password that isn't known yet takes about 50 ms of one core, on purpose: who steals hashes shall need as long for each guess.
const (
	cost = 10
	// MaxCost of a hash that somebody brings: a check of it takes four times as long.
	MaxCost = 12
	// MaxPassword, in bytes, is what bcrypt looks at.
	MaxPassword = 72
	// maxWaiting checks of one client's address, and maxClients addresses with any; one more is refused at once.
	maxWaiting = 32
	maxClients = 1024
	// maxKnown good logins are remembered, each by itself and with each of its addresses.
	maxKnown = 100_000
	// restFactor: after a wrong password nothing is checked for so many times as long as that took, so that guessing gets a fourth of a core.
	restFactor = 3
	// firstRest is how long an address waits behind a wrong password. It doubles, up to lastRest, while the next comes before the rest is over.
	firstRest = 100 * time.Millisecond
	lastRest  = 4 * time.Second
)

// Checker checks logins. Safe for concurrent use.
//
// Only few passwords are checked at a time, and one of each client's address, so that who guesses neither takes the node's processors nor the place of others. Who logged in before is known
// by a digest under a key that no other process has: a thousand connections that come back at once cost one check. The digest covers the hash, so a changed password is a new one.
type Checker struct {
	// Secrets are those that all nodes share, so that a token counts on each; nil: none.
	Secrets func() [][]byte
	// NodeSecret is this node's own, for access keys where the cluster has no secret; nil: they end with the process.
	NodeSecret []byte

	roles func() *schema.Roles
	key   [32]byte
	slots chan struct{}

	decoys atomic.Pointer[decoys]

	mu      sync.Mutex
	known   map[[32]byte]struct{}
	clients map[string]*client
}

// client is an address that passwords are checked for.
type client struct {
	turn    chan struct{}
	waiting int

	// These belong to who has the turn.
	rest  time.Duration
	wrong [32]byte // the digest of the last wrong login
}

// New makes a Checker of the roles that there are at a time.
func New(roles func() *schema.Roles) *Checker {
	c := &Checker{roles: roles, slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/4)), known: map[[32]byte]struct{}{}, clients: map[string]*client{}}
	_, _ = rand.Read(c.key[:]) // it never fails
	return c
}

// nobody is the hash that the passwords of roles are held against which aren't there: it takes as long, so that time doesn't tell who is.
const nobody = "$2a$10$JSJEMFm6GeaW9XxT5JIheuEtPvat6i7uKbnTcxX3c1wshIIsGyUtG"

// Check gives the login of a name and a password. from is the client's address, without its port. Errors are *wire.Error, in Cassandra's words.
func (c *Checker) Check(ctx context.Context, from, user, password string) (*Login, error) {
	role, ok := c.roles().Role(user)
	hash := nobody
	if ok && role.Hash != "" {
		hash = schema.BcryptOf(role.Hash)
	} else {
		role = nil
	}
	return c.admit(ctx, from, user, role, "password"+password, func(digest [32]byte) (bool, error) {
		return c.compare(ctx, digest, hash, password)
	})
}

// comparison reports whether a client's secret is right. digest identifies the attempt.
type comparison func(digest [32]byte) (good bool, err error)

// admit gives the login of a role if compare accepts the client's secret. role is nil if the name has no password.
func (c *Checker) admit(ctx context.Context, from, user string, role *schema.Role, secret string, compare comparison) (*Login, error) {
	ok, hash := role != nil, nobody
	if ok {
		hash = role.Hash
	}
	// Only an address that has given this password before skips its line: else a quick yes among quick refusals would tell who guesses that he is right.
	if here := c.digest(user, secret, hash, from); !c.isKnown(here) {
		good, err := c.inTurn(ctx, from, c.digest(user, secret, hash), compare)
		if err != nil {
			return nil, err
		}
		if good {
			c.remember(here)
		}
		ok = ok && good
	}
	switch {
	case !ok:
		return nil, wire.Errorf(wire.CodeCredentials, "Provided username %s and/or password are incorrect", user)
	case !role.Login:
		return nil, wire.Errorf(wire.CodeCredentials, "%s is not permitted to log in", user)
	}
	return c.login(role), nil
}

func (c *Checker) digest(parts ...string) (sum [32]byte) {
	h := hmac.New(sha256.New, c.key[:])
	for _, p := range parts {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(p))))
		h.Write([]byte(p))
	}
	return [32]byte(h.Sum(nil))
}

func (c *Checker) isKnown(digest [32]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.known[digest]
	return ok
}

func (c *Checker) remember(digest [32]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.known) >= maxKnown {
		clear(c.known)
	}
	c.known[digest] = struct{}{}
}

// inTurn checks a password when it is its address's turn.
func (c *Checker) inTurn(ctx context.Context, from string, digest [32]byte, compare comparison) (good bool, err error) {
	one, err := c.enter(from)
	if err != nil {
		return false, err
	}
	select {
	case one.turn <- struct{}{}:
	case <-ctx.Done():
		c.leave(from, one)
		return false, busy
	}
	next := func() {
		<-one.turn
		c.leave(from, one)
	}
	if good = c.isKnown(digest); good || digest == one.wrong { // a pool with an outdated password isn't guessing
		next()
		return good, nil
	}
	if good, err = compare(digest); good || err != nil {
		next()
		return good, err
	}
	one.wrong, one.rest = digest, min(max(2*one.rest, firstRest), lastRest)
	time.AfterFunc(one.rest, next)
	return false, nil
}

// compare waits for a slot, and then for the check.
func (c *Checker) compare(ctx context.Context, digest [32]byte, hash, password string) (good bool, err error) {
	select {
	case c.slots <- struct{}{}:
	case <-ctx.Done():
		return false, busy
	}
	if c.isKnown(digest) { // another address was first
		<-c.slots
		return true, nil
	}
	began := time.Now()
	if good = bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil; good {
		c.remember(digest)
		<-c.slots
		return true, nil
	}
	time.AfterFunc(restFactor*time.Since(began), func() { <-c.slots })
	return false, nil
}

// busy is answered to who is one too many.
var busy = wire.Errorf(wire.CodeOverloaded, "too many logins are in progress: try again later")

func (c *Checker) enter(from string) (*client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.clients[from]
	if one == nil {
		if len(c.clients) >= maxClients {
			return nil, busy
		}
		one = &client{turn: make(chan struct{}, 1)}
		c.clients[from] = one
	}
	if one.waiting >= maxWaiting {
		return nil, busy
	}
	one.waiting++
	return one, nil
}

func (c *Checker) leave(from string, one *client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if one.waiting--; one.waiting == 0 {
		delete(c.clients, from)
	}
}

// Hash makes a password's hash, with its SCRAM verifier (see schema.SplitHash). It waits for a slot.
func (c *Checker) Hash(ctx context.Context, password string) (string, error) {
	if len(password) > MaxPassword {
		return "", wire.Errorf(wire.CodeInvalid, "A password may have at most %d bytes, "+
			"but this one has %d", MaxPassword, len(password))
	}
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return "", busy
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), cost)
	if err != nil {
		return "", err
	}
	verifier, err := newVerifier(password)
	return strings.TrimSpace(string(hash) + " " + verifier), err
}

// CheckHash refuses what is no hash of a password, or one that would take too long to check.
func CheckHash(hash string) error {
	hash, verifier := schema.SplitHash(hash)
	_, valid := parseVerifier(verifier)
	switch n, err := bcrypt.Cost([]byte(hash)); {
	case verifier != "" && !valid:
		return wire.Errorf(wire.CodeInvalid, "The SCRAM verifier after the hashed password is not valid")
	case err != nil:
		return wire.Errorf(wire.CodeInvalid, "Invalid hashed password value. Please use jBcrypt.")
	case n > MaxCost:
		return wire.Errorf(wire.CodeInvalid, "The hashed password has a cost of %d, at most %d is allowed: logins would take too long", n, MaxCost)
	}
	return nil
}
