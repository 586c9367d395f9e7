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
	// maxKnown right logins are remembered, each by itself and with each of its addresses, and as many wrong ones.
	maxKnown = 100_000
	// restFactor: after a wrong password nothing is checked for so many times as long as that took, so that guessing gets a fourth of a core.
	restFactor = 3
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
	// Stale returns why the cluster may have roles or passwords that this node has not learned yet. It may be nil.
	Stale func() error

	roles func() *schema.Roles
	key   [32]byte
	slots chan struct{}

	decoys atomic.Pointer[decoys]

	right, wrong digests // apart, so that guesses cannot displace the right logins
	queues       shared[*queue]
	attempts     shared[*attempt]
}

// New makes a Checker of the roles that there are at a time.
func New(roles func() *schema.Roles) *Checker {
	c := &Checker{roles: roles, slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/4))}
	_, _ = rand.Read(c.key[:]) // it never fails
	return c
}

// nobody is the hash that the passwords of roles are held against which aren't there: it takes as long, so that time doesn't tell who is.
const nobody = "$2a$10$JSJEMFm6GeaW9XxT5JIheuEtPvat6i7uKbnTcxX3c1wshIIsGyUtG"

// Check gives the login of a name and a password. from is the client's address, without its port. Errors are *wire.Error, in Cassandra's words.
// A listener must not report an error as a wrong password if MayRetry accepts it.
func (c *Checker) Check(ctx context.Context, from, user, password string) (*Login, error) {
	role := c.withPassword(user)
	hash := schema.BcryptOf(hashOf(role))
	return c.admit(ctx, from, user, role, "password"+password, func(ctx context.Context, digest [32]byte) (bool, error) {
		return c.inSlot(ctx, digest, func() bool {
			return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil && role != nil
		})
	})
}

// withPassword returns the role of a name, or nil if there is none with a password.
func (c *Checker) withPassword(user string) *schema.Role {
	if role, ok := c.roles().Role(user); ok && role.Hash != "" {
		return role
	}
	return nil
}

func hashOf(role *schema.Role) string {
	if role == nil {
		return nobody
	}
	return role.Hash
}

var errChanged = wire.Errorf(wire.CodeBootstrapping, "the role has changed during the login; try again")

// comparison reports whether a client's secret is that of an existing role. digest identifies the name and the secret.
type comparison func(ctx context.Context, digest [32]byte) (good bool, err error)

// admit gives the login of a role if compare accepts the client's secret. role is the result of withPassword
// when the login began.
func (c *Checker) admit(ctx context.Context, from, user string, role *schema.Role, secret string, compare comparison) (*Login, error) {
	hash := hashOf(role)
	// Only an address that has given this password before skips its queue. Else a quick answer would confirm a guess.
	here := c.digest(user, secret, hash, from)
	good, decided := c.verdict(here)
	if !decided {
		c.inTurn(ctx, from, user, here, func(ctx context.Context) (bool, error) {
			digest := c.digest(user, secret, hash)
			if c.right.has(digest) {
				return true, nil
			}
			return compare(ctx, digest)
		})
		good, decided = c.verdict(here)
	}
	if !decided {
		return nil, errBusy
	}
	switch role = c.withPassword(user); {
	case hashOf(role) != hash:
		return nil, errChanged
	case !good || role == nil:
		return nil, c.Doubt(wire.Errorf(wire.CodeCredentials, "Provided username %s and/or password are incorrect", user))
	case !role.Login:
		return nil, c.Doubt(wire.Errorf(wire.CodeCredentials, "%s is not permitted to log in", user))
	}
	return c.login(role), nil
}

// Doubt returns a refusal of credentials as it is, or one that MayRetry accepts if this node's roles may be stale.
func (c *Checker) Doubt(refusal error) error {
	if refusal == nil || c.Stale == nil {
		return refusal
	}
	if why := c.Stale(); why != nil {
		return wire.Errorf(wire.CodeBootstrapping, "the login matches no role on this node, whose roles may be out of "+
			"date: %v; try again, or use another node", why)
	}
	return refusal
}

func (c *Checker) digest(parts ...string) (sum [32]byte) {
	h := hmac.New(sha256.New, c.key[:])
	for _, p := range parts {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(p))))
		h.Write([]byte(p))
	}
	return [32]byte(h.Sum(nil))
}

// inSlot waits for a slot, and then compares a password with its hash.
func (c *Checker) inSlot(ctx context.Context, digest [32]byte, matches func() bool) (good bool, err error) {
	select {
	case c.slots <- struct{}{}:
	case <-ctx.Done():
		return false, errBusy
	}
	began := time.Now()
	if c.right.has(digest) || matches() { // another address may have been first
		c.right.add(digest)
		<-c.slots
		return true, nil
	}
	time.AfterFunc(restFactor*time.Since(began), func() { <-c.slots })
	return false, nil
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
		return "", wire.Errorf(wire.CodeOverloaded, "too many logins are in progress: try again later")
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
