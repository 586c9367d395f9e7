package credentials

import (
	"errors"
	"strings"
	"testing"
)

func TestAdviceNamesTheFlagOfTheRightPeer(t *testing.T) {
	const untrusted = "tls: failed to verify certificate: x509: certificate signed by unknown authority"
	for text, want := range map[string]string{
		"connect to a:9042: " + untrusted:                     "--tls-ca",
		"bucket b: " + untrusted:                              "AWS_CA_BUNDLE",
		"import: the source: connect to a:9042: " + untrusted: "--source-ca",
		"import: the source: this port wants TLS; --tls-ca":   "--source-ca",
		"remote error: tls: unknown certificate authority":    "--tls-cert",
		"bucket b: server gave HTTP response to HTTPS client": "",
		"a:8181: authentication is required":                  "--user",
		"the source: the server requires a user and password": "--source-user",
		"connection refused":                                  "",
	} {
		if got := Advice(errors.New(text), true); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
