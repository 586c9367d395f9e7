package operations

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestSecuringAnOpenCluster: three nodes without passwords and TLS get both, one after the other, while a driver writes and reads; then a certificate and a password change. No request of who may ask fails,
// and nobody else gets in.
func TestSecuringAnOpenCluster(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.StartCluster(t, 3)
	dir := e2e.Certificates(t, c)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE s"+e2e.SimpleRF3, "CREATE TABLE s.t (k int PRIMARY KEY, v int)",
		"CREATE ROLE root WITH PASSWORD = 'root' AND LOGIN = true AND SUPERUSER = true", "CREATE ROLE app WITH PASSWORD = 'app' AND LOGIN = true",
		"GRANT SELECT ON s.t TO app", "GRANT MODIFY ON s.t TO app")

	load := startApp(t, c)
	for _, stage := range []map[string]string{
		{"internode-encryption": "optional", "client-encryption": "optional"},
		{"internode-encryption": "all", "client-encryption": "optional", "authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer"},
	} {
		for _, n := range c.Nodes {
			load.more(t)
			if err := n.Drain(); err != nil {
				t.Fatal(err)
			}
			n.Flags = map[string]string{"tls-ca": filepath.Join(dir, certs.AuthorityCert), "tls-cert": filepath.Join(dir, n.Address+".pem"), "tls-key": filepath.Join(dir, n.Address+".key")}
			maps.Copy(n.Flags, stage)
			c.Connect.User, c.Connect.Password = "root", "root"
			e2e.Start(t, c, n)
		}
	}
	for _, n := range c.Nodes { // new certificates, in the place of the old ones
		fresh := t.TempDir()
		for _, name := range []string{"ca.pem", "ca.key"} {
			text, err := os.ReadFile(filepath.Join(dir, name))
			if err == nil {
				err = os.WriteFile(filepath.Join(fresh, name), text, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := certs.IssueNode(fresh, n.Address); err != nil {
			t.Fatal(err)
		}
		for _, kind := range []string{".key", ".pem"} {
			if err := os.Rename(filepath.Join(fresh, n.Address+kind), filepath.Join(dir, n.Address+kind)); err != nil {
				t.Fatal(err)
			}
		}
	}
	e2e.Exec(t, e2e.Dial(t, c.Nodes[1]), "ALTER ROLE app WITH PASSWORD = 'new'")
	load.more(t)
	load.stop()
	if n := load.failed.Load(); n > 0 {
		t.Errorf("%d of %d requests failed: %v", n, load.done.Load(), *load.first.Load())
	}
	strangers(t, c, dir)
}

// strangers: who has no name, a wrong password or another cluster's certificate hears why he isn't let in.
func strangers(t *testing.T, c *localcluster.Cluster, dir string) {
	t.Helper()
	as := c.Connect
	defer func() { c.Connect = as }()
	keeper, err := certs.Open(certs.Files{CA: filepath.Join(dir, certs.AuthorityCert)}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	c.Connect.TLS = keeper.To("")
	if _, err := c.Nodes[2].Status(t.Context()); err != nil {
		t.Error("a superuser, by TLS:", err)
	}
	for _, s := range []struct{ user, password, want string }{
		{"", "", "the server requires a user and password"}, {"app", "app", "Provided username app and/or password are incorrect"}, {"app", "new", ""},
	} {
		c.Connect.User, c.Connect.Password = s.user, s.password
		conn, err := c.Nodes[0].Dial(t.Context())
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != (s.want == "") || err != nil && !strings.Contains(err.Error(), s.want) {
			t.Errorf("%s, %s: %v, want %q", s.user, s.password, err, s.want)
		}
	}
	stranger := c.Plan() // without a certificate
	if err := stranger.Launch(); err != nil {
		t.Fatal(err)
	}
	refused := func() bool {
		log, err := os.ReadFile(c.Nodes[0].LogFile())
		return err == nil && strings.Contains(string(log), "refused a connection on the internode port")
	}
	e2e.Until(t, "a node without a certificate is refused", refused)
	if s, err := c.Nodes[0].Status(t.Context()); err == nil && len(s.Nodes) != 3 {
		t.Errorf("it is a member: %+v", s.Nodes)
	}
}

// app is a program that writes and reads by gocql, as the role app.
type app struct {
	session      *gocql.Session
	done, failed atomic.Int64
	first        atomic.Pointer[error]
	quit         chan struct{}
	all          sync.WaitGroup
}

func startApp(t *testing.T, c *localcluster.Cluster) *app {
	t.Helper()
	var hosts []string
	for _, n := range c.Nodes {
		hosts = append(hosts, n.Address)
	}
	cluster := gocql.NewCluster(hosts...)
	cluster.Authenticator = gocql.PasswordAuthenticator{Username: "app", Password: "app"}
	cluster.Consistency, cluster.Timeout = gocql.Quorum, 10*time.Second
	cluster.RetryPolicy = &gocql.ExponentialBackoffRetryPolicy{NumRetries: 6, Min: 50 * time.Millisecond, Max: time.Second}
	cluster.ReconnectInterval = time.Second
	session, err := cluster.CreateSession()
	if err != nil {
		t.Fatal(err)
	}
	a := &app{session: session, quit: make(chan struct{})}
	for w := range 4 {
		a.all.Go(func() { a.work(w) })
	}
	t.Cleanup(a.stop)
	return a
}

func (a *app) work(w int) {
	for i := 0; ; i++ {
		select {
		case <-a.quit:
			return
		default:
		}
		k, v := w*1000+i%1000, 0
		err := a.session.Query("INSERT INTO s.t (k, v) VALUES (?, ?)", k, i).Idempotent(true).Exec()
		if err == nil {
			err = a.session.Query("SELECT v FROM s.t WHERE k = ?", k).Idempotent(true).Scan(&v)
		}
		if err == nil && v != i {
			err = errors.New("an older value was read")
		}
		if a.done.Add(1); err != nil {
			a.failed.Add(1)
			a.first.CompareAndSwap(nil, &err)
		}
	}
}

// more waits until requests have been done.
func (a *app) more(t *testing.T) {
	t.Helper()
	const some = 200
	from := a.done.Load()
	e2e.Until(t, "requests are done", func() bool { return a.done.Load() >= from+some })
}

func (a *app) stop() {
	select {
	case <-a.quit:
	default:
		close(a.quit)
		a.all.Wait()
		a.session.Close()
	}
}

// Founders all try to make the first administrator. One password is shown, or the others would be void.
func TestFoundersShowOnePassword(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, map[string]string{"authenticator": "PasswordAuthenticator"})
	for _, n := range c.Nodes {
		if err := n.Launch(); err != nil {
			t.Fatal(err)
		}
	}
	shown := func() [][]string {
		return regexp.MustCompile(`the password (\S+)\n`).FindAllStringSubmatch(e2e.ReadLog(t, c.Nodes[0])+e2e.ReadLog(t, c.Nodes[1])+e2e.ReadLog(t, c.Nodes[2]), -1)
	}
	e2e.Eventually(t, func() string { return e2e.Not(shown() != nil, "a password is shown") })
	c.Connect = wire.ClientOptions{User: "admin", Password: shown()[0][1]}
	for _, n := range c.Nodes {
		e2e.Eventually(t, func() string {
			_, err := e2e.TryAsk(t, n, consistency.One, "SELECT key FROM system.local")
			if all := shown(); len(all) > 1 {
				t.Fatalf("%d passwords are shown", len(all))
			}
			return e2e.Not(err == nil, fmt.Sprint(err))
		})
	}
}
