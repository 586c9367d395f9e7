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

// SecureConfig is config.Load for `nodedb start --secure`: authentication, authorization and TLS are on unless flags
// override them. A node without a certificate creates one in DATA/tls.
func SecureConfig(file string, environ []string, flags map[string]string) (*config.Config, error) {
	secure := map[string]string{"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer", "client_encryption": "required", "internode_encryption": "all"}
	maps.Copy(secure, flags)
	open := maps.Clone(secure) // to learn where the node is, before it has what TLS needs
	maps.Copy(open, map[string]string{"client_encryption": "none", "internode_encryption": "none", "require_client_auth": "false", "certificate_roles": "false", "native_transport_port_ssl": "0"})
	c, err := config.Load(file, environ, open)
	if err != nil {
		return nil, err
	}
	if c.TLSCert == "" {
		dir := filepath.Join(c.Data, "tls")
		if err := ownCertificate(c, dir); err != nil {
			return nil, err
		}
		secure["tls_ca"], secure["tls_cert"], secure["tls_key"] = filepath.Join(dir, certs.AuthorityCert), filepath.Join(dir, c.Listen+".pem"), filepath.Join(dir, c.Listen+".key")
	}
	return config.Load(file, environ, secure)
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
