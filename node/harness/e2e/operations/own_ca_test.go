package operations

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var outlive = flag.Bool("outlive-certificates", false, "let the replaced certificates of TestOwnCA expire while it runs")

const (
	serviceName = "db.example" // that clients verify
	nodeNames   = "*.nodes.example"
)

// securedCluster has three nodes with certificates in cert-manager's layout.
type securedCluster struct {
	*localcluster.Cluster
	t     *testing.T
	life  time.Duration // of new certificates
	pairs map[*localcluster.Node]keyPair
}

// planSecured plans the nodes, and has clients trust some CAs.
func planSecured(t *testing.T, trusted []byte) *securedCluster {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, map[string]string{"postgres-port": securePostgresPort, "s3-port": e2e.S3Port})
	c.Env = []string{"NODEDB_SECURE=true"}
	c.Connect.TLS = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: serviceName, ClientSessionCache: tls.NewLRUClientSessionCache(0)}
	c.Connect.TLS.RootCAs.AppendCertsFromPEM(trusted)
	return &securedCluster{Cluster: c, t: t, life: 5 * time.Minute, pairs: map[*localcluster.Node]keyPair{}}
}

func (c *securedCluster) mount(n *localcluster.Node, authorities []byte, pair keyPair) {
	dir := filepath.Join(n.Dir, "tls")
	mount(c.t, dir, authorities, pair)
	c.pairs[n] = pair
	n.Flags = map[string]string{"tls-ca": dir + "/ca.crt", "tls-cert": dir + "/tls.crt", "tls-key": dir + "/tls.key"}
}

func (c *securedCluster) start() {
	e2e.Launch(c.t, c.Nodes...)
	e2e.Until(c.t, "a password is shown", func() bool {
		for _, n := range c.Nodes {
			if shown := regexp.MustCompile(`the password (\S+)\n`).FindStringSubmatch(e2e.ReadLog(c.t, n)); shown != nil {
				c.Connect = wire.ClientOptions{User: "admin", Password: shown[1], TLS: c.Connect.TLS}
			}
		}
		return c.Connect.User != ""
	})
	c.createTable()
}

func (c *securedCluster) createTable() {
	for _, n := range c.Nodes {
		e2e.AllUp(c.t, e2e.Deadline(c.t, time.Minute), n, len(c.Nodes))
	}
	e2e.Exec(c.t, e2e.Dial(c.t, c.Nodes[0]), "CREATE KEYSPACE s"+e2e.SimpleRF3, "CREATE TABLE s.t (k int PRIMARY KEY, v int)")
}

// renew gives each node new files, and waits until a running node uses them.
func (c *securedCluster) renew(authorities []byte, issue func(*localcluster.Node) keyPair) {
	for _, n := range c.Nodes {
		c.mount(n, authorities, issue(n))
	}
	for _, n := range c.Nodes {
		if n.Running() {
			e2e.Until(c.t, "the new certificate is in use", func() bool { return c.serves(n, c.pairs[n]) })
		}
	}
}

// from issues each node's certificate with another type of key.
func (c *securedCluster) from(ca *opensslCA) func(*localcluster.Node) keyPair {
	return func(n *localcluster.Node) keyPair {
		return ca.issue(fmt.Sprintf("n%d.nodes.example", n.Index), keyKinds[n.Index%len(keyKinds)], c.life)
	}
}

// changeCA takes the manual's three steps.
func (s *secureClients) changeCA(oldRoot []byte, old func(*localcluster.Node) keyPair, next *opensslCA) {
	both := slices.Concat(oldRoot, next.root())
	s.renew(both, old)
	s.more()
	s.renew(both, s.from(next))
	s.more()
	s.renew(next.root(), s.from(next))
	s.more()
}

// operate runs a command against the first node, whose address is in no certificate.
func (c *securedCluster) operate(status int, says string, args ...string) {
	e2e.Operate(c.t, status, says, append(args, e2e.HostFlag(c.Nodes[0]), "-u", c.Connect.User, "-p", c.Connect.Password,
		"--tls-ca", c.Nodes[0].Flags["tls-ca"], "--tls-node-names", nodeNames)...)
}

// Three nodes have certificates from OpenSSL, which are valid for minutes. No request fails during three renewals, a
// change of the CA and a rolling restart. Another certificate of the same CA is no renewal, and can't join.
func TestOwnCA(t *testing.T) {
	t.Parallel()
	first, second := newOpensslCA(t, "first"), newOpensslCA(t, "second")
	c := planSecured(t, slices.Concat(first.root(), second.root()))
	if c.Flags["tls-node-names"] = nodeNames; *outlive {
		c.life = 2 * time.Minute
	}
	c.renew(first.root(), c.from(first))
	c.start()
	clients := c.logIn()
	clients.use(c.Nodes...)
	for range 3 {
		if clients.more(); *outlive {
			e2e.Pass(c.life * 6 / 10)
		}
		c.renew(first.root(), c.from(first))
	}
	clients.changeCA(first.root(), c.from(first), second)
	clients.restart(c.Nodes...)
	c.operate(0, "3 nodes", "backup", t.TempDir())

	n, good, other := c.Nodes[2], c.pairs[c.Nodes[2]], second.issue("web.example", keyKinds[0], c.life)
	c.mount(n, second.root(), other)
	e2e.AwaitLog(t, e2e.Deadline(t, e2e.Wait), n, "refused the changed certificate files")
	if found, err := n.HasFinding(t.Context(), "certificate-refused"); !found || !c.serves(n, good) {
		t.Errorf("doctor misses the refused renewal, or the node uses it: %v", err)
	}
	if found, err := n.HasFinding(t.Context(), "certificate"); found || err != nil {
		t.Errorf("doctor warns of a fresh certificate: %v", err)
	}

	stranger := c.Plan()
	c.mount(stranger, second.root(), other)
	stranger.Flags["tls-node-names"] = nodeNames + ",web.example"
	e2e.Launch(t, stranger)
	e2e.Until(t, "the stranger is refused", func() bool { return strings.Contains(e2e.ReadLog(t, c.Nodes[0]), "allows none") })
	clients.more()
	if status, err := c.Nodes[0].Status(t.Context()); err != nil || len(status.Nodes) != 3 {
		t.Errorf("the members: %+v, %v", status.Nodes, err)
	}
	t.Logf("%d requests", clients.requests.Load())
}

// A cluster with the files of nodedb cert rotates their secret, and then moves to another CA while it runs. Its tokens
// and access keys stay valid, until the operator replaces the secret.
func TestMovingToOwnCA(t *testing.T) {
	t.Parallel()
	ca, dir := newOpensslCA(t, "company"), t.TempDir()
	mustDo(t, certs.Found(dir))
	root := contentOf(t, dir, certs.AuthorityCert)
	c := planSecured(t, slices.Concat(root, ca.root()))
	c.Flags["tls-node-names"] = nodeNames + "," + serviceName
	issued, secret := 0, []byte(nil)
	ownTool := func(n *localcluster.Node) keyPair {
		issued++
		name := e2e.Itoa(issued)
		mustDo(t, certs.IssueNode(dir, name, n.IP, serviceName))
		pair := keyPair{contentOf(t, dir, name+".pem"), contentOf(t, dir, name+".key")}
		if key, _ := pem.Decode(pair.key); secret != nil {
			pair.key = append(pem.EncodeToMemory(key), pem.EncodeToMemory(&pem.Block{Type: "NODEDB CLUSTER SECRET", Bytes: secret})...)
		}
		return pair
	}
	c.renew(root, ownTool)
	c.start()
	before := c.logIn()
	secret = certs.NewSecret()
	c.renew(root, ownTool)
	before.awaitEnded()

	clients := c.logIn()
	clients.use(c.Nodes...)
	clients.changeCA(root, ownTool, ca)
	clients.restart(c.Nodes[0])
	clients.stop()
	c.wantNoBackupOf(secret)

	for _, n := range c.Nodes { // a node that restarts without a quorum has the secret
		mustDo(t, n.Drain())
	}
	mustDo(t, c.Nodes[0].Start(t.Context()))
	if err := clients.useToken(t.Context(), c.Nodes[0]); strings.HasPrefix(fmt.Sprint(err), "401") {
		t.Error(err)
	}
	e2e.Start(t, c.Cluster, c.Nodes[1:]...)
	mustDo(t, c.Nodes[2].PostJSON(t.Context(), "/v1/settings/cluster_secret_generation?value=1", new(any)))
	clients.awaitEnded()
	after := c.logIn()
	after.use(c.Nodes[2])
	after.more()
}

func (c *securedCluster) wantNoBackupOf(secret []byte) {
	dir := c.t.TempDir()
	c.operate(0, "3 nodes", "backup", dir)
	mustDo(c.t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && bytes.Contains(contentOf(c.t, filepath.Dir(path), entry.Name()), secret) {
			c.t.Errorf("the cluster secret is in %s", path)
		}
		return err
	}))
}
