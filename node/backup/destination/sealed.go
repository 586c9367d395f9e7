package destination

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/minio/sio"

	"github.com/nodedb/nodedb/vnodes/base/textfile"
)

const keyBytes = 32

// ErrNotAuthentic means that an object cannot be decrypted.
var ErrNotAuthentic = errors.New("was not encrypted with this key, or is damaged")

// sealed is a store whose objects are encrypted and authenticated (DARE 2.0), each by a key that follows from the secret and its name.
type sealed struct {
	Store
	secret []byte
}

// Seal returns the same store, read and written with the key in keyFile.
func Seal(s Store, keyFile string) (Store, error) {
	text, err := textfile.Read(keyFile)
	if err != nil {
		return nil, err
	}
	secret, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(secret) != keyBytes {
		return nil, fmt.Errorf("%s: expected one key of 64 hexadecimal digits; create one with openssl rand -hex 32", keyFile)
	}
	return sealed{s, secret}, nil
}

func (s sealed) config(name string) sio.Config {
	key, _ := hkdf.Expand(sha256.New, s.secret, "nodedb backup "+name, keyBytes) // fails for other lengths only
	return sio.Config{Key: key, MinVersion: sio.Version20, MaxVersion: sio.Version20}
}

func (s sealed) Put(ctx context.Context, name string, from io.Reader, size int64) error {
	stored, err := sio.EncryptedSize(uint64(size))
	if err == nil {
		from, err = sio.EncryptReader(from, s.config(name))
	}
	if err != nil {
		return err
	}
	return s.Store.Put(ctx, name, from, int64(stored))
}

func (s sealed) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	stored, err := s.Store.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	plain, err := sio.DecryptReader(stored, s.config(name))
	return unsealed{stored, plain, name}, err
}

type unsealed struct {
	io.Closer
	plain io.Reader
	name  string
}

func (u unsealed) Read(p []byte) (int, error) {
	n, err := u.plain.Read(p)
	if _, ok := err.(sio.Error); ok {
		err = fmt.Errorf("%s %w: %w", u.name, ErrNotAuthentic, err)
	}
	return n, err
}

func (s sealed) List(ctx context.Context, folder string) (map[string]int64, error) {
	sizes, err := s.Store.List(ctx, folder)
	for name, stored := range sizes {
		plain, _ := sio.DecryptedSize(uint64(stored)) // 0 of one that is cut off
		sizes[name] = int64(plain)
	}
	return sizes, err
}

// IsSealed reports whether Seal returned the store.
func IsSealed(s Store) bool {
	_, ok := s.(sealed)
	return ok
}
