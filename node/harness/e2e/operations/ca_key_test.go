package operations

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

// Three nodes have nothing but copies of one file, and so have the commands. No request fails while the file is replaced
// node by node, and a node joins. The first file then opens nothing.
func TestOneFileSecuresACluster(t *testing.T) {
	t.Parallel()
	c, dir := planSecured(t, nil), t.TempDir()
	c.Env, c.Flags["tls-san"] = nil, serviceName
	key, first := filepath.Join(dir, "ca.key"), filepath.Join(t.TempDir(), "first.key")
	run := func(says string, args ...string) string {
		return e2e.Operate(t, 0, says, append(args, "--ca-key", key)...)
	}
	copyKey := func(to string) {
		mustDo(t, os.MkdirAll(filepath.Dir(to), 0o700))
		mustDo(t, os.WriteFile(to+".new", contentOf(t, dir, "ca.key"), 0o600))
		mustDo(t, os.Rename(to+".new", to))
	}
	give := func(n *localcluster.Node) {
		n.Flags = map[string]string{"ca-key": filepath.Join(n.Dir, "key")}
		copyKey(n.Flags["ca-key"])
	}
	trust := func() {
		c.Connect.TLS = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: serviceName}
		c.Connect.TLS.RootCAs.AppendCertsFromPEM([]byte(run("(?s).*", "cert", "show")))
	}
	e2e.Operate(t, 0, "Created", "cert", "ca", "--dir", dir)
	copyKey(first)
	trust()
	for _, n := range c.Nodes {
		give(n)
	}
	e2e.Launch(t, c.Nodes...)
	for _, n := range c.Nodes {
		e2e.AwaitLog(t, e2e.Deadline(t, e2e.Wait), n, "node is up")
	}
	c.Connect.User, c.Connect.Password = "admin", "secret"
	run("", "shell", c.Nodes[0].CQL(), "-e", "ALTER ROLE admin WITH PASSWORD = 'secret'; CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'app'")
	c.createTable()
	e2e.Operate(t, 2, "no SELECT permission", "shell", c.Nodes[0].CQL(), "--ca-key", key, "-u", "app", "-p", "app", "-e", "SELECT * FROM s.t")
	wantOnlyProbesWithoutTLS(t, c.Nodes[0])

	clients := c.logIn()
	replace := func() {
		for _, n := range c.Nodes {
			before := strings.Count(e2e.ReadLog(t, n), "a new certificate is in use")
			give(n)
			e2e.Until(t, "the new key is in use", func() bool { return strings.Count(e2e.ReadLog(t, n), "a new certificate is in use") > before })
			clients.more()
			if found, err := n.HasFinding(t.Context(), "certificate-untrusted"); found || err != nil {
				t.Errorf("doctor finds nodes that refuse each other: %v", err)
			}
		}
	}
	clients.use(c.Nodes...)
	run("Changed", "cert", "rotate")
	replace()
	clients.stop() // they restart with the new ca.pem
	trust()
	clients.use(c.Nodes...)
	run("Changed", "cert", "rotate", "--finish")
	replace()

	added := c.Plan()
	give(added)
	e2e.Start(t, c.Cluster, added)
	clients.more()
	run("", "shell", added.CQL(), "-e", "CONSISTENCY ALL; SELECT * FROM s.t")
	e2e.Operate(t, 1, "unknown authority", "status", e2e.HostFlag(added), "--ca-key", first)
	for _, n := range c.Nodes {
		if strings.Contains(e2e.ReadLog(t, n), "the password ") {
			t.Errorf("node %d has printed a password", n.Index)
		}
	}
	t.Logf("%d requests", clients.requests.Load())
}

func wantOnlyProbesWithoutTLS(t *testing.T, n *localcluster.Node) {
	for path, want := range map[string]int{"/livez": 200, "/readyz": 200, "/v1/ring": 400, "/": 400, "/livez/../metrics": 400} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Endpoint("http_port")+path, nil)
		mustDo(t, err)
		r.SetBasicAuth("admin", "secret")
		answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		mustDo(t, err)
		if mustDo(t, answer.Body.Close()); answer.StatusCode != want {
			t.Errorf("%s without TLS: %s", path, answer.Status)
		}
	}
}
