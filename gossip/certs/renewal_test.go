package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// issued is a certificate as another CA than nodedb's makes it.
type issued struct {
	cert       *x509.Certificate
	signer     crypto.Signer
	chain, key []byte // PEM; the chain ends before the root
}

func pemOf(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// sign issues a certificate for a key, or for a new one. A nil issuer makes a root.
func (by *issued) sign(t *x509.Certificate, key crypto.Signer) *issued {
	if key == nil {
		key = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}
	c := &issued{signer: key, key: pemOf("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))}
	parent := cmp.Or(by, &issued{cert: t, signer: key})
	c.cert = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, t, parent.cert, key.Public(), parent.signer))))
	if by != nil {
		c.chain = slices.Concat(c.pem(), by.chain)
	}
	return c
}

func (by *issued) pem() []byte { return pemOf("CERTIFICATE", by.cert.Raw) }

func (by *issued) subCA(name string, key crypto.Signer) *issued {
	t := template(name, 1)
	t.IsCA, t.BasicConstraintsValid, t.KeyUsage = true, true, x509.KeyUsageCertSign
	return by.sign(t, key)
}

func newRoot(name string) *issued { return (*issued)(nil).subCA(name, nil) }

// leaf issues a node's certificate for ten minutes, after some changes.
func (by *issued) leaf(changes ...func(*x509.Certificate)) *issued {
	t := template("db", 1)
	t.NotBefore, t.NotAfter, t.DNSNames = time.Now(), time.Now().Add(10*time.Minute), []string{"n1.db.example"}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, change := range changes {
		change(t)
	}
	return by.sign(t, nil)
}

func usages(u ...x509.ExtKeyUsage) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.ExtKeyUsage = u }
}

func named(name string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.DNSNames = []string{name} }
}

// project writes files into dir. All of them have the same size and time.
func project(t *testing.T, dir string, ca []byte, c *issued) Files {
	t.Helper()
	for name, text := range map[string][]byte{"ca.crt": ca, "tls.crt": c.chain, "tls.key": c.key} {
		path, padded := filepath.Join(dir, name), string(text)+strings.Repeat("\n", 4096-len(text))
		if err := errors.Join(os.WriteFile(path, []byte(padded), 0o600), os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0))); err != nil {
			t.Fatal(err)
		}
	}
	return Files{CA: filepath.Join(dir, "ca.crt"), Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key")}
}

func keeperOf(t *testing.T, ca []byte, c *issued, names ...string) *Keeper {
	t.Helper()
	f := project(t, t.TempDir(), ca, c)
	f.NodeNames = names
	return must(Open(f, slog.New(slog.DiscardHandler)))
}

// renewWith replaces a Keeper's files, and returns its verdict.
func renewWith(t *testing.T, k *Keeper, ca []byte, c *issued) error {
	t.Helper()
	project(t, filepath.Dir(k.files.Cert), ca, c)
	k.looked = time.Time{}
	return k.Problem()
}

func handshake(client, server *tls.Config) (clientErr, serverErr error) {
	near, far := net.Pipe()
	ended := make(chan error)
	go func() { ended <- tls.Server(bufferedConn{far}, server).Handshake() }()
	clientErr, serverErr = tls.Client(bufferedConn{near}, client).Handshake(), <-ended
	return clientErr, errors.Join(serverErr, near.Close())
}

func says(err error, want string) bool {
	return (err == nil) == (want == "") && strings.Contains(fmt.Sprint(err), want)
}

func TestKeyTypesAndChains(t *testing.T) {
	root := newRoot("root")
	rsaKey, ecKey := must(rsa.GenerateKey(rand.Reader, 2048)), must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))
	edKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	for name, c := range map[string]struct {
		key     crypto.Signer
		encoded []byte // nil: PKCS#8
	}{
		"RSA": {rsaKey, nil}, "ECDSA": {ecKey, nil}, "Ed25519": {edKey, nil},
		"PKCS#1": {rsaKey, pemOf("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey))},
		"SEC1":   {ecKey, slices.Concat(pemOf("EC PARAMETERS", []byte{6}), pemOf("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(ecKey))))},
	} {
		middle := root.subCA("middle", c.key)
		leaf := middle.sign(template("db", 1), c.key)
		if c.encoded != nil {
			leaf.key = c.encoded
		}
		for _, ca := range [][]byte{root.pem(), middle.pem(), slices.Concat(newRoot("other").pem(), middle.pem(), root.pem())} {
			k := keeperOf(t, ca, leaf, "CN=db")
			if err := errors.Join(k.ActAsNode(), errors.Join(handshake(k.toNode("10.0.0.1"), k.ForNodes()))); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		dir := t.TempDir() // nodedb cert node signs with the intermediate CA, and nodes know only the root
		if err := errors.Join(create(filepath.Join(dir, AuthorityCert), middle.pem(), 0o600),
			create(filepath.Join(dir, AuthorityKey), leaf.key, 0o600), IssueNode(dir, "n"),
			os.WriteFile(filepath.Join(dir, AuthorityCert), root.pem(), 0o600)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := open(t, dir, "n").ActAsNode(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// One rule decides at a start, at a renewal, and at both ends of a connection.
func TestWhoMayActAsANode(t *testing.T) {
	root := newRoot("root")
	ca := root.subCA("middle", nil)
	more := func(c *x509.Certificate) {
		c.IPAddresses, c.URIs = []net.IP{net.ParseIP("10.1.2.3")}, []*url.URL{must(url.Parse("spiffe://example/ns/db/sa/node"))}
	}
	for name, c := range map[string]struct {
		cert        *issued
		names, want string
	}{
		"both usages":        {ca.leaf(), "*.db.example", ""},
		"a server":           {ca.leaf(usages(x509.ExtKeyUsageServerAuth)), "*.db.example", "only for servers"},
		"a client":           {ca.leaf(usages(x509.ExtKeyUsageClientAuth)), "*.db.example", "a client certificate"},
		"no usage":           {ca.leaf(usages()), "", "no extended key usage"},
		"no usage, but name": {ca.leaf(usages()), "N*.DB.example", ""},
		"another name":       {ca.leaf(named("web.example")), "*.db.example", "allows none"},
		"two labels":         {ca.leaf(named("a.b.db.example")), "*.db.example", "allows none"},
		"a longer name":      {ca.leaf(named("a.db.example.org")), "*.db.example", "allows none"},
		"an address":         {ca.leaf(more), "10.1.2.*", ""},
		"a URI":              {ca.leaf(more), "spiffe://example/ns/db/sa/*", ""},
		"a common name":      {ca.leaf(), "CN=db", ""},
		"only a common name": {ca.leaf(), "db", "allows none"},
		"another CA":         {newRoot("root").leaf(), "", "unknown authority"},
		"expired":            {ca.leaf(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Second) }), "", "expired"},
		"not yet valid":      {ca.leaf(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) }), "", "not valid before"},
	} {
		var names []string
		if c.names != "" {
			names = []string{"good", c.names}
		}
		good, judged := keeperOf(t, root.pem(), ca.leaf(named("good")), names...), keeperOf(t, root.pem(), c.cert, names...)
		if err := judged.ActAsNode(); !says(err, c.want) {
			t.Errorf("%s, at a start: %v", name, err)
		}
		anyServer := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{judged.now.cert}}
		_, accepting := handshake(anyServer, good.ForNodes())
		dialing, _ := handshake(good.toNode("x"), judged.ForClients(false))
		if (accepting == nil) != (c.want == "") || (dialing == nil) != (c.want == "") {
			t.Errorf("%s: accepting: %v; dialing: %v", name, accepting, dialing)
		}
		err := cmp.Or(good.ActAsNode(), renewWith(t, good, root.pem(), c.cert))
		if inUse, _ := good.InUse(); !says(err, c.want) || inUse.Equal(c.cert.cert) != (c.want == "") {
			t.Errorf("%s, at a renewal: %v, and %v is in use", name, err, inUse.DNSNames)
		}
	}
}

func TestAKeyFileKeepsItsSecretUntilTheClusterHasIt(t *testing.T) {
	root, secret := newRoot("root"), NewSecret()
	old, renewed := root.leaf(), root.leaf()
	old.key = append(old.key, pemOf(secretBlock, secret)...)
	k := keeperOf(t, root.pem(), old)
	if err := cmp.Or(k.ActAsNode(), renewWith(t, k, root.pem(), renewed)); !errors.Is(err, ErrNoSecret) {
		t.Fatal(err)
	}
	if err := cmp.Or(k.UseClusterSecrets([][]byte{secret}, false), renewWith(t, k, root.pem(), renewed)); err != nil {
		t.Fatal(err)
	}
	if len(k.FileSecrets()) != 0 || !slices.Equal(k.Secrets()[0], secret) {
		t.Error("the renewal is not in use, or the secret is lost")
	}
}

func TestAFlawedCertificateOfNodedbCertStillStarts(t *testing.T) {
	root := newRoot("root")
	web := root.leaf(usages(x509.ExtKeyUsageServerAuth))
	web.key = append(web.key, pemOf(secretBlock, NewSecret())...)
	if k := keeperOf(t, root.pem(), web); k.ActAsNode() != nil || !errors.Is(k.Problem(), ErrNoNode) {
		t.Errorf("the start: %v; the problem: %v", k.ActAsNode(), k.Problem())
	}
}

func TestPacketsWaitForASecret(t *testing.T) {
	root := newRoot("root")
	p := &Peering{Keeper: keeperOf(t, root.pem(), root.leaf()), Required: true}
	if packet := p.Seal([]byte("word"), "x"); packet != nil {
		t.Errorf("without a secret, %q is sent", packet)
	}
	if err := p.Keeper.UseClusterSecrets([][]byte{NewSecret()}, true); err != nil {
		t.Fatal(err)
	}
	if word, _ := p.Open(p.Seal([]byte("word"), "x"), "x"); string(word) != "word" || len(p.Keeper.Secrets()) > 0 {
		t.Errorf("a provisional secret gives %q, or signs tokens", word)
	}
}

// Configurations that were made before a renewal work after the first certificates have expired.
func TestConnectionsOutliveTheirCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := newRoot("root")
		server, client := keeperOf(t, root.pem(), root.leaf(), "CN=db"), keeperOf(t, root.pem(), root.leaf(), "CN=db")
		command, forClients, forNodes := client.To("n1.db.example"), server.ForClients(true), server.ForNodes()
		for range 3 {
			err := errors.Join(errors.Join(handshake(command, forClients)), errors.Join(handshake(client.toNode("x"), forNodes)))
			time.Sleep(7 * time.Minute)
			if err := errors.Join(err, renewWith(t, server, root.pem(), root.leaf()), renewWith(t, client, root.pem(), root.leaf())); err != nil {
				t.Fatal(err)
			}
		}
	})
}
