package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// AccessKey is a role's credential for the APIs that use AWS's Signature Version 4. Like a token, it is stored nowhere:
// both parts are HMACs of the role's name, its password hash and the key's number under the cluster's secret. A new
// password therefore ends all keys, and the hash alone doesn't reveal them.
//
//	ID      role "." tag     the role's bytes other than letters, digits, "_" and "-" are written as ~XX;
//	                         the tag is 8 bytes of one HMAC, in hex
//	Secret  20 bytes of another HMAC, in hex
//
// The tag tells which of the cluster's secrets was used. It also makes the ID of a role that exists as hard to guess as
// any other, so a refusal doesn't reveal which roles exist.
type AccessKey struct {
	ID, Secret string
	Number     int64 // one of schema.Role.AccessKeys
}

const (
	keyTagBytes    = 8
	keySecretBytes = 20
)

// keySecrets returns the secrets that access keys are derived from, the current one first.
func (c *Checker) keySecrets() (all [][]byte, shared bool) {
	if c.Secrets != nil {
		all = append(all, c.Secrets()...)
	}
	shared = len(all) > 0
	if c.NodeSecret != nil {
		return append(all, c.NodeSecret), shared
	}
	return append(all, c.key[:]), shared
}

func deriveKey(secret []byte, role *schema.Role, number int64) AccessKey {
	part := func(purpose string, size int) string {
		h := hmac.New(sha256.New, secret)
		h.Write(fmt.Appendf(nil, "%s %q %q", purpose, role.Name, role.Hash))
		if number != schema.FirstAccessKey {
			h.Write(fmt.Appendf(nil, " %d", number))
		}
		return hex.EncodeToString(h.Sum(nil)[:size])
	}
	var id strings.Builder
	for _, b := range []byte(role.Name) {
		if 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' || '0' <= b && b <= '9' || b == '_' || b == '-' {
			id.WriteByte(b)
		} else {
			fmt.Fprintf(&id, "~%02X", b)
		}
	}
	return AccessKey{ID: id.String() + "." + part("key id", keyTagBytes), Secret: part("key secret", keySecretBytes), Number: number}
}

// RoleOfKey returns the name of the role that an access key's ID claims to belong to. It verifies nothing.
func RoleOfKey(id string) string {
	escaped, _, _ := strings.Cut(id, ".")
	name, err := url.PathUnescape(strings.ReplaceAll(escaped, "~", "%"))
	if err != nil {
		return ""
	}
	return name
}

// AccessKeys returns a role's access keys, oldest first. shared reports whether they are derived from a secret of the
// cluster; otherwise only this node accepts them.
func (c *Checker) AccessKeys(name string) (keys []AccessKey, shared bool, err error) {
	role, ok := c.roles().Role(name)
	if !ok || role.Hash == "" { // nothing would tell it from a later role of that name
		return nil, false, wire.Errorf(wire.CodeUnauthorized, "access keys are issued only to roles that have a password")
	}
	secrets, shared := c.keySecrets()
	for _, number := range role.AccessKeys() {
		keys = append(keys, deriveKey(secrets[0], role, number))
	}
	return keys, shared, nil
}

// FindKey returns the access key with an ID and its role, or a nil role if no role has that key now.
func (c *Checker) FindKey(id string) (AccessKey, *schema.Role) {
	role, exists := c.roles().Role(RoleOfKey(id))
	if !exists {
		role = &schema.Role{} // the work for one key is done, so that timing tells little
	}
	secrets, _ := c.keySecrets()
	for _, s := range secrets {
		for _, number := range slices.Backward(role.AccessKeys()) {
			if key := deriveKey(s, role, number); hmac.Equal([]byte(key.ID), []byte(id)) && role.Hash != "" {
				return key, role
			}
		}
	}
	return AccessKey{}, nil
}

// SecretOfKey returns the secret of an access key, and the login of a client that proves to know it. ok is false if the
// ID is not a current one of a role that may log in.
func (c *Checker) SecretOfKey(id string) (secret string, login *Login, ok bool) {
	key, role := c.FindKey(id)
	if role == nil || !role.Login {
		return "", nil, false
	}
	login = c.login(role)
	login.byKey, login.key, login.hash = true, key.Number, role.Hash
	return key.Secret, login, true
}
