package certs

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// ActAsNode has the certificate checked for use between nodes: now, and at each renewal.
func (k *Keeper) ActAsNode() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.node = true
	k.unnamed = errors.Is(k.now.verifyNode(k.now.chain), ErrUnnamed)
	err := k.check(k.now)
	if err != nil && k.now.tolerated() {
		k.logger.Warn("other nodes will not accept this node's certificate", "why", err)
		return nil
	}
	return err
}

// Unnamed returns ErrUnnamed if the node can only be alone, because it would admit no other node of its CA.
func (k *Keeper) Unnamed() error {
	l := k.current()
	if err := l.verifyNode(l.chain); errors.Is(err, ErrUnnamed) {
		return fmt.Errorf("cannot use the certificate %s between nodes: %w", k.files.name(), err)
	}
	return nil
}

// name returns the file that messages about the certificate name.
func (f Files) name() string { return cmp.Or(f.CAKey, f.Cert) }

// tolerated reports whether a node starts with these files even if they fail the check, as older releases did. A single
// node doesn't need its certificate for other nodes.
func (l *loaded) tolerated() bool { return len(l.file.secrets) > 0 && len(l.names) == 0 }

// check says why the certificate would fail a handshake now.
func (k *Keeper) check(l *loaded) (err error) {
	switch leaf, now := l.cert.Leaf, time.Now(); {
	case leaf == nil:
	case now.After(leaf.NotAfter):
		err = fmt.Errorf("it expired at %s", leaf.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		err = fmt.Errorf("it is not valid before %s", leaf.NotBefore.UTC().Format(time.RFC3339))
	case k.node:
		if err = l.verifyNode(l.chain); k.unnamed && errors.Is(err, ErrUnnamed) {
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("cannot use the certificate %s: %w", k.files.name(), err)
	}
	return nil
}

// current gives what is in use, after a look at the files if one is due.
func (k *Keeper) current() *loaded {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.looked) < lookEvery {
		return k.now
	}
	k.looked = time.Now()
	k.reissue()
	err := k.renew()
	// An error of x509 may contain the current time, so it is the files that tell a new refusal from the last one.
	if err != nil && (k.refusal == nil || !k.read.equal(k.refused)) {
		k.logger.Warn("refused the changed certificate files; the previous certificate stays in use", "why", err)
	}
	k.refusal, k.refused = err, k.read
	k.warnOfExpiry()
	return k.now
}

// renew puts changed files to use, or says why not. Refused files are judged again at each look, because time or the
// cluster's metadata may make them acceptable. REQUIRES: mu is held.
func (k *Keeper) renew() (err error) {
	if k.read, err = readFiles(k.files); err != nil || k.read.equal(k.now.text) {
		return err
	}
	fresh, err := parse(k.files, k.read)
	if err != nil {
		return err
	}
	if k.files.CAKey != "" && k.node && k.check(k.now) == nil && k.now.verifyNode(fresh.chain) != nil {
		return fmt.Errorf("nodes that still have the previous %s would refuse this one: change the CA with nodedb cert rotate, "+
			"and give all nodes that file before the one of --finish", k.files.CAKey)
	}
	dropsSecret := len(k.now.file.secrets) > 0 && len(fresh.file.secrets) == 0 && !k.settled
	if dropsSecret && k.node {
		return fmt.Errorf("%s: %w; it will once the upgrade is finished and all nodes have internode_encryption: all",
			cmp.Or(k.files.CAKey, k.files.Key), ErrNoSecret)
	}
	if err := k.check(fresh); err != nil {
		if startsAnyway := !k.node || fresh.tolerated(); !startsAnyway || k.check(k.now) == nil {
			return err
		}
	}
	if dropsSecret {
		k.logger.Warn("the new key file has no cluster secret: tokens and access keys that came from it have ended, " +
			"and new ones work only on this node until all nodes have internode_encryption: all")
	}
	k.now, k.warned = fresh, false
	k.logger.Info("a new certificate is in use", "file", k.files.name())
	return nil
}

// Problem says why the files on disk are refused, or else why the certificate in use fails handshakes.
func (k *Keeper) Problem() error {
	k.current()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.refusal != nil {
		return fmt.Errorf("the changed files are refused, and the previous ones stay in use: %w", k.refusal)
	}
	return k.check(k.now)
}

// contents are those of the files of the CAs, the certificate and the key. They are compared, and not the files' sizes
// and times, which a renewal may leave as they were.
type contents struct{ ca, cert, key, caKey []byte }

func (c contents) equal(other contents) bool {
	return slices.EqualFunc([][]byte{c.ca, c.cert, c.key, c.caKey}, [][]byte{other.ca, other.cert, other.key, other.caKey}, bytes.Equal)
}

func readFiles(f Files) (c contents, err error) {
	if f.CA != "" {
		if c.ca, err = read(f.CA); err != nil {
			return c, fmt.Errorf("the CA certificates: %w", err)
		}
	}
	if f.CAKey != "" {
		if c.caKey, err = readCAKey(f.CAKey); err != nil {
			return c, fmt.Errorf("the CA key: %w", err)
		}
	}
	if f.Cert == "" && f.Key == "" {
		return c, nil
	}
	if c.cert, err = read(f.Cert); err != nil {
		return c, fmt.Errorf("the certificate: %w", err)
	}
	if c.key, err = read(f.Key); err != nil {
		return c, fmt.Errorf("the certificate's key: %w", err)
	}
	return c, nil
}

// load reads and parses the files. It reads them twice, because a symlink may be swapped between two of them.
func load(f Files) (*loaded, error) {
	first, firstErr := readFiles(f)
	text, err := readFiles(f)
	if firstErr != nil || err != nil || !text.equal(first) {
		if text, err = readFiles(f); err != nil {
			return nil, err
		}
	}
	return parse(f, text)
}

// errEncryptedKey replaces crypto/tls's message, which says only that the key can't be parsed.
var errEncryptedKey = errors.New("the key is protected by a passphrase; decrypt it with openssl pkey")
