package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func newKey(t *testing.T) (path string) {
	t.Helper()
	dir := t.TempDir()
	if err := Found(dir); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, AuthorityKey)
}

func put(t *testing.T, path string, text []byte) string {
	t.Helper()
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// withKey opens a copy of a CA key, which is alone in its folder.
func withKey(t *testing.T, key []byte, f Files) *Keeper {
	t.Helper()
	f.CAKey = put(t, filepath.Join(t.TempDir(), "key"), key)
	return must(Open(f, slog.New(slog.DiscardHandler)))
}

func nodeWithKey(t *testing.T, key []byte) *Keeper {
	t.Helper()
	k := withKey(t, key, Files{Hosts: []string{"10.0.0.1"}})
	if err := k.ActAsNode(); err != nil {
		t.Fatal(err)
	}
	return k
}

// rotation returns a CA key before, during and after a rotation, and the ca.pem of each.
func rotation(t *testing.T) (keys, public [3][]byte) {
	path := newKey(t)
	for i, step := range []func(string) error{func(string) error { return nil }, Rotate, FinishRotation} {
		if err := step(path); err != nil {
			t.Fatal(err)
		}
		keys[i], public[i] = must(os.ReadFile(path)), must(Authorities(path))
		if !bytes.Equal(public[i], must(os.ReadFile(filepath.Join(filepath.Dir(path), AuthorityCert)))) {
			t.Errorf("step %d leaves another ca.pem", i)
		}
		if i > 0 && step(path) == nil {
			t.Errorf("step %d can be repeated", i)
		}
	}
	return keys, public
}

func connects(client, server *tls.Config) bool { return errors.Join(handshake(client, server)) == nil }

// Nodes, commands and drivers that are one step apart connect. The first and the last file exclude each other.
func TestRotationOfACAKey(t *testing.T) {
	keys, public := rotation(t)
	for i := range keys {
		for j := range keys {
			want, server, peer := max(i, j)-min(i, j) < 2, nodeWithKey(t, keys[i]), nodeWithKey(t, keys[j])
			driver := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "10.0.0.1"}
			driver.RootCAs.AppendCertsFromPEM(public[j])
			for who, got := range map[string]bool{
				"a node":    connects(peer.toNode("x"), server.ForNodes()),
				"a command": connects(withKey(t, keys[j], Files{Superuser: true}).To("x"), server.ForClients(false)),
				"a driver":  connects(driver, server.ForClients(false)),
				"doctor":    server.Trust().Verifier()(peer.Trust()) == nil,
			} {
				if got != want {
					t.Errorf("%s at step %d, a node at step %d: %t", who, j, i, got)
				}
			}
			put(t, server.files.CAKey, keys[j])
			server.looked = time.Time{}
			if err := server.Problem(); (err == nil) != want || !slices.EqualFunc(server.Secrets(), peer.Secrets(), bytes.Equal) {
				t.Errorf("from step %d to %d: %v, or another secret", i, j, err)
			}
		}
	}
}

func TestOnlyTheHolderOfTheKeyIsASuperuser(t *testing.T) {
	key := must(os.ReadFile(newKey(t)))
	company := newRoot("company")
	server := withKey(t, key, Files{Hosts: []string{"a"}, CA: put(t, filepath.Join(t.TempDir(), "ca"), company.pem())})
	claim := company.leaf(usages(x509.ExtKeyUsageClientAuth), func(c *x509.Certificate) { c.Subject.OrganizationalUnit = []string{superuserUnit} })
	for name, c := range map[string]struct {
		client *Keeper
		want   Client
	}{
		"the key":             {withKey(t, key, Files{Superuser: true}), Client{OwnCA: true, Superuser: true}},
		"the key, and a role": {withKey(t, key, Files{}), Client{OwnCA: true}},
		"a node":              {nodeWithKey(t, key), Client{}},
		"another CA's claim":  {keeperOf(t, company.pem(), claim), Client{Name: "db"}},
	} {
		chain := c.client.now.chain
		if got := clientOf(must(chain[0].Verify(server.now.verifyOptions(chain, x509.ExtKeyUsageClientAuth)))); got != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if connects(withKey(t, key, Files{Superuser: true}).toNode("a"), server.ForNodes()) {
		t.Error("a command's certificate acts as a node")
	}
}

func TestANodeRenewsItsCertificateUntilTheCAExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, end := nodeWithKey(t, must(os.ReadFile(newKey(t)))), time.Now().AddDate(authorityYears, 0, 0)
		put(t, k.files.CAKey, nil) // a refused file stops no renewal
		for step := 100 * 24 * time.Hour; time.Until(end) > step; time.Sleep(step) {
			if own, _ := k.InUse(); ExpiresSoon(own.NotBefore, own.NotAfter) || !connects(k.toNode("x"), k.ForNodes()) {
				t.Fatalf("at %v, the certificate ends at %v", time.Now(), own.NotAfter)
			}
		}
		time.Sleep(time.Until(end) - 24*time.Hour)
		if own, _ := k.InUse(); !ExpiresSoon(own.NotBefore, own.NotAfter) {
			t.Error("the CA expires unnoticed")
		}
	})
}

func TestTheKeyOfAnEarlierReleaseHasItsCertificateBesideIt(t *testing.T) {
	path := newKey(t)
	text := must(os.ReadFile(path))
	put(t, path, text[:bytes.Index(text, []byte("-----BEGIN CERTIFICATE"))])
	k := must(Open(Files{CAKey: path, Hosts: []string{"a"}}, slog.New(slog.DiscardHandler)))
	if err := Rotate(path); err != nil || !connects(nodeWithKey(t, must(os.ReadFile(path))).toNode("a"), k.ForNodes()) {
		t.Error("the key can't be rotated: ", err)
	}
}

func TestASharedCAAdmitsOnlyNamedNodes(t *testing.T) {
	company := newRoot("company")
	db, wiki := keeperOf(t, company.pem(), company.leaf()), keeperOf(t, company.pem(), company.leaf(named("wiki")), "wiki", "CN=db")
	if err := db.ActAsNode(); err != nil || !errors.Is(db.Unnamed(), ErrUnnamed) {
		t.Errorf("alone: %v; with others: %v", err, db.Unnamed())
	}
	_, accepting := handshake(wiki.toNode("x"), db.ForNodes())
	dialing, _ := handshake(db.toNode("x"), wiki.ForNodes())
	if !errors.Is(accepting, ErrUnnamed) || !errors.Is(dialing, ErrUnnamed) {
		t.Errorf("accepting: %v; dialing: %v", accepting, dialing)
	}

	own := newRoot(authorityName)
	member := keeperOf(t, own.pem(), own.leaf())
	if err := member.ActAsNode(); err != nil {
		t.Fatal(err)
	}
	if err := renewWith(t, member, slices.Concat(own.pem(), company.pem()), company.leaf()); !errors.Is(err, ErrUnnamed) {
		t.Errorf("a member moves to the shared CA without names: %v", err)
	}
}

func TestCommandsGetTheFilesInUseWhileOthersAreRefused(t *testing.T) {
	root, dir := newRoot("root"), filepath.Join(t.TempDir(), "in-use")
	k := keeperOf(t, root.pem(), root.leaf(), "CN=db")
	if err := k.ActAsNode(); err != nil {
		t.Fatal(err)
	}
	for _, renewal := range []*issued{root.leaf(usages(x509.ExtKeyUsageServerAuth)), root.leaf()} {
		refusal := renewWith(t, k, root.pem(), renewal)
		if err := k.CopyWhileRefusing(dir); err != nil {
			t.Fatal(err)
		}
		command := must(Open(k.files.OrCopies(dir), slog.New(slog.DiscardHandler)))
		_, err := os.Stat(dir)
		if !connects(command.To("x"), k.ForClients(true)) || errors.Is(err, fs.ErrNotExist) != (refusal == nil) {
			t.Errorf("after %v, the command fails, or the copy is %v", refusal, err)
		}
	}
}
