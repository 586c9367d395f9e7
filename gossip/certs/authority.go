package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// How long certificates are good for.
const (
	authorityYears = 10
	certYears      = 2
	// backdate keeps a certificate good where clocks differ.
	backdate = time.Hour
)

// Names of the authority's files in its folder.
const (
	AuthorityCert = "ca.pem"
	AuthorityKey  = "ca.key"
)

// Found makes an authority in a folder, which must not have one: ca.pem, which everybody may have, and ca.key, which only who makes certificates needs. With it goes the secret that all nodes of the
// cluster have in common, and that each node's key file has, too.
func Found(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	t := template("nodedb authority", authorityYears)
	t.IsCA, t.BasicConstraintsValid, t.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	return write(dir, "ca", t, []*x509.Certificate{t}, key, key, NewSecret())
}

func template(name string, years int) *x509.Certificate {
	serial := make([]byte, 16)
	_, _ = rand.Read(serial)
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial), Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-backdate), NotAfter: now.AddDate(years, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature,
	}
}

// write signs a certificate and writes NAME.key, then NAME.pem. Neither may be there. issuers has the signer's
// certificate first; the intermediate ones among them follow the new certificate in its file.
func write(
	dir, name string, t *x509.Certificate, issuers []*x509.Certificate, key *ecdsa.PrivateKey, by crypto.PrivateKey,
	secrets ...[]byte,
) error {
	cert, err := x509.CreateCertificate(rand.Reader, t, issuers[0], &key.PublicKey, by)
	if err != nil {
		return err
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	private := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})
	for _, secret := range secrets {
		private = append(private, pem.EncodeToMemory(&pem.Block{Type: secretBlock, Bytes: secret})...)
	}
	if err := create(filepath.Join(dir, name+".key"), private, 0o600); err != nil {
		return err
	}
	chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	for _, issuer := range issuers {
		if issuer.Subject.String() == issuer.Issuer.String() || issuer == t {
			break
		}
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Raw})...)
	}
	return create(filepath.Join(dir, name+".pem"), chain, 0o644)
}

func create(name string, text []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists: move it away to create a new one", name)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// IssueNode makes the certificate of a node, DIR/HOST.pem and .key, for its address or name and others that it has.
func IssueNode(dir, host string, more ...string) error {
	t := template(host, certYears)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, h := range append([]string{host}, more...) {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	return issue(dir, host, t, true)
}

// IssueClient makes a client's certificate, DIR/NAME.pem and .key. No node takes it for another node's.
func IssueClient(dir, name string) error {
	t := template(name, certYears)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return issue(dir, name, t, false)
}

func issue(dir, name string, t *x509.Certificate, node bool) error {
	if name == "" || name != filepath.Base(name) || name == "ca" {
		return fmt.Errorf("%q is not a valid file name for a certificate", name)
	}
	authority, err := load(Files{Cert: filepath.Join(dir, AuthorityCert), Key: filepath.Join(dir, AuthorityKey)})
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no certificate authority (CA) in %s (create one with nodedb cert ca): %w", dir, err)
	}
	if err != nil {
		return fmt.Errorf("cannot use the certificate authority (CA): %w", err)
	}
	if !authority.cert.Leaf.IsCA {
		return fmt.Errorf("%s is not a certificate authority (CA): it lacks the basic constraint CA:TRUE",
			filepath.Join(dir, AuthorityCert))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	secrets := authority.file.secrets
	if !node {
		secrets = nil
	}
	return write(dir, name, t, authority.chain, key, authority.cert.PrivateKey, secrets...)
}
