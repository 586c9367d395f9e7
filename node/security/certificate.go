package security

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
)

// SecureConfig is config.Load with `secure` given as a flag. It also creates the node's certificate, if it has none.
func SecureConfig(file string, environ []string, flags map[string]string) (*config.Config, error) {
	secure := map[string]string{"secure": "true"}
	maps.Copy(secure, flags)
	c, err := config.Load(file, environ, secure)
	if err != nil {
		return nil, err
	}
	return c, useOwnCertificate(c)
}

// useOwnCertificate points the TLS settings of a secure node without a certificate to DATA/tls, and creates the files.
func useOwnCertificate(c *config.Config) error {
	if !c.MakesOwnCertificate() {
		return nil
	}
	dir := filepath.Join(c.Data, "tls")
	if err := ownCertificate(c, dir); err != nil {
		return fmt.Errorf("%w: %w", config.ErrConfig, err)
	}
	c.TLSCA = filepath.Join(dir, certs.AuthorityCert)
	c.TLSCert, c.TLSKey = filepath.Join(dir, c.Listen+".pem"), filepath.Join(dir, c.Listen+".key")
	return nil
}

// ownCertificate makes what is missing. Only a node that is alone makes an authority: nobody else would know it.
func ownCertificate(c *config.Config, dir string) error {
	if _, err := os.Stat(filepath.Join(dir, c.Listen+".pem")); err == nil {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, certs.AuthorityCert)); err != nil {
		if slices.ContainsFunc(c.Join, func(other string) bool { return other != c.Listen }) {
			return fmt.Errorf("--secure with --join needs the cluster's authority: copy ca.pem and ca.key into %s, from the folder tls of the first node's data or from nodedb cert authority", dir)
		}
		if err := certs.Found(dir); err != nil {
			return err
		}
	}
	return certs.IssueNode(dir, c.Listen)
}
