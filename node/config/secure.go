package config

import (
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/spelling"
)

// securitySettings are those whose loss would leave a node or its data less protected than its operator believes.
var securitySettings = []string{
	"secure", "authenticator", "authorizer", "client_encryption", "internode_encryption", "require_client_auth",
	"certificate_roles", "tls_cert", "tls_key", "tls_ca", "encryption_key_file", "encryption_key_command", "audit_log",
	"tls_node_names", "http_allowed_hosts", "backup_destination",
}

// applySecure sets what `secure: true` stands for.
func (c *Config) applySecure() {
	c.Authenticator, c.Authorizer = "PasswordAuthenticator", "CassandraAuthorizer"
	c.ClientEncryption, c.InternodeEncryption = "required", "all"
}

// MakesOwnCertificate reports whether the node creates its certificate, in DATA/tls, when it starts.
func (c *Config) MakesOwnCertificate() bool { return c.Secure && c.TLSCert == "" && c.TLSKey == "" }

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
