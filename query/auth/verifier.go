package auth

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// These are PostgreSQL's defaults. A client computes the iterations for each connection.
const (
	scramIterations = 4096
	scramSalt       = 16 // bytes
)

// verifier is what a server keeps of a password for SCRAM-SHA-256 (RFC 5802 and RFC 7677).
type verifier struct {
	iterations                 int
	salt, storedKey, serverKey []byte
}

var encode = base64.StdEncoding.EncodeToString

func mac(key []byte, message string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(message))
	return h.Sum(nil)
}

// newVerifier returns the text of a password's verifier, or "" if clients would not agree on the password's bytes.
func newVerifier(password string) (string, error) {
	if !isNormalized(password) {
		return "", nil
	}
	salt := make([]byte, scramSalt)
	_, _ = rand.Read(salt) // it never fails
	salted, err := pbkdf2.Key(sha256.New, password, salt, scramIterations, sha256.Size)
	if err != nil {
		return "", err
	}
	stored := sha256.Sum256(mac(salted, "Client Key"))
	return fmt.Sprintf("%s%d:%s$%s:%s", schema.VerifierPrefix, scramIterations, encode(salt), encode(stored[:]),
		encode(mac(salted, "Server Key"))), nil
}

// isNormalized reports whether a password stays as it is under SASLprep, and under the variants of it that drivers use.
func isNormalized(password string) bool {
	const mongolianSoftHyphen, graphemeJoiner = 0x1806, 0x34f
	mapped := func(r rune) bool {
		return r > unicode.MaxASCII && unicode.In(r, unicode.Z, unicode.Cf, unicode.Variation_Selector) ||
			r == mongolianSoftHyphen || r == graphemeJoiner
	}
	return norm.NFKC.IsNormalString(password) && !strings.ContainsFunc(password, mapped)
}

func parseVerifier(text string) (v verifier, ok bool) {
	fields := strings.FieldsFunc(strings.TrimPrefix(text, schema.VerifierPrefix), func(r rune) bool { return r == ':' || r == '$' })
	if len(fields) != 4 {
		return v, false
	}
	iterations, err := strconv.ParseUint(fields[0], 10, 20)
	v.iterations, ok = int(iterations), err == nil && iterations > 0
	for i, part := range []*[]byte{&v.salt, &v.storedKey, &v.serverKey} {
		*part, err = base64.StdEncoding.DecodeString(fields[i+1])
		ok = ok && err == nil
	}
	return v, ok && len(v.storedKey) == sha256.Size && len(v.serverKey) == sha256.Size
}
