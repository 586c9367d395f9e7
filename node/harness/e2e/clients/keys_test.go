package clients

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// holding lists the files of a folder that have a text.
func holding(t *testing.T, dir, text string) (files []string) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) {
			files = append(files, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

// TestEncryptionAtRest: a node with rows and hints gets a key, is killed, and gets another.
func TestEncryptionAtRest(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 2, map[string]string{"anti-entropy-grace": "24h"})
	e2e.Start(t, c, c.Nodes...)
	n, secret, first, second := c.Nodes[0], rand.Text(), rand.Text()+rand.Text(), rand.Text()+rand.Text()
	data := filepath.Join(n.Dir, "data")
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE k"+strings.Replace(e2e.SimpleRF3, "3", "2", 1), "CREATE TABLE k.t (k int PRIMARY KEY, v text)")
	e2e.Kill(t, c.Nodes[1])
	for i, next := range []map[string]string{
		{"encryption-key-file": e2e.WriteFile(t, "key", []byte(first))}, {"encryption-key-command": "echo " + second + "; echo " + first}, {"encryption-key-command": "echo " + second},
	} {
		e2e.Ask(t, n, consistency.One, "INSERT INTO k.t (k, v) VALUES ("+e2e.Itoa(i)+", '"+secret+"')")
		e2e.Eventually(t, func() string {
			s, err := n.Status(t.Context())
			return e2e.Not(err == nil && s.Nodes[0].PendingHints+s.Nodes[1].PendingHints > int64(i), "the hint")
		})
		if i > 0 {
			e2e.Kill(t, n)
		} else if err := n.Drain(); err != nil {
			t.Fatal(err)
		}
		if plain := holding(t, data, secret); (len(plain) >= 2) != (i == 0) || i > 0 && len(plain) > 0 {
			t.Errorf("step %d: the value can be read in %v", i, plain)
		}
		n.Flags = next
		if err := n.Start(e2e.Deadline(t, e2e.Wait)); err != nil {
			t.Fatal(err)
		}
	}
	if settings := e2e.Ask(t, n, consistency.One, "SELECT * FROM system_views.settings"); strings.Contains(strings.Join(settings, ""), second) {
		t.Error("the key is among the settings that clients read")
	}
	e2e.Start(t, c, c.Nodes[1])
	e2e.Drained(t, e2e.Deadline(t, e2e.Wait), c)
	e2e.WantRows(t, e2e.Ask(t, n, consistency.All, "SELECT v FROM k.t"), []string{secret, secret, secret})
	e2e.Kill(t, n)
	e2e.Says(t, 1, "a key that was not provided", "start", "--listen", n.Address, "--data", data)
	e2e.Says(t, 1, "a key that was not provided", "start", "--listen", n.Address, "--data", data, "--encryption-key-command", "echo "+first)
	e2e.Says(t, 0, " 0 damaged", "scrub", "--data", data, "--encryption-key-command", "echo "+second)
}

// startSecure runs `nodedb start --secure` until it has printed what a pattern finds, and gives that.
func startSecure(t *testing.T, address, data, pattern string, flags ...string) (found []string) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	cmd := exec.CommandContext(t.Context(), e2e.Binary(), append([]string{"start", "--secure", "--listen", address, "--data", data}, flags...)...)
	cmd.Stdout, cmd.Stderr = log, log
	if err = errors.Join(err, cmd.Start(), log.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed
	e2e.Eventually(t, func() string {
		text, _ := os.ReadFile(log.Name())
		found = regexp.MustCompile(pattern).FindStringSubmatch(string(text))
		return e2e.Not(found != nil, pattern+" in "+string(text))
	})
	return found
}

// TestSecureFromTheStart: one flag makes a node's keys; a second node has its authority; tokens and certificates stand for passwords.
func TestSecureFromTheStart(t *testing.T) {
	testscale.Require(t, testscale.CI)
	loopback.Require(t)
	t.Parallel()
	prefix, data, more := e2e.NewPrefix(), t.TempDir(), t.TempDir()
	a, b, keys := prefix+".1", prefix+".2", filepath.Join(data, "tls")
	password, ca := startSecure(t, a, data, `the password (\w+)\n`, "--native-transport-port-ssl", "9142")[1], filepath.Join(keys, "ca.pem")
	e2e.Says(t, 1, "wants TLS", "status", a)
	e2e.Says(t, 64, "--ca-key", "start", "--secure", "--listen", b, "--data", more, "--join", a)
	if err := errors.Join(certs.IssueClient(keys, "app"), certs.IssueClient(keys, "team")); err != nil {
		t.Fatal(err)
	}
	e2e.Says(t, 0, "", "shell", a+":9142", "--tls-ca", ca, "-u", "admin", "-p", password, "-e", "CREATE ROLE app WITH LOGIN = true; CREATE ROLE team")
	startSecure(t, b, more, "node is up", "--join", a, "--ca-key", filepath.Join(keys, "ca.key"), "--require-client-auth", "true", "--certificate-roles", "true")
	as := func(name string, args ...string) []string {
		return append(args, "--tls-ca", ca, "--tls-cert", filepath.Join(keys, name+".pem"), "--tls-key", filepath.Join(keys, name+".key"))
	}
	e2e.Says(t, 0, "app", as("app", "shell", b, "-e", "LIST ROLES")...)
	e2e.Says(t, 0, a, as("app", "status", b)...)
	e2e.Says(t, 1, "only superusers", as("app", "hot", b)...)
	e2e.Says(t, 1, "authentication is required", as("team", "status", b)...)
	e2e.Says(t, 1, "authentication is required", as("app", "status", a)...)

	keeper, err := certs.Open(certs.Files{CA: ca, Cert: filepath.Join(keys, "team.pem"), Key: filepath.Join(keys, "team.key")}, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	var token httpapi.Token
	want := func(status int, method, where string, who credentials.Account) {
		r, _ := http.NewRequestWithContext(t.Context(), method, "https://"+where, nil)
		r.Header.Set("Authorization", "Bearer "+token.Token)
		resp, err := (&credentials.Me{Account: who, TLS: keeper.To("")}).Do(r)
		if err != nil || errors.Join(json.NewDecoder(resp.Body).Decode(&token), resp.Body.Close()) != nil || resp.StatusCode != status {
			t.Fatalf("%s: %v, want %d: %v", where, resp, status, err)
		}
	}
	want(401, "GET", b+":8181/v1/ring", credentials.Account{})
	want(200, "POST", a+":8181/v1/token", credentials.Account{User: "admin", Password: password})
	want(200, "GET", b+":8181/v1/ring", credentials.Account{})
	want(403, "POST", a+":8181/v1/token", credentials.Account{})
}

// TestDriversLogIn by TLS and a password: gocql, and those that -clients names.
func TestDriversLogIn(t *testing.T) {
	testscale.Require(t, testscale.CI)
	loopback.Require(t)
	t.Parallel()
	const name, refusal = "behind-a-password", "Provided username admin and/or password are incorrect"
	address, data := e2e.NewPrefix()+".1", t.TempDir()
	password, ca := startSecure(t, address, data, `the password (\w+)\n`, "--cluster-name", name)[1], filepath.Join(data, "tls", "ca.pem")
	programs := map[string][]string{
		"python": {"{dir}/venv/bin/python", "login.py"}, "node": {"node", "login.js"}, "java": {"java", "-cp", "classes:lib/*", "Login"},
		"rust":  {"cargo", "run", "-q", "--locked", "--offline", "--manifest-path", "locked/Cargo.toml", "--target-dir", "target", "--features", "tls", "--bin", "login", "--"},
		"cqlsh": {"sh", "-c", `HOME=. SSL_CERTFILE="$1" venv/bin/cqlsh "$0" --ssl -u "$2" -p "$3" -e 'SELECT cluster_name FROM system.local'`},
	}
	for given, want := range map[string]string{password: name, "wrong": refusal} {
		cluster, got := gocql.NewCluster(address), ""
		cluster.Authenticator, cluster.SslOpts = gocql.PasswordAuthenticator{Username: "admin", Password: given}, &gocql.SslOptions{CaPath: ca, EnableHostVerification: true}
		session, err := cluster.CreateSession()
		if err == nil {
			err = session.Query("SELECT cluster_name FROM system.local").Scan(&got)
			session.Close()
		}
		if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("gocql: %q, %v; want %q", got, err, want)
		}
		for _, c := range clients {
			if asked, _ := clientAsked(c.name); asked && programs[c.name] != nil {
				c.prepare(t, false)
				if out, err := c.command(e2e.Deadline(t, smokeTimeout), t, append(programs[c.name], address, ca, "admin", given)...).CombinedOutput(); !bytes.Contains(out, []byte(want)) {
					t.Errorf("%s: %v, want %q: %s", c.name, err, want, out)
				}
			}
		}
	}
}
