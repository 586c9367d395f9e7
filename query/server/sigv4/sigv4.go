// Package sigv4 authenticates HTTP requests that are signed with AWS's Signature Version 4, in the Authorization header
// or in a presigned URL. The APIs of S3 and DynamoDB share it, and each maps a Failure to its own error name. Start
// reading at Verifier.Verify.
//
// A request is verified in three steps: parse.go reads what the client claims, canonical.go computes the text that the
// client must have signed, and Verify compares the signatures. The chunks of a streamed body are verified afterwards, by
// Signed.VerifyChunk.
package sigv4

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Limits, as AWS has them.
const (
	// MaxSkew is how far a request's time may be from the node's.
	MaxSkew = 15 * time.Minute
	// MaxExpires is the longest life of a presigned URL.
	MaxExpires = 7 * 24 * time.Hour
)

// UnsignedPayload stands for the hash of a body that the signature does not cover.
const UnsignedPayload = "UNSIGNED-PAYLOAD"

// Failure is the reason why a request was refused.
type Failure uint8

// The failures.
const (
	Missing        Failure = iota + 1 // the request has no signature
	Malformed                         // the signature lacks a part, or a part is not well formed
	Unsupported                       // it is of another version or algorithm
	NoDate                            // the request has no valid date
	WrongScope                        // the credential is for another service or day
	UnsignedHeader                    // Host or an x-amz- header is not covered by the signature
	UnknownKey                        // no role that may log in has the access key
	Mismatch                          // the signature is wrong
	Skewed                            // the request's time is more than MaxSkew from the node's
	Expired                           // the presigned URL has expired
)

// Error is a refusal. Its message is meant for the client.
type Error struct {
	Failure   Failure
	Message   string
	Presigned bool // the signature was in the URL
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

func failf(f Failure, format string, args ...any) *Error {
	return &Error{Failure: f, Message: fmt.Sprintf(format, args...)}
}

// Verifier verifies the requests of one API. It is safe for concurrent use.
type Verifier struct {
	// Service is the name in a credential's scope: "s3" or "dynamodb". Every region is accepted.
	Service string
	// Keys looks up an access key: see auth.Checker.SecretOfKey. If it is nil, the node requires no login, and accepts any
	// signature or none. Only a presigned URL's expiry is checked then.
	Keys func(id string) (secret string, login *auth.Login, ok bool)
	// Doubt may turn the refusal of an unknown key into an error that clients retry: see auth.Checker.Doubt. It may be nil.
	Doubt func(refusal error) error
	// Now is the node's clock; nil: time.Now.
	Now func() time.Time
	// Refused is told of each signed request that is refused, for the audit log; it may be nil.
	Refused func(from, role string, err error)

	mu          sync.Mutex
	signingKeys map[keyScope][]byte // that have signed a request
}

// keyScope is what a signing key is derived from.
type keyScope struct{ secret, day, region string }

// maxSigningKeys bounds the signing keys that are kept. Deriving one takes four HMACs.
var maxSigningKeys = sizes.Vary("sigv4.maxSigningKeys", 1024, 1)

// Signed is a request that was accepted. It is not safe for concurrent use.
type Signed struct {
	Login *auth.Login // nil on a node that requires no login

	key      []byte // the signing key; nil: nothing is verified
	scope    string // the request's time and the credential's scope, on two lines
	previous string // the signature that the next chunk's is chained to
}

// PayloadHash returns the hash of a body, as Verify takes it.
func PayloadHash(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:])
}

// Verify authenticates a request. It does not read the body. payloadHash is the last line of the canonical request: the
// PayloadHash of the body, or for S3 the header x-amz-content-sha256, which the caller then has to compare with the
// body. Errors are *Error, or come from Doubt.
func (v *Verifier) Verify(r *http.Request, payloadHash string) (*Signed, error) {
	now := v.now()
	c, failed := parse(r)
	var signed *Signed
	switch {
	case v.Keys == nil:
		signed, failed = &Signed{}, c.checkExpiry(now)
	case failed == nil:
		signed, failed = v.verify(r, c, payloadHash, now)
	}
	if failed == nil {
		return signed, nil
	}
	return nil, v.refuse(r, c, failed)
}

// Precheck refuses what Verify would refuse whatever the body is, such as an unknown access key. A caller that needs the
// body for Verify calls it before reading a large one. REQUIRES: Keys is set.
func (v *Verifier) Precheck(r *http.Request) error {
	c, failed := parse(r)
	if failed == nil {
		_, _, failed = v.secretOf(r, c, v.now())
	}
	if failed == nil {
		return nil
	}
	return v.refuse(r, c, failed)
}

func (v *Verifier) now() time.Time {
	if v.Now != nil {
		return v.Now()
	}
	return time.Now()
}

func (v *Verifier) refuse(r *http.Request, c *claim, failed *Error) error {
	if failed.Failure == Malformed && !c.presigned && !c.time.IsZero() {
		failed = cmp.Or(c.checkTime(v.now()), failed) // AWS reports a wrong time first
	}
	failed.Presigned = c.presigned
	if v.Refused != nil && failed.Failure != Missing {
		from, _, _ := net.SplitHostPort(r.RemoteAddr)
		v.Refused(from, auth.RoleOfKey(c.keyID), wire.Errorf(wire.CodeCredentials, "%s", failed.Message))
	}
	if failed.Failure == UnknownKey && v.Doubt != nil {
		return v.Doubt(failed)
	}
	return failed
}

// secretOf checks all of a claim but its signature, and returns the secret of its access key.
func (v *Verifier) secretOf(r *http.Request, c *claim, now time.Time) (string, *auth.Login, *Error) {
	if c.service != v.Service {
		return "", nil, failf(WrongScope, "the credential is scoped to the service %q, but this port serves %q", c.service, v.Service)
	}
	if failed := c.checkTime(now); failed != nil {
		return "", nil, failed
	}
	if failed := c.checkCoverage(r); failed != nil {
		return "", nil, failed
	}
	secret, login, ok := v.Keys(c.keyID)
	if !ok {
		return "", nil, failf(UnknownKey, "this node does not know the access key: it is mistyped, its role or password has "+
			"changed, or it is valid only on another node; get the role's key with nodedb access-key")
	}
	return secret, login, nil
}

// signingKey returns the key of a scope, and whether it was kept.
func (v *Verifier) signingKey(of keyScope) (key []byte, kept bool) {
	v.mu.Lock()
	key, kept = v.signingKeys[of]
	v.mu.Unlock()
	if !kept {
		key = sign(sign(sign(sign([]byte("AWS4"+of.secret), of.day), of.region), v.Service), terminator)
	}
	return key, kept
}

func (v *Verifier) keep(of keyScope, key []byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.signingKeys == nil || len(v.signingKeys) == maxSigningKeys {
		v.signingKeys = map[keyScope][]byte{}
	}
	v.signingKeys[of] = key
}

func (v *Verifier) verify(r *http.Request, c *claim, payloadHash string, now time.Time) (*Signed, *Error) {
	secret, login, failed := v.secretOf(r, c, now)
	if failed != nil {
		return nil, failed
	}
	of := keyScope{secret, c.day, c.region}
	key, kept := v.signingKey(of)
	s := &Signed{Login: login, key: key, previous: c.signature}
	s.scope = c.time.Format(timeLayout) + "\n" + strings.Join([]string{c.day, c.region, c.service, terminator}, "/")
	for _, path := range canonicalPaths(r.URL, v.Service) {
		if s.matches(c.signature, algorithm, PayloadHash(canonicalRequest(r, c, path, payloadHash))) {
			if !kept {
				v.keep(of, key)
			}
			return s, nil
		}
	}
	return nil, failf(Mismatch, "the request's signature does not match; check the secret access key, and that no proxy "+
		"changes the Host header or the path")
}

// checkExpiry refuses a presigned URL whose time is over.
func (c *claim) checkExpiry(now time.Time) *Error {
	if !c.expires.IsZero() && !now.Before(c.expires) {
		return failf(Expired, "Request has expired: the presigned URL was valid until %s", c.expires.Format(time.RFC3339))
	}
	return nil
}

func (c *claim) checkTime(now time.Time) *Error {
	const advice = "; check the clocks of the client and of the node"
	signed, here := c.time.Format(timeLayout), now.UTC().Format(timeLayout)
	switch {
	case c.time.After(now.Add(MaxSkew)):
		return failf(Skewed, "Signature not yet current: %s is more than %v after %s"+advice, signed, MaxSkew, here)
	case !c.presigned && c.time.Before(now.Add(-MaxSkew)):
		return failf(Skewed, "Signature expired: %s is more than %v before %s"+advice, signed, MaxSkew, here)
	}
	return c.checkExpiry(now)
}

// checkCoverage requires the signature to cover the headers that decide what a request does. Otherwise the holder of a
// presigned URL for an upload could add x-amz-copy-source, and read other objects.
func (c *claim) checkCoverage(r *http.Request) *Error {
	if !slices.Contains(c.headers, "host") {
		return failf(UnsignedHeader, "the header Host must be signed")
	}
	for name := range r.Header {
		name = strings.ToLower(name)
		exempt := name == "x-amz-content-sha256" || name == "x-amz-user-agent" // the first is signed as the payload's hash
		if strings.HasPrefix(name, "x-amz-") && !exempt && !slices.Contains(c.headers, name) {
			return failf(UnsignedHeader, "the header %s is present in the request, but is not signed", name)
		}
	}
	return nil
}

func sign(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// matches reports whether a signature is that of a kind of text, which ends with the given lines.
func (s *Signed) matches(signature, kind string, lines ...string) bool {
	want := sign(s.key, kind+"\n"+s.scope+"\n"+strings.Join(lines, "\n"))
	return hmac.Equal([]byte(hex.EncodeToString(want)), []byte(signature))
}

// Verifies reports whether signatures are checked at all. If not, the caller need not hash chunks.
func (s *Signed) Verifies() bool { return s.key != nil }

// VerifyChunk checks the signature of the next chunk of an aws-chunked body, given the SHA-256 of its data. Each
// signature covers the one before, so chunks can't be dropped or reordered.
func (s *Signed) VerifyChunk(signature string, sum []byte) error {
	return s.chain(signature, algorithm+"-PAYLOAD", PayloadHash(nil), hex.EncodeToString(sum))
}

// VerifyTrailer checks the signature of the headers after the last chunk. Each is given as "name:value\n".
func (s *Signed) VerifyTrailer(signature string, headers []byte) error {
	return s.chain(signature, algorithm+"-TRAILER", PayloadHash(headers))
}

func (s *Signed) chain(signature, kind string, hashes ...string) error {
	if s.Verifies() && !s.matches(signature, kind, append([]string{s.previous}, hashes...)...) {
		return failf(Mismatch, "the signature of a chunk of the body does not match")
	}
	s.previous = signature
	return nil
}
