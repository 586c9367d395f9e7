// Package certs has TLS by files: certificates that are read again when they change, listeners that take TLS, plain connections or both, and an authority that makes certificates for a cluster. It
// imports nothing of ours. Start reading at Keeper.
package certs

import (
	"crypto/cipher"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/textfile"
)

// Files of a certificate, all PEM.
type Files struct {
	Cert, Key string // Cert may have the certificates between it and the authority behind it
	CA        string // the authorities that the other side's certificate has to be of; "": those of the machine, and no client's certificate is looked at
}

const (
	// lookEvery is how often the files are looked at, if there are handshakes.
	lookEvery = time.Second
	// warnBefore a certificate's end the log tells of it.
	warnBefore = 30 * 24 * time.Hour
	// maxFile bounds a file, in bytes.
	maxFile = 1 << 20
)

// Keeper has a certificate, and reads its files again when one changes. A new one counts from the next handshake on; connections that are there stay. Files that can't be used are told of, and the
// former ones stay in use. Safe for concurrent use.
type Keeper struct {
	files  Files
	logger *slog.Logger
	mu     sync.Mutex
	now    *loaded
	looked time.Time
	seen   [3]stamp
}

// stamp tells one content of a file from another.
type stamp struct {
	changed time.Time
	size    int64
}

// loaded is what the files hold.
type loaded struct {
	cert                           tls.Certificate
	authorities                    *x509.CertPool // nil without CA
	secrets                        [][]byte       // of the cluster
	seals                          []cipher.AEAD
	server, knowing, nodes, client *tls.Config
}

// Open reads the files. Cert and Key may both be missing: for clients that only know an authority.
func Open(f Files, logger *slog.Logger) (*Keeper, error) {
	k := &Keeper{files: f, logger: logger, looked: time.Now(), seen: stampsOf(f)}
	var err error
	k.now, err = load(f)
	if err == nil {
		k.watchEnd()
	}
	return k, err
}

func stampsOf(f Files) (seen [3]stamp) {
	for i, name := range []string{f.Cert, f.Key, f.CA} {
		if info, err := os.Stat(name); err == nil {
			seen[i] = stamp{info.ModTime(), info.Size()}
		}
	}
	return seen
}

func read(name string) ([]byte, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("%s has %d bytes, at most %d are allowed", name, info.Size(), maxFile)
	}
	return textfile.Read(name)
}

func load(f Files) (*loaded, error) {
	l := &loaded{}
	if f.CA != "" {
		text, err := read(f.CA)
		if err != nil {
			return nil, fmt.Errorf("the CA certificates: %w", err)
		}
		if l.authorities = x509.NewCertPool(); !l.authorities.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%s contains no certificate", f.CA)
		}
	}
	if f.Cert != "" || f.Key != "" {
		cert, err := read(f.Cert)
		if err != nil {
			return nil, fmt.Errorf("the certificate: %w", err)
		}
		key, err := read(f.Key)
		if err != nil {
			return nil, fmt.Errorf("the certificate's key: %w", err)
		}
		if l.cert, err = tls.X509KeyPair(cert, key); err != nil {
			return nil, fmt.Errorf("%s and %s: %w", f.Cert, f.Key, err)
		}
		l.secrets = secretsOf(key)
		if l.seals, err = sealsOf(l.secrets); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", f.Key, secretBlock, err)
		}
	}
	l.configure()
	return l, nil
}

// configure makes the configurations once a load: sessions can be resumed only by the same one.
func (l *loaded) configure() {
	base := tls.Config{MinVersion: tls.VersionTLS12, RootCAs: l.authorities, ClientCAs: l.authorities}
	if l.cert.Certificate != nil {
		base.Certificates = []tls.Certificate{l.cert}
	}
	l.server, l.knowing, l.nodes, l.client = base.Clone(), base.Clone(), base.Clone(), base.Clone()
	l.knowing.ClientAuth, l.nodes.ClientAuth = tls.RequireAndVerifyClientCert, tls.RequireAndVerifyClientCert
	l.nodes.VerifyConnection = isNode
	l.client.ClientSessionCache = tls.NewLRUClientSessionCache(0)
}

// ErrNoNode is why a node refuses a certificate of its own authority.
var ErrNoNode = errors.New("the certificate is a client certificate, not a node certificate")

// isNode tells nodes from people that have a certificate of the same authority: only nodes' are for servers, too.
func isNode(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 || !slices.Contains(s.PeerCertificates[0].ExtKeyUsage, x509.ExtKeyUsageServerAuth) {
		return ErrNoNode
	}
	return nil
}

// current gives what the files hold now.
func (k *Keeper) current() *loaded {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.looked) < lookEvery {
		return k.now
	}
	k.looked = time.Now()
	seen := stampsOf(k.files)
	if seen == k.seen {
		return k.now
	}
	k.seen = seen
	fresh, err := load(k.files)
	if err != nil { // half of them may be there: the other half changes the stamps again
		k.logger.Warn("cannot load the changed certificate files; the previous certificate stays in use", "why", err)
		return k.now
	}
	k.now = fresh
	k.logger.Info("a new certificate is in use", "file", k.files.Cert)
	k.watchEnd()
	return k.now
}

func (k *Keeper) watchEnd() {
	if leaf := k.now.cert.Leaf; leaf != nil && time.Until(leaf.NotAfter) < warnBefore {
		k.logger.Warn("the certificate expires soon, or has expired", "file", k.files.Cert, "end", leaf.NotAfter)
	}
}

// following is a server's configuration that each handshake takes anew.
func (k *Keeper) following(which func(*loaded) *tls.Config) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return which(k.current()), nil }}
}

// ForClients is what clients are served by; certified: only those that have a certificate of CA.
func (k *Keeper) ForClients(certified bool) *tls.Config {
	return k.following(func(l *loaded) *tls.Config {
		if certified {
			return l.knowing
		}
		return l.server
	})
}

// ForNodes is what other nodes are served by.
func (k *Keeper) ForNodes() *tls.Config {
	return k.following(func(l *loaded) *tls.Config { return l.nodes })
}

// To is what one connects with, now, to a server whose certificate is for a host: a name or an address.
func (k *Keeper) To(host string) *tls.Config {
	c := k.current().client.Clone()
	c.ServerName = host
	return c
}

// secretBlock is the PEM block of a node's key file that has the cluster's secret.
const secretBlock = "NODEDB CLUSTER SECRET"

func secretsOf(text []byte) (secrets [][]byte) {
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			return secrets
		}
		if block.Type == secretBlock {
			secrets = append(secrets, block.Bytes)
		}
	}
}

// Secrets are those of the cluster in the key's file, the newest first.
func (k *Keeper) Secrets() [][]byte { return k.current().secrets }
