package config

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/nodedb/nodedb/vnodes/base/spelling"
)

// securitySettings are those whose loss would leave a node or its data less protected than its operator believes.
var securitySettings = []string{
	"secure", "authenticator", "authorizer", "client_encryption", "internode_encryption", "require_client_auth",
	"certificate_roles", "tls_cert", "tls_key", "tls_ca", "encryption_key_file", "encryption_key_command", "audit_log",
	"tls_node_names", "http_allowed_hosts", "backup_destination", "ca_key", "certificate_role_names",
}

// applySecure sets what `secure: true` stands for.
func (c *Config) applySecure() {
	c.Authenticator, c.Authorizer = "PasswordAuthenticator", "CassandraAuthorizer"
	c.ClientEncryption, c.InternodeEncryption = "required", "all"
	c.noteSource("authenticator", "authorizer", "client_encryption", "internode_encryption")
}

// MakesOwnCertificate reports whether the node is secure without naming a file, and so uses those in DATA/tls.
func (c *Config) MakesOwnCertificate() bool { return c.Secure && c.TLSCert+c.TLSKey+c.CAKey == "" }

// CheckExposure refuses settings with which other machines could use or overhear a node that listens on bind, unless
// allow_insecure is set.
func (c *Config) CheckExposure(bind netip.Addr) error {
	var lacks []string
	if c.Authenticator != "PasswordAuthenticator" {
		lacks = append(lacks, "logins")
	}
	if c.ClientEncryption != "required" {
		lacks = append(lacks, "required TLS for clients")
	}
	if c.InternodeEncryption != "all" {
		lacks = append(lacks, "required TLS between nodes")
	}
	if len(lacks) == 0 || bind.IsLoopback() || c.AllowInsecure {
		return nil
	}
	return fmt.Errorf("%w: refusing to listen on %s, which other machines can reach, without %s. "+
		"To secure a new cluster, run nodedb cert ca once, and start every node with --ca-key certs/ca.key; --secure is enough "+
		"for a single node. To run without that protection, as a cluster that is open now must until it is secured, "+
		"add --allow-insecure (NODEDB_ALLOW_INSECURE=true)", ErrConfig, bind, english.WordSeries(lacks, "or"))
}

// canonical lets both encryption settings take both words for "always".
func canonical(name, value string) string {
	switch {
	case name == "client_encryption" && strings.EqualFold(value, "all"):
		return "required"
	case name == "internode_encryption" && strings.EqualFold(value, "required"):
		return "all"
	}
	return value
}

// checkMistypedSecurity refuses an unknown variable that looks like a security setting. Other unknown variables only
// get a warning, because container platforms define many that begin with a service's name.
func checkMistypedSecurity(environ []string) error {
	for _, variable := range Unknown(environ) {
		name := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(variable, "NODEDB_")), "ssl", "tls")
		for _, setting := range securitySettings {
			if resembles(name, setting) {
				return fmt.Errorf("%w: variable %s is not a setting; did you mean %s? Correct it or unset it",
					ErrConfig, variable, Key{Name: setting}.Variable())
			}
		}
	}
	return nil
}

// resembles reports whether a name is a setting with a typing mistake, with another ending, cut short, or extended.
// Any name that begins with http_ or backup_ resembles the setting with the same prefix.
func resembles(name, setting string) bool {
	if strings.Contains(name, "_port") || strings.Contains(name, "service_") { // from Kubernetes or Docker links
		return false
	}
	for _, group := range []string{"http_", "backup_"} {
		if strings.HasPrefix(name, group) && strings.HasPrefix(setting, group) {
			return true
		}
	}
	distance := spelling.Distance(name, setting, 6)
	return distance <= 2 || distance <= 5 && strings.HasPrefix(name, setting[:5]) ||
		len(name) >= 3 && strings.HasPrefix(setting, name) || strings.HasPrefix(name, setting)
}
