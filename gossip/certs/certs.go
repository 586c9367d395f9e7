// Package certs has TLS by files: certificates that are read again when they change, listeners that take TLS, plain
// connections or both, and a CA that makes certificates for a cluster. Start reading at Keeper.
package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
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
	// NodeNames are the patterns of tls_node_names. A client checks them in place of the server's address.
	NodeNames []string

	// CAKey takes the place of Cert and Key: the Keeper issues its own certificate, and trusts the key's CA beside CA.
	CAKey string
	// Hosts are the names and addresses in that certificate, which is then a node's. Without them, it is a client's.
	Hosts []string
	// Superuser makes that client's certificate log in as a superuser.
	Superuser bool
}

const (
	// lookEvery is how often at most the files are read.
	lookEvery = time.Second
	// maxFile bounds a file, in bytes.
	maxFile = 1 << 20
)

// Keeper has a certificate, and reads its files again when it is used. A new one counts from the next handshake on, and
// open connections stay. If files are refused (renewal.go), the previous ones stay in use. Safe for concurrent use.
type Keeper struct {
	files  Files
	logger *slog.Logger
	copied *loaded // by CopyWhileRefusing, which only one goroutine calls

	mu      sync.Mutex
	node    bool // see ActAsNode
	unnamed bool // see Unnamed
	now     *loaded
	warned  bool // of the expiry of now
	looked  time.Time
	read    contents // at the last look
	refused contents // what refusal is about
	refusal error
	cluster keyring // see UseClusterSecrets
	settled bool    // cluster has secrets that are not provisional
}

// loaded is what the files hold.
type loaded struct {
	text                           contents
	cert                           tls.Certificate
	chain                          []*x509.Certificate // of cert
	authorities                    *x509.CertPool      // nil without CA
	authoritiesPEM                 []byte
	names                          nodeNames
	file                           keyring // the secrets in the key file
	server, knowing, nodes, client *tls.Config
}

// Open reads the files. Cert and Key may both be missing: for clients that only know an authority.
func Open(f Files, logger *slog.Logger) (*Keeper, error) {
	k := &Keeper{files: f, logger: logger, looked: time.Now()}
	var err error
	if k.now, err = load(f); err == nil {
		k.warnOfExpiry()
	}
	return k, err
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

func parse(f Files, text contents) (_ *loaded, err error) {
	l := &loaded{text: text, names: compileNames(f.NodeNames)}
	if f.CAKey != "" {
		if text, err = selfIssue(f, text); err != nil {
			return nil, err
		}
	}
	if f.CA != "" || f.CAKey != "" {
		l.authoritiesPEM = encodeBlocks(certificateBlock, decodeBlocks(certificateBlock, text.ca)...) // without any key
		if l.authorities = x509.NewCertPool(); !l.authorities.AppendCertsFromPEM(text.ca) {
			return nil, fmt.Errorf("%s contains no certificate", f.CA)
		}
	}
	if f.Cert != "" || f.Key != "" || f.CAKey != "" {
		if l.cert, err = tls.X509KeyPair(text.cert, text.key); err != nil {
			if bytes.Contains(text.key, []byte("ENCRYPTED")) {
				err = errEncryptedKey
			}
			return nil, fmt.Errorf("%s and %s: %w", f.Cert, f.Key, err)
		}
		l.chain = parseChain(l.cert.Certificate) // X509KeyPair has parsed the first one
		if l.file, err = newKeyring(decodeBlocks(secretBlock, text.key)); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", f.Key, secretBlock, err)
		}
	}
	l.configure()
	return l, nil
}

// parseChain leaves out the certificates that can't be parsed.
func parseChain(ders [][]byte) (chain []*x509.Certificate) {
	for _, der := range ders {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}

// configure makes the configurations once a load: sessions can be resumed only by the same one.
func (l *loaded) configure() {
	base := tls.Config{MinVersion: tls.VersionTLS12, RootCAs: l.authorities, ClientCAs: l.authorities}
	if l.cert.Certificate != nil {
		base.Certificates = []tls.Certificate{l.cert}
	}
	l.server, l.knowing, l.nodes, l.client = base.Clone(), base.Clone(), base.Clone(), base.Clone()
	l.knowing.ClientAuth, l.nodes.ClientAuth = tls.RequireAndVerifyClientCert, tls.RequireAndVerifyClientCert
	l.client.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	// A resumed session has the certificates of its first handshake, which may have expired since.
	l.nodes.SessionTicketsDisabled = true
	l.nodes.VerifyConnection = func(s tls.ConnectionState) error { return l.verifyNode(s.PeerCertificates) }
}

// following is a server's configuration that each handshake takes anew.
func (k *Keeper) following(which func(*loaded, *tls.ClientHelloInfo) *tls.Config) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		return which(k.current(), hello), nil
	}}
}

// ForClients is what clients are served by; certified: only those that have a certificate of CA.
func (k *Keeper) ForClients(certified bool) *tls.Config {
	return k.following(func(l *loaded, hello *tls.ClientHelloInfo) *tls.Config {
		if certified || l.authorities != nil && slices.Contains(hello.SupportedProtos, keyProtocol) {
			return l.knowing
		}
		return l.server
	})
}

// ForNodes is what other nodes are served by.
func (k *Keeper) ForNodes() *tls.Config {
	return k.following(func(l *loaded, _ *tls.ClientHelloInfo) *tls.Config { return l.nodes })
}

// To is what one connects with to a server whose certificate is for a host: a name or an address. With NodeNames, a CA
// key, or a node's certificate from nodedb cert, the server has to be a node instead, at any address. The configuration
// follows renewals of the client's certificate.
func (k *Keeper) To(host string) *tls.Config {
	l := k.current()
	c := l.client.Clone()
	c.ServerName = host
	isNode := l.cert.Leaf != nil && IsFromOwnCA(l.cert.Leaf) && hasUsage(l.cert.Leaf, x509.ExtKeyUsageServerAuth)
	if len(l.names) > 0 || k.files.CAKey != "" || isNode {
		c = k.toNode(host)
		c.VerifyConnection = func(s tls.ConnectionState) error {
			return k.current().verifyNamed(s.PeerCertificates, x509.ExtKeyUsageServerAuth)
		}
	}
	if k.files.Superuser {
		c.NextProtos = []string{"http/1.1", keyProtocol}
	}
	c.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if l := k.current(); l.cert.Leaf != nil && request.SupportsCertificate(&l.cert) == nil {
			return &l.cert, nil
		}
		return &tls.Certificate{}, nil
	}
	return c
}

// toNode is what one connects with to a node, at any address.
func (k *Keeper) toNode(host string) *tls.Config {
	c := k.current().client.Clone()
	c.ServerName, c.ClientSessionCache = host, nil
	c.InsecureSkipVerify = true // VerifyConnection makes the same checks, except that of the address
	c.VerifyConnection = func(s tls.ConnectionState) error { return k.current().verifyNode(s.PeerCertificates) }
	return c
}
