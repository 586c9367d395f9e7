package security

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
)

// wildcardName is the name of the files of a node that listens on all addresses.
const wildcardName = "node"

// fileName returns the name, without an extension, of the own certificate and key of a node that listens on ip.
func fileName(ip netip.Addr) string {
	if ip.IsUnspecified() {
		return wildcardName
	}
	return ip.String()
}

// useOwnCertificate is UseOwnCertificate for settings whose addresses have not been resolved.
func useOwnCertificate(c *config.Config) error {
	if !c.MakesOwnCertificate() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	at, err := network.Resolve(ctx, c, network.SystemLookup, nil)
	if err != nil {
		return err
	}
	return UseOwnCertificate(c, at)
}

// UseOwnCertificate points the TLS settings of a secure node without a certificate to DATA/tls, and creates the files.
func UseOwnCertificate(c *config.Config, at *network.Addresses) error {
	if !c.MakesOwnCertificate() {
		return nil
	}
	dir, name := filepath.Join(c.Data, "tls"), fileName(at.Bind)
	if err := ownCertificate(c, dir, name, at.Hosts()); err != nil {
		return err // no ErrConfig, because the disk may only be late
	}
	c.TLSCA = filepath.Join(dir, certs.AuthorityCert)
	c.TLSCert, c.TLSKey = filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
	return nil
}

// CertificateFiles returns where a node with these settings has its certificate and key, or would have its own ones.
func CertificateFiles(ctx context.Context, c *config.Config) (cert, key string) {
	if c.TLSCert != "" {
		return c.TLSCert, c.TLSKey
	}
	name := c.Listen
	if ip, err := network.Bind(ctx, c, network.SystemLookup); err == nil {
		name = fileName(ip)
	}
	base := filepath.Join(c.Data, "tls", name)
	return base + ".pem", base + ".key"
}

// ownCertificate creates what is missing. A certificate that lacks one of the hosts is issued anew, if the CA's key is
// there. Only a node that is alone creates a CA: no other node would know it.
func ownCertificate(c *config.Config, dir, name string, hosts []string) error {
	cert, key := filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
	if exists(cert) && exists(key) && (covers(cert, hosts) || !exists(filepath.Join(dir, certs.AuthorityKey))) {
		return nil
	}
	if !exists(filepath.Join(dir, certs.AuthorityCert)) {
		if slices.ContainsFunc(c.Join, func(other string) bool { return !slices.Contains(hosts, other) }) {
			return fmt.Errorf("%w: --secure with --join requires the cluster's certificate authority (CA): copy ca.pem and ca.key "+
				"into %s, from the tls directory in the first node's data directory or from nodedb cert ca", config.ErrConfig, dir)
		}
		if err := certs.Found(dir); err != nil {
			return err
		}
	}
	for _, file := range []string{cert, key} {
		if err := os.Rename(file, file+".old"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return certs.IssueNode(dir, name, slices.DeleteFunc(hosts, func(host string) bool { return host == name })...)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// covers reports whether a certificate is valid for all hosts. One that can't be read is left for certs.Open to report.
func covers(path string, hosts []string) bool {
	text, _ := textfile.Read(path)
	block, _ := pem.Decode(text)
	if block == nil {
		return true
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	return err != nil || !slices.ContainsFunc(hosts, func(host string) bool { return cert.VerifyHostname(host) != nil })
}
