package security

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
)

func openWith(t *testing.T, flags map[string]string) (*Guard, error) {
	t.Helper()
	c, err := config.Load("", nil, flags)
	if err != nil {
		t.Fatal(err)
	}
	return Open(Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
}

func TestCommandsFindTheKeyThatTheNodeCreates(t *testing.T) {
	for _, listen := range []string{"127.0.0.1", "localhost"} {
		flags := map[string]string{"secure": "true", "listen": listen, "data": t.TempDir(), "tls_san": "db.example"}
		g, err := openWith(t, flags)
		given, loadErr := config.Load("", nil, flags)
		if err = errors.Join(err, loadErr); err != nil {
			t.Fatal(err)
		}
		if f := CommandFiles(t.Context(), given); f.CAKey == "" || f.CAKey != g.Config.CAKey {
			t.Errorf("listen: %s: %+v, but the node has %s", listen, f, g.Config.CAKey)
		}
		cert, err := g.Certificate()
		if err = errors.Join(err, cert.VerifyHostname(listen), cert.VerifyHostname("db.example")); err != nil {
			t.Error(err)
		}
	}
}

// Releases before 0.10.0 wrote a certificate into DATA/tls, and advised to remove ca.key from there.
func TestTheFolderOfAnEarlierReleaseStillWorks(t *testing.T) {
	flags := map[string]string{"secure": "true", "data": t.TempDir(), "join": "127.0.0.2"}
	dir := filepath.Join(flags["data"], "tls")
	if err := errors.Join(certs.Found(dir), certs.IssueNode(dir, "127.0.0.1", "added.example")); err != nil {
		t.Fatal(err)
	}
	released := certs.ReadCertificate(filepath.Join(dir, "127.0.0.1.pem"))
	for _, hasKey := range []bool{true, false} {
		g, err := openWith(t, flags)
		if err != nil {
			t.Fatal(err)
		}
		if cert, _ := g.Certificate(); cert.Equal(released) == hasKey || !slices.Contains(cert.DNSNames, "added.example") {
			t.Errorf("with ca.key: %t: the certificate has %v", hasKey, cert.DNSNames)
		}
		if err := os.RemoveAll(filepath.Join(dir, certs.AuthorityKey)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAJoiningNodeCreatesNoCA(t *testing.T) {
	_, err := openWith(t, map[string]string{"secure": "true", "data": t.TempDir(), "join": "127.0.0.2"})
	if !errors.Is(err, config.ErrConfig) || !strings.Contains(err.Error(), "--ca-key") {
		t.Error(err)
	}
}
