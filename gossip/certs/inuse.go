package certs

import (
	"cmp"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
)

// The names of the copies that CopyWhileRefusing writes.
const (
	copyOfCert = "node.pem"
	copyOfKey  = "node.key"
)

// CopyWhileRefusing keeps a private copy of the files in use in dir for as long as the changed files are refused, and
// removes dir otherwise. Commands on the node's machine then still have a certificate that the node accepts.
func (k *Keeper) CopyWhileRefusing(dir string) error {
	l := k.current()
	k.mu.Lock()
	refusing := k.refusal != nil
	k.mu.Unlock()
	if !refusing {
		k.copied = nil
		return os.RemoveAll(dir)
	}
	if k.copied == l {
		return nil
	}
	if err := cmp.Or(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	for name, text := range map[string][]byte{
		AuthorityCert: l.text.ca, AuthorityKey: l.text.caKey, copyOfCert: l.text.cert, copyOfKey: l.text.key,
	} {
		if len(text) == 0 {
			continue
		}
		if err := create(filepath.Join(dir, name), text, 0o600); err != nil {
			return err
		}
	}
	k.copied = l
	return nil
}

// OrCopies returns the copies that CopyWhileRefusing has left in dir, in place of the files.
func (f Files) OrCopies(dir string) Files {
	for name, path := range map[string]*string{AuthorityCert: &f.CA, AuthorityKey: &f.CAKey, copyOfCert: &f.Cert, copyOfKey: &f.Key} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil && *path != "" {
			*path = filepath.Join(dir, name)
		}
	}
	return f
}

// ReadCertificate returns the first certificate of a file, or nil if there is none that can be read.
func ReadCertificate(path string) *x509.Certificate {
	text, _ := read(path)
	blocks := decodeBlocks(certificateBlock, text)
	if len(blocks) == 0 {
		return nil
	}
	cert, _ := x509.ParseCertificate(blocks[0])
	return cert
}

// IsFromOwnCA reports whether a certificate says that a CA of nodedb cert has issued it. It verifies nothing.
func IsFromOwnCA(c *x509.Certificate) bool { return c.Issuer.CommonName == authorityName }

// PatternOf returns an entry for NodeNames that matches a certificate, or none if the certificate has no name.
func PatternOf(c *x509.Certificate) []string {
	names := namesOf(c)
	if len(names) == 0 {
		return nil
	}
	return []string{strings.NewReplacer(",", "*", " ", "*").Replace(names[0])} // these separate the entries of a flag
}

// Trust is the public part of a node's files, from which another node can tell whether the two could connect.
// Fields travel by their names.
type Trust struct {
	Chain       [][]byte // DER; empty: the node uses no TLS with other nodes
	Authorities []byte   // PEM
	NodeNames   []string
}

// Trust returns what the Keeper presents and accepts. The caller must not change its slices.
func (k *Keeper) Trust() Trust {
	l := k.current()
	return Trust{Chain: l.cert.Certificate, Authorities: l.authoritiesPEM, NodeNames: k.files.NodeNames}
}

// Verifier returns the function that says why a node with this Trust would refuse another node's certificate.
func (t Trust) Verifier() func(other Trust) error {
	l := &loaded{names: compileNames(t.NodeNames), authorities: x509.NewCertPool()}
	l.authorities.AppendCertsFromPEM(t.Authorities)
	return func(other Trust) error { return l.verifyNode(parseChain(other.Chain)) }
}
