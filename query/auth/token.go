package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A token is kept nowhere. In base64url:
//
//	| HMAC-SHA-256 of the rest and of the role's password hash | number, u64 BE | role |
//
// The number is the token's end in Unix seconds, followed by randomBits. Release 0.9.0 has only the seconds.
const (
	tokenHead  = sha256.Size + 8
	randomBits = 28
	maxSeconds = 1 << 35
)

// numberOf returns the number of a token of any release, by which schema.Role lists it.
func numberOf(stored uint64) int64 {
	if stored < maxSeconds {
		return int64(stored << randomBits)
	}
	return int64(stored)
}

// secrets are those that tokens are signed by, the first one now.
func (c *Checker) secrets() (all [][]byte) {
	if c.Secrets != nil {
		all = append(all, c.Secrets()...)
	}
	return append(all, c.key[:])
}

func signature(secret []byte, role *schema.Role, number uint64) []byte {
	h := hmac.New(sha256.New, secret)
	h.Write(fmt.Appendf(nil, "token %d %q %q", number, role.Name, role.Hash))
	return h.Sum(nil)
}

// Token stands for a role's password until an end, until that changes, or until a logout. Only a cluster with
// feature.Logout understands a token that is unique.
func (c *Checker) Token(name string, end time.Time, unique bool) (string, error) {
	role, ok := c.roles().Role(name)
	if !ok || role.Hash == "" { // nothing would tell it from a later role of that name
		return "", wire.Errorf(wire.CodeUnauthorized, "tokens are issued only to roles that have a password")
	}
	number := uint64(end.Unix())
	if unique {
		number = number<<randomBits | rand.Uint64N(1<<randomBits)
	}
	raw := binary.BigEndian.AppendUint64(signature(c.secrets()[0], role, number), number)
	return base64.RawURLEncoding.EncodeToString(append(raw, role.Name...)), nil
}

var errToken = wire.Errorf(wire.CodeCredentials, "the token is not valid on this node: its role has changed, "+
	"or it was issued by another node or before a restart; get a new token with POST /v1/token")

var errExpired = wire.Errorf(wire.CodeCredentials, "the token has expired; get a new token with POST /v1/token")

var errLoggedOut = wire.Errorf(wire.CodeCredentials, "a logout has ended the token; get a new token with POST /v1/token")

// Bearer gives the login of a token.
func (c *Checker) Bearer(token string) (*Login, error) {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(raw) < tokenHead {
		return nil, errToken
	}
	role, ok := c.roles().Role(string(raw[tokenHead:]))
	if !ok || !role.Login {
		return nil, errToken
	}
	stored := binary.BigEndian.Uint64(raw[sha256.Size:])
	for _, secret := range c.secrets() {
		if !hmac.Equal(raw[:sha256.Size], signature(secret, role, stored)) {
			continue
		}
		login := c.login(role)
		login.token, login.hash = numberOf(stored), role.Hash
		if err := login.checkToken(role); err != nil {
			return nil, err
		}
		return login, nil
	}
	return nil, errToken
}

func (l *Login) checkToken(role *schema.Role) error {
	switch {
	case role.Hash != l.hash:
		return errToken
	case time.Now().Unix() >= l.token>>randomBits:
		return errExpired
	case role.HasEnded(l.token):
		return errLoggedOut
	}
	return nil
}

// EndOf returns the change of the catalog that ends a valid token.
func (c *Checker) EndOf(token string) (*schema.Change, error) {
	login, err := c.Bearer(token)
	if err != nil {
		return nil, err
	}
	end := &schema.TokenEnd{Number: login.token, Expired: numberOf(uint64(time.Now().Unix()))}
	return &schema.Change{Op: schema.AlterRole, Name: login.Role, Role: schema.RoleDef{EndToken: end}}, nil
}
