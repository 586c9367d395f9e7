package shell

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestFailedHandshakeNamesTheFlag(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	var stderr strings.Builder
	code := Run(t.Context(), Options{
		Hosts: []string{server.Listener.Addr().String()}, TLS: &tls.Config{RootCAs: x509.NewCertPool()},
		Execute: "SHOW HOST", Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &stderr,
	})
	if code != ExitNoConnection || !strings.Contains(stderr.String(), "--tls-ca") {
		t.Errorf("exit %d: %s", code, &stderr)
	}
}
