package cli

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/consumer"
	"github.com/nodedb/nodedb/query/client/credentials"
)

func TestTLSErrorsNameTheFlag(t *testing.T) {
	plain, secure := httptest.NewServer(http.NotFoundHandler()), httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.TLS, secure.Config.ErrorLog = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS13}, log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer plain.Close()
	defer secure.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(secure.Certificate())
	for _, c := range []struct {
		server *httptest.Server
		roots  *x509.CertPool
		want   string
	}{{secure, x509.NewCertPool(), "with --tls-ca"}, {secure, trusted, "--tls-cert"}, {plain, trusted, "leave out --tls-ca"}} {
		me := credentials.Me{TLS: &tls.Config{RootCAs: c.roots}}
		conn, err := tls.Dial("tcp", c.server.Listener.Addr().String(), me.TLS)
		if err == nil { // TLS 1.3 reports a missing client certificate at the first read
			_, err = conn.Read(make([]byte, 1))
			_ = conn.Close()
		}
		if err = withTLSAdvice(err, me); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v; want %q", err, c.want)
		}
	}
}

func TestASinkElsewhereGetsItsPasswordOnlyOverTLS(t *testing.T) {
	for url, exposed := range map[string]bool{
		"http://hook.example/a": true, "kafka://127.0.0.1:9092,broker:9092/t": true,
		"https://hook.example/a": false, "kafka+tls://broker": false, "http://localhost:8080/a": false, "kafka://[::1]:9092": false,
	} {
		if exposesSecret(consumer.SinkOptions{URL: url, Secret: "s"}) != exposed || exposesSecret(consumer.SinkOptions{URL: url}) {
			t.Error(url)
		}
	}
}
