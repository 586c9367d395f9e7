package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/url"
	"strings"
	"syscall"
	"testing"
)

func TestRequestErrorsNameTheCause(t *testing.T) {
	for want, cause := range map[string]error{
		"that the node is running":      syscall.ECONNREFUSED,
		"the node's HTTP port":          io.EOF,
		"does not speak HTTP":           errors.New(`net/http: malformed HTTP response "\x85"`),
		"cannot verify the certificate": &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}},
	} {
		got := requestError("a:1", &url.Error{Op: "Get", URL: "http://a:1/v1/ring", Err: cause}).Error()
		if !strings.Contains(got, want) || strings.Contains(got, "/v1/ring") {
			t.Errorf("%v: got %q, want %q and no URL", cause, got, want)
		}
	}
}
