package credentials

import "strings"

// Advice returns what to append to a command's error to name the flag that would fix its TLS handshake or login,
// or "". It goes by the text, because the failure passes through protocols and libraries that don't keep the error's
// type.
func Advice(err error, usesTLS bool) string {
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	noLogin := says("authentication is required") || says("requires a user and password")
	untrusted := says("signed by unknown authority")
	plain := says("does not look like a TLS handshake") || says("HTTP response to HTTPS client")
	switch {
	case says("s3://") || says("bucket "): // the flags are for nodes, not for a backup's store
		if untrusted {
			return "; set AWS_CA_BUNDLE to the file with the store's CA certificate"
		}
	case says("the source: "):
		if untrusted || says("wants TLS") {
			return "; for the source, pass its CA certificate with --source-ca FILE"
		}
		if noLogin {
			return "; log in to the source with --source-user NAME"
		}
		if plain {
			return "; the source does not use TLS: leave out --source-tls and --source-ca"
		}
	case says("--tls-"), says("--source-"), says("--sink-tls-"):
	case noLogin:
		return "; log in with --user NAME or --ca-key FILE, or set NODEDB_USERNAME and NODEDB_PASSWORD"
	case untrusted:
		return "; pass the cluster's CA certificate with --tls-ca FILE, or its current CA key with --ca-key FILE"
	case says("x509: certificate is valid for"), says("doesn't contain any IP SANs"):
		return "; if the nodes' certificates lack their addresses, pass their names with --tls-node-names"
	case says("certificate required"), says("bad certificate"), says("unknown certificate authority"):
		return "; the node requires a client certificate from its cluster's CA: pass --tls-cert FILE and --tls-key FILE " +
			"(nodedb cert client creates them)"
	case usesTLS && plain:
		return "; the node does not use TLS: leave out --tls-ca, or pass --ca-key '' to ignore a CA key"
	case says("wants TLS"):
		return "; pass --ca-key FILE or --tls-ca FILE"
	}
	return ""
}
