package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// SCRAM is the server's side of one SCRAM-SHA-256 login, without channel binding. Call Challenge, then Verify.
type SCRAM struct {
	checker  *Checker
	user     string
	role     *schema.Role // nil: the exchange is a decoy, and fails at its end
	verifier verifier

	header, nonce string
	transcript    string // the first message of each side
}

// decoys is what logins under unknown names are modelled on. It is the same on all nodes, and after a restart.
type decoys struct {
	roles                 *schema.Roles
	key                   string // the hash of the first role that has one
	passwords, bcryptOnly uint64 // roles
}

func (c *Checker) decoysOf(roles *schema.Roles) *decoys {
	if d := c.decoys.Load(); d != nil && d.roles == roles {
		return d
	}
	d := &decoys{roles: roles}
	for _, name := range roles.Names() {
		role, _ := roles.Role(name)
		if role.Hash == "" {
			continue
		}
		if d.passwords++; d.key == "" {
			d.key = role.Hash
		}
		if schema.BcryptOf(role.Hash) == role.Hash {
			d.bcryptOnly++
		}
	}
	c.decoys.Store(d)
	return d
}

// BeginSCRAM begins a login, or returns nil if the client has to send its password, for Check: a role whose password was
// set by an older release has no verifier. An unknown name gets one answer or the other, always the same, in the
// proportion of the real roles. So the answer does not reveal whether a role exists.
func (c *Checker) BeginSCRAM(user string) *SCRAM {
	roles := c.roles()
	d := c.decoysOf(roles)
	drawn := mac([]byte(d.key), "decoy "+user)
	s := &SCRAM{checker: c, user: user}
	role, ok := roles.Role(user)
	if !ok || role.Hash == "" {
		share := uint64(binary.BigEndian.Uint32(drawn[scramSalt:])) // of 2^32
		if share*d.passwords < d.bcryptOnly<<32 {
			return nil
		}
		s.verifier = verifier{scramIterations, drawn[:scramSalt], make([]byte, sha256.Size), nil}
		return s
	}
	_, text := schema.SplitHash(role.Hash)
	if s.verifier, ok = parseVerifier(text); !ok {
		return nil
	}
	s.role = role
	return s
}

var errMalformed = wire.Errorf(wire.CodeProtocol, "malformed SCRAM message")

// Challenge answers the client's first message. The user name in it is ignored, as PostgreSQL does.
func (s *SCRAM) Challenge(first string) (string, error) {
	parts := strings.Split(first, ",")
	if len(parts) < 4 || parts[0] != "n" && parts[0] != "y" || parts[1] != "" ||
		!strings.HasPrefix(parts[2], "n=") || !strings.HasPrefix(parts[3], "r=") {
		return "", errMalformed
	}
	s.header, s.nonce = parts[0]+",,", parts[3]+rand.Text()
	challenge := fmt.Sprintf("%s,s=%s,i=%d", s.nonce, encode(s.verifier.salt), s.verifier.iterations)
	s.transcript = first[len(s.header):] + "," + challenge
	return challenge, nil
}

// Verify checks the client's proof, and returns the login and the server's final message. Wrong proofs are slowed as
// wrong passwords are. from is the client's address, without its port.
func (s *SCRAM) Verify(ctx context.Context, from, final string) (*Login, string, error) {
	signed, encoded, _ := strings.Cut(final, ",p=")
	proof, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(proof) != sha256.Size || !strings.HasPrefix(signed+",", "c="+encode([]byte(s.header))+","+s.nonce+",") {
		return nil, "", errMalformed
	}
	message := s.transcript + "," + signed
	clientKey := mac(s.verifier.storedKey, message)
	subtle.XORBytes(clientKey, clientKey, proof)
	stored := sha256.Sum256(clientKey)

	login, err := s.checker.admit(ctx, from, s.user, s.role, "scram"+string(clientKey), func(context.Context, [32]byte) (bool, error) {
		return hmac.Equal(stored[:], s.verifier.storedKey) && s.role != nil, nil
	})
	if err != nil {
		return nil, "", err
	}
	return login, "v=" + encode(mac(s.verifier.serverKey, message)), nil
}
