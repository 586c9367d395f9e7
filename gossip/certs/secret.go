package certs

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"slices"
)

// secretBlock is the PEM block in which the key files of `nodedb cert` have the cluster's secret.
const secretBlock = "NODEDB CLUSTER SECRET"

// secretBytes is the size of a cluster's secret.
const secretBytes = 32

// ErrNoSecret says that a node can't do without the secret in its key file yet.
var ErrNoSecret = errors.New("the key file has no " + secretBlock + " block, and the cluster does not store its secret yet")

// NewSecret returns a random secret.
func NewSecret() []byte {
	secret := make([]byte, secretBytes)
	_, _ = rand.Read(secret) // it never fails
	return secret
}

// keyring has secrets and their ciphers. The first one encrypts and all decrypt, so that one secret can replace
// another node by node.
type keyring struct {
	secrets [][]byte
	seals   []cipher.AEAD
}

func newKeyring(secrets [][]byte) (keyring, error) {
	r := keyring{secrets: secrets}
	for _, s := range secrets {
		block, err := aes.NewCipher(s)
		if err != nil {
			return keyring{}, err
		}
		seal, err := cipher.NewGCM(block)
		if err != nil {
			return keyring{}, err
		}
		r.seals = append(r.seals, seal)
	}
	return r, nil
}

// UseClusterSecrets passes the secrets that the cluster stores. If there are any, they replace those of the key file.
// Provisional ones only encrypt packets, and those of the key file stay valid beside them.
func (k *Keeper) UseClusterSecrets(secrets [][]byte, provisional bool) error {
	ring, err := newKeyring(secrets)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.cluster, k.settled = ring, len(secrets) > 0 && !provisional
	return nil
}

// FileSecrets returns the secrets in the key file that is in use.
func (k *Keeper) FileSecrets() [][]byte { return k.current().file.secrets }

// Secrets returns the secrets for tokens and access keys, the one that signs first. There may be none.
func (k *Keeper) Secrets() [][]byte {
	l := k.current()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.settled {
		return k.cluster.secrets
	}
	return l.file.secrets
}

// seals returns the ciphers for packets.
func (k *Keeper) seals() []cipher.AEAD {
	l := k.current()
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.settled:
		return k.cluster.seals
	case len(k.cluster.seals) == 0:
		return l.file.seals
	}
	return slices.Concat(k.cluster.seals, l.file.seals)
}
