package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// A CA key is one PEM file that secures a cluster:
//
//	PRIVATE KEY                the CA's key
//	NODEDB CLUSTER SECRET      see secret.go
//	CERTIFICATE                the CA
//	CERTIFICATE                during a rotation: the previous CA, which is still trusted
//	NODEDB CROSS CERTIFICATE   during a rotation: the CA, signed by the previous one
//
// The files of releases before 0.10.0 have no certificate. ca.pem in the same folder supplies it.

const (
	certificateBlock = "CERTIFICATE"
	crossBlock       = "NODEDB CROSS CERTIFICATE"
	// superuserUnit is the organizational unit of the certificate with which the holder of a CA key logs in.
	superuserUnit = "nodedb superuser"
	// keyProtocol is the ALPN name by which the holder of a CA key has a node request its certificate. Other clients
	// get no such request, at which a browser may show a dialog.
	keyProtocol = "nodedb-ca-key"
	// selfIssuedYears is the life of a certificate that a process issues to itself, and renewBefore how long before its
	// end the process issues the next one.
	selfIssuedYears = 1
	renewBefore     = 180 * 24 * time.Hour
)

func encodeBlocks(kind string, blocks ...[]byte) (text []byte) {
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	return text
}

func decodeBlocks(kind string, text []byte) (blocks [][]byte) {
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			return blocks
		}
		if block.Type == kind {
			blocks = append(blocks, block.Bytes)
		}
	}
}

// readCAKey returns the text of a CA key, with its certificates.
func readCAKey(path string) ([]byte, error) {
	text, err := read(path)
	if err != nil || len(decodeBlocks(certificateBlock, text)) > 0 {
		return text, err
	}
	public, err := read(filepath.Join(filepath.Dir(path), AuthorityCert))
	if err != nil {
		return nil, fmt.Errorf("%s contains no CA certificate, and there is none beside it: %w", path, err)
	}
	return slices.Concat(text, []byte("\n"), public), nil
}

// parseCAKey returns the CA of a key that nodedb has created.
func parseCAKey(path string, text []byte) (tls.Certificate, error) {
	ca, err := tls.X509KeyPair(text, text)
	if err == nil && !isOwn(ca.Leaf) {
		err = errors.New("it has another certificate")
	}
	if err != nil {
		return ca, fmt.Errorf("%s is not a CA key from nodedb cert ca: %w", path, err)
	}
	return ca, nil
}

// isOwn reports whether a trusted certificate is a CA of nodedb cert. Such a CA signs only for its cluster, so all of
// its certificates count. Any other CA may sign for strangers too.
func isOwn(ca *x509.Certificate) bool { return ca.IsCA && ca.Subject.CommonName == authorityName }

// anyOwn reports whether one of the verified chains ends at a CA of nodedb cert.
func anyOwn(chains [][]*x509.Certificate) bool {
	return slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return isOwn(chain[len(chain)-1]) })
}

// selfIssue returns the contents of the three files that a CA key stands for, with a new certificate.
func selfIssue(f Files, text contents) (contents, error) {
	ca, err := parseCAKey(f.CAKey, text.caKey)
	if err != nil {
		return contents{}, err
	}
	t := template("", selfIssuedYears) // no role has this name
	t.Subject.Organization = []string{"nodedb"}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if len(f.Hosts) > 0 {
		t = nodeTemplate(selfIssuedYears, f.Hosts)
	} else if f.Superuser {
		t.Subject.OrganizationalUnit = []string{superuserUnit}
	}
	// A peer whose clock is behind accepts the certificate, and the warnings of its expiry cover the CA's.
	if t.NotBefore = ca.Leaf.NotBefore; t.NotAfter.After(ca.Leaf.NotAfter) {
		t.NotAfter = ca.Leaf.NotAfter
	}
	pair, err := sign(t, ca.Leaf, ca.PrivateKey)
	if err != nil {
		return contents{}, err
	}
	return contents{
		ca:   slices.Concat(encodeBlocks(certificateBlock, ca.Certificate...), text.ca),
		cert: slices.Concat(pair.cert, encodeBlocks(certificateBlock, decodeBlocks(crossBlock, text.caKey)...)),
		key:  slices.Concat(pair.key, encodeBlocks(secretBlock, decodeBlocks(secretBlock, text.caKey)...)),
	}, nil
}

// reissue renews a self-issued certificate when that is due. It uses the CA key that is in use, so it also works while
// the file is refused. REQUIRES: mu is held.
func (k *Keeper) reissue() {
	if k.files.CAKey == "" || time.Until(k.now.cert.Leaf.NotAfter) > renewBefore {
		return
	}
	fresh, err := parse(k.files, k.now.text)
	if err == nil && fresh.cert.Leaf.NotAfter.After(k.now.cert.Leaf.NotAfter) { // otherwise warnOfExpiry reports it
		k.now, k.warned = fresh, false
	}
}

// Authorities returns the CA certificates of a CA key as PEM: all that a client requires to verify the nodes.
func Authorities(path string) ([]byte, error) {
	_, ca, err := loadCAKey(path)
	return encodeBlocks(certificateBlock, ca.Certificate...), err
}

func loadCAKey(path string) (text []byte, ca tls.Certificate, err error) {
	if text, err = readCAKey(path); err == nil {
		ca, err = parseCAKey(path, text)
	}
	return text, ca, err
}

// Rotate puts a new CA into a CA key. The new file and the previous one accept each other's certificates, so nodes may
// get it in any order. The cluster secret stays.
func Rotate(path string) error {
	text, old, err := loadCAKey(path)
	if err != nil {
		return err
	}
	if len(decodeBlocks(crossBlock, text)) > 0 {
		return fmt.Errorf("%s is in a rotation already: once all nodes and clients have it, run nodedb cert rotate --finish", path)
	}
	pair, err := sign(authorityTemplate(), nil, nil)
	if err != nil {
		return err
	}
	next, err := tls.X509KeyPair(pair.cert, pair.key)
	if err != nil {
		return err
	}
	cross, err := x509.CreateCertificate(rand.Reader, next.Leaf, old.Leaf, next.Leaf.PublicKey, old.PrivateKey)
	if err != nil {
		return err
	}
	public := slices.Concat(pair.cert, encodeBlocks(certificateBlock, old.Certificate...))
	secrets := encodeBlocks(secretBlock, decodeBlocks(secretBlock, text)...)
	return replaceCAKey(path, slices.Concat(pair.key, secrets, public, encodeBlocks(crossBlock, cross)), old.Leaf, public)
}

// FinishRotation removes the previous CA from a CA key.
func FinishRotation(path string) error {
	text, ca, err := loadCAKey(path)
	if err != nil {
		return err
	}
	if len(decodeBlocks(crossBlock, text)) == 0 {
		return fmt.Errorf("%s is in no rotation: begin one with nodedb cert rotate", path)
	}
	public := encodeBlocks(certificateBlock, ca.Leaf.Raw)
	return replaceCAKey(path, slices.Concat(
		encodeBlocks(keyBlock, decodeBlocks(keyBlock, text)...), encodeBlocks(secretBlock, decodeBlocks(secretBlock, text)...), public,
	), ca.Leaf, public)
}

// replaceCAKey writes a CA key. It also writes the ca.pem beside it, if that file has the key's present CA.
func replaceCAKey(path string, text []byte, present *x509.Certificate, public []byte) error {
	if err := replaceFile(path, text); err != nil {
		return err
	}
	beside := filepath.Join(filepath.Dir(path), AuthorityCert)
	old, _ := read(beside) // there may be none
	if !slices.ContainsFunc(decodeBlocks(certificateBlock, old), func(der []byte) bool { return bytes.Equal(der, present.Raw) }) {
		return nil
	}
	return replaceFile(beside, public)
}

// replaceFile replaces a file in one step, and keeps its mode and its owner, who may be a node's user.
func replaceFile(path string, text []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path))
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, copyOwner(f, old), f.Chmod(old.Mode()), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
