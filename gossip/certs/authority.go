package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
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

// authorityName is the common name of every CA that nodedb creates.
const authorityName = "nodedb authority"

// keyBlock is the PEM block of the keys that nodedb creates.
const keyBlock = "PRIVATE KEY"

// Found creates a CA in a folder that has none: ca.pem, which is public, and ca.key, which cakey.go describes.
func Found(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	pair, err := sign(authorityTemplate(), nil, nil)
	if err != nil {
		return err
	}
	pair.key = slices.Concat(pair.key, encodeBlocks(secretBlock, NewSecret()), pair.cert)
	return pair.write(dir, "ca")
}

func authorityTemplate() *x509.Certificate {
	t := template(authorityName, authorityYears)
	t.Subject.SerialNumber = rand.Text() // with equal subjects, a cross certificate would look self-signed
	t.IsCA, t.BasicConstraintsValid, t.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	return t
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

// keyPair is a certificate and its key, as PEM.
type keyPair struct{ cert, key []byte }

// sign creates a key and its certificate. Without an issuer, the certificate signs itself.
func sign(t, issuer *x509.Certificate, by crypto.PrivateKey) (keyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return keyPair{}, err
	}
	if issuer == nil {
		issuer, by = t, key
	}
	cert, err := x509.CreateCertificate(rand.Reader, t, issuer, &key.PublicKey, by)
	if err != nil {
		return keyPair{}, err
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	return keyPair{encodeBlocks(certificateBlock, cert), encodeBlocks(keyBlock, raw)}, err
}

// write creates NAME.key, then NAME.pem. Neither may exist.
func (p keyPair) write(dir, name string) error {
	if err := create(filepath.Join(dir, name+".key"), p.key, 0o600); err != nil {
		return err
	}
	return create(filepath.Join(dir, name+".pem"), p.cert, 0o644)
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
	return errors.Join(err, f.Sync(), f.Close())
}

// IssueNode makes the certificate of a node, DIR/HOST.pem and .key, for its address or name and others that it has.
func IssueNode(dir, host string, more ...string) error {
	return issue(dir, host, nodeTemplate(certYears, append([]string{host}, more...)), true)
}

func nodeTemplate(years int, hosts []string) *x509.Certificate {
	t := template(hosts[0], years)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	return t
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
	var authority *loaded
	path := filepath.Join(dir, AuthorityKey)
	text, err := readCAKey(path)
	if err == nil {
		authority, err = parse(Files{Cert: filepath.Join(dir, AuthorityCert), Key: path}, contents{cert: text, key: text})
	}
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
	pair, err := sign(t, authority.cert.Leaf, authority.cert.PrivateKey)
	if err != nil {
		return err
	}
	for _, issuer := range authority.chain { // the intermediate ones follow the new certificate
		if issuer.Subject.String() == issuer.Issuer.String() {
			break
		}
		pair.cert = append(pair.cert, encodeBlocks(certificateBlock, issuer.Raw)...)
	}
	pair.cert = append(pair.cert, encodeBlocks(certificateBlock, decodeBlocks(crossBlock, text)...)...)
	if node {
		pair.key = append(pair.key, encodeBlocks(secretBlock, authority.file.secrets...)...)
	}
	return pair.write(dir, name)
}
