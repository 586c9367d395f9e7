package crypt

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Errors of opening.
var (
	ErrKey    = errors.New("it is encrypted with a key that was not provided")
	ErrHeader = fmt.Errorf("%w: its encryption header is damaged", storeapi.ErrCorrupt)
)

// leastKey is how many characters a key has at least. It is not stretched: it has to be random, not a password.
const leastKey = 32

// Key is a secret; None stands for no encryption.
type Key string

// None is the key of plain files.
const None Key = "none"

// ParseKeys reads a key a line. The first is the one to use; the others are those that files may still have. Empty lines and those that begin with # are left out.
func ParseKeys(text string) (keys []Key, _ error) {
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if Key(line) != None && (len(line) < leastKey || strings.ContainsFunc(line, func(r rune) bool { return r <= ' ' || r > '~' })) {
			return nil, fmt.Errorf("line %d is not a valid key: expected %d or more random ASCII characters without "+
				"spaces, such as the output of `openssl rand -hex 32`", i+1, leastKey)
		}
		keys = append(keys, Key(line))
	}
	if len(keys) == 0 {
		return nil, errors.New("it contains no key")
	}
	return keys, nil
}

func (k Key) derive(of []byte) []byte {
	h := hmac.New(sha256.New, []byte(k))
	h.Write(of)
	return h.Sum(nil)
}

func (k Key) id() []byte { return k.derive([]byte("id"))[:idBytes] }

// String names a key without giving it away.
func (k Key) String() string {
	if k == None {
		return string(None)
	}
	return hex.EncodeToString(k.id())
}

// A file is a header, then its bytes in AES-256-CTR from counter 0. Its own key is the HMAC-SHA-256 of its header:
//
//	| "nodedbE1" | key id, 8 bytes | random, 28 bytes | CRC-32 of id and random, u32 BE |
const (
	magic       = "nodedbE1"
	idBytes     = 8
	headerBytes = 48
	sumAt       = headerBytes - 4
)

type header [headerBytes]byte

func (k Key) newHeader() (h header) {
	n := copy(h[:], append([]byte(magic), k.id()...))
	_, _ = rand.Read(h[n:sumAt]) // it never fails
	binary.BigEndian.PutUint32(h[sumAt:], h.sum())
	return h
}

func (h *header) sum() uint32 { return crc32.ChecksumIEEE(h[len(magic):sumAt]) }

func (h *header) check() (marked, summed bool) {
	return string(h[:len(magic)]) == magic, binary.BigEndian.Uint32(h[sumAt:]) == h.sum()
}

// corrected undoes one flipped bit, which would otherwise cost the whole file. A wrong guess gives a wrong key, with which
// the file's own checksums fail.
func (h header) corrected() header {
	if marked, summed := h.check(); marked == summed {
		return h
	}
	for bit := range 8 * headerBytes {
		guess := h
		guess[bit/8] ^= 1 << (bit % 8)
		if marked, summed := guess.check(); marked && summed {
			return guess
		}
	}
	return h
}

// key finds the one that a file was written by. It is plain only if it has neither magic nor sum: no flipped bit makes it so.
func (h *header) key(keys ...Key) (Key, error) {
	marked, summed := h.check()
	if marked != summed {
		return "", ErrHeader
	}
	if !marked {
		return None, nil
	}
	for _, k := range keys {
		if bytes.HasPrefix(h[len(magic):], k.id()) {
			return k, nil
		}
	}
	return "", ErrKey
}

func (h *header) cipher(k Key) cipher.Block {
	b, _ := aes.NewCipher(k.derive(h[:])) // 32 bytes
	return b
}
