package security

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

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

// withCompanyCA returns the settings of a node whose CA is not from nodedb cert, and the folder of its files.
func withCompanyCA(t *testing.T) (flags map[string]string, dir string) {
	t.Helper()
	dir = t.TempDir()
	public, private, keyErr := ed25519.GenerateKey(nil)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "company"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	cert, certErr := x509.CreateCertificate(rand.Reader, ca, ca, public, private)
	key, marshalErr := x509.MarshalPKCS8PrivateKey(private)
	write := func(name, kind string, der []byte) error {
		return os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	}
	err := errors.Join(keyErr, certErr, marshalErr, write("ca.pem", "CERTIFICATE", cert), write("ca.key", "PRIVATE KEY", key),
		certs.IssueNode(dir, "db.example"), certs.IssueClient(dir, "admin"), certs.IssueClient(dir, "app"))
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{"secure": "true", "data": dir,
		"tls_ca": dir + "/ca.pem", "tls_cert": dir + "/db.example.pem", "tls_key": dir + "/db.example.key"}, dir
}

// connect returns the node's side of a client's connection, after the handshake.
func connect(t *testing.T, g *Guard, client certs.Files) net.Conn {
	t.Helper()
	keeper, err := certs.Open(client, g.Logger)
	if err != nil {
		t.Fatal(err)
	}
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })
	conn, written := (&certs.Listener{Config: g.ClientTLS()}).Wrap(far), make(chan error, 1)
	go func() {
		c := tls.Client(near, keeper.To(g.Config.LocalHost()))
		err := c.Handshake()
		go func() { _, _ = io.Copy(io.Discard, c) }() // the node's session ticket; it ends with the pipe
		if err == nil {
			_, err = c.Write([]byte{0})
		}
		written <- err
	}()
	if _, err := conn.Read(make([]byte, 1)); errors.Join(err, <-written) != nil {
		t.Fatal("the handshake has failed: ", err)
	}
	return conn
}

func TestASharedCALogsInOnlyNamedRoles(t *testing.T) {
	flags, dir := withCompanyCA(t)
	flags["require_client_auth"], flags["certificate_roles"] = "true", "true"
	if _, err := openWith(t, flags); !errors.Is(err, config.ErrConfig) || !strings.Contains(err.Error(), "certificate_role_names") {
		t.Errorf("without names: %v", err)
	}
	flags["certificate_role_names"] = "app"
	g, err := openWith(t, flags)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"app": "app", "admin": ""} {
		client := CommandFiles(t.Context(), g.Config) // the node's certificate lacks its address
		client.Cert, client.Key = filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
		if got := g.roleOf(certs.ClientOf(connect(t, g, client))); got != want {
			t.Errorf("the certificate of %s logs in as %q", name, got)
		}
	}
}

func TestAMemberWithASharedCARequiresNodeNames(t *testing.T) {
	flags, _ := withCompanyCA(t)
	for _, names := range []string{"", "*.example"} {
		flags["tls_node_names"] = names
		g, err := openWith(t, flags)
		if err != nil {
			t.Fatal(err)
		}
		alone, member := g.CheckNodeNames(nil), g.CheckNodeNames([]string{"10.0.0.2:7000"})
		if alone != nil || errors.Is(member, config.ErrConfig) != (names == "") {
			t.Errorf("with %q: alone: %v; as a member: %v", names, alone, member)
		}
	}
}
