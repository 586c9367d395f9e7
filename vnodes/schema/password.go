package schema

import "strings"

// Role.Hash has a password in one or two forms. The second requires protocol version 12:
//
//	| bcrypt hash | optional: a space, and a SCRAM verifier as PostgreSQL writes it: SCRAM-SHA-256$iterations:salt$stored key:server key |
const (
	// VerifierPrefix begins a SCRAM verifier.
	VerifierPrefix = "SCRAM-SHA-256$"
	maxVerifier    = 256 // bytes
)

// SplitHash returns the two parts of a Role.Hash. The verifier is "" if there is none.
func SplitHash(hash string) (bcrypt, verifier string) {
	if i := strings.Index(hash, " "+VerifierPrefix); i >= 0 && len(hash)-i <= maxVerifier {
		return hash[:i], hash[i+1:]
	}
	return hash, ""
}

// BcryptOf returns a Role.Hash without its verifier, as Cassandra and older releases have it.
func BcryptOf(hash string) string {
	bcrypt, _ := SplitHash(hash)
	return bcrypt
}

// HasVerifier reports whether the change stores a SCRAM verifier.
func (d *RoleDef) HasVerifier() bool { return d.Hash != nil && BcryptOf(*d.Hash) != *d.Hash }

func (r *Roles) hasVerifier() bool {
	for _, role := range r.all() {
		if BcryptOf(role.Hash) != role.Hash {
			return true
		}
	}
	return false
}
