package eval

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

var hashes = map[string]func() hash.Hash{
	"md5": md5.New, "sha1": sha1.New, "sha224": sha256.New224, "sha256": sha256.New, "sha384": sha512.New384, "sha512": sha512.New,
}

// defineDigests defines the SHA-2 functions, and pgcrypto's digest and hmac.
func defineDigests() {
	blob := types.BlobType
	for _, name := range []string{"sha224", "sha256", "sha384", "sha512"} {
		define(name, of1(func(s string) string { return digest(hashes[name](), s) }), blob, blob)
	}
	for _, t := range []*types.Type{text, blob} {
		define("digest", of2(func(s, algorithm string) string { return digest(hashNamed(algorithm)(), s) }), blob, t, text)
		define("hmac", of3(func(s, key, algorithm string) string {
			return digest(hmac.New(hashNamed(algorithm), []byte(key)), s)
		}), blob, t, t, text)
	}
}

func hashNamed(algorithm string) func() hash.Hash {
	found := hashes[strings.ToLower(algorithm)]
	if found == nil {
		FailAs("22023", "unknown hash algorithm %.40q; use md5, sha1, sha224, sha256, sha384 or sha512", algorithm)
	}
	return found
}

func digest(h hash.Hash, s string) string {
	h.Write([]byte(s))
	return string(h.Sum(nil))
}
