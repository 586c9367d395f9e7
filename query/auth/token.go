package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A token is kept nowhere. In base64url:
//
//	| HMAC-SHA-256 of the rest and of the role's password hash | end, Unix seconds, u64 BE | role |
const tokenHead = sha256.Size + 8

// secrets are those that tokens are signed by, the first one now.
func (c *Checker) secrets() (all [][]byte) {
	if c.Secrets != nil {
		all = append(all, c.Secrets()...)
	}
	return append(all, c.key[:])
}

func signature(secret []byte, role *schema.Role, end uint64) []byte {
	h := hmac.New(sha256.New, secret)
	h.Write(fmt.Appendf(nil, "token %d %q %q", end, role.Name, role.Hash))
	return h.Sum(nil)
}

// Token stands for a role's password until an end, or until that changes.
func (c *Checker) Token(name string, end time.Time) (string, error) {
	role, ok := c.roles().Role(name)
	if !ok || role.Hash == "" { // nothing would tell it from a later role of that name
		return "", wire.Errorf(wire.CodeUnauthorized, "tokens are issued only to roles that have a password")
	}
	raw := binary.BigEndian.AppendUint64(signature(c.secrets()[0], role, uint64(end.Unix())), uint64(end.Unix()))
	return base64.RawURLEncoding.EncodeToString(append(raw, role.Name...)), nil
}

var errToken = wire.Errorf(wire.CodeCredentials, "the token is not valid on this node: its role has changed, "+
	"or it was issued by another node or before a restart; get a new token with POST /v1/token")

var errExpired = wire.Errorf(wire.CodeCredentials, "the token has expired; get a new token with POST /v1/token")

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
	end := binary.BigEndian.Uint64(raw[sha256.Size:])
	for _, secret := range c.secrets() {
		if !hmac.Equal(raw[:sha256.Size], signature(secret, role, end)) {
			continue
		}
		if time.Now().Unix() >= int64(end) {
			return nil, errExpired
		}
		login := c.login(role)
		login.expires, login.hash = time.Unix(int64(end), 0), role.Hash
		return login, nil
	}
	return nil, errToken
}
