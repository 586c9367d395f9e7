package operations

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func shopRows(t *testing.T, n *localcluster.Node, table string) []string {
	return e2e.Ask(t, n, consistency.Quorum, "SELECT p, c, s, m, u, a, writetime(a) FROM "+table)
}

func TestBackupOfThreeRestoredOnOne(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, place := e2e.NewCluster(t, 3, map[string]string{"max-hints-size-per-host": "1", "anti-entropy-grace": "1h"}), t.TempDir()
	e2e.Start(t, c, c.Nodes...)
	a, one := c.Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	e2e.StockShop(t, a, 3)
	e2e.Exec(t, e2e.Dial(t, a), "CREATE MATERIALIZED VIEW shop.by_a AS SELECT a, c, p FROM shop.t WHERE a IS NOT NULL AND c >= 0 AND p >= 0 PRIMARY KEY (a, c, p)",
		"CREATE VIEW shop.z AS SELECT p FROM t", "CREATE VIEW shop.all_z AS SELECT count(*) AS n FROM z",
		"CREATE FUNCTION shop.twice(n int) CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return 2 * n'")
	old := shopRows(t, a, "shop.t")
	first := e2e.Operate(t, 0, `\d{8}T\S+Z`, "backup", place, e2e.HostFlag(a))
	e2e.Operate(t, 1, "could miss acknowledged", "backup", place, e2e.HostFlag(a), "--exclude-node", c.Nodes[1].Address, "--exclude-node", c.Nodes[2].Address)
	for i, behind := range c.Nodes { // no replica has all
		e2e.Kill(t, behind)
		other := c.Nodes[(i+1)%3]
		e2e.Ask(t, other, consistency.Quorum, fmt.Sprintf("DELETE FROM shop.t WHERE p = %d", 5+i))
		e2e.Operate(t, 0, "on 2 nodes", "backup", place, e2e.HostFlag(other), "--exclude-node", behind.Address)
		e2e.Start(t, c, behind)
	}
	e2e.Operate(t, 0, "2 tables on 3 nodes", "backup", place, a.Address)
	e2e.Operate(t, 64, "both name a node", "backup", place, "shop", a.Address, e2e.HostFlag(one))
	e2e.Operate(t, 0, "no snapshots", "listsnapshots", e2e.HostFlag(a))
	// Of 60 rows 5 were deleted, and 9 more while one replica or another was down. The counter is a row, and so are 16 static rows.
	e2e.Operate(t, 0, "(?s)'datacenter1': '1'.*Rows written: 63\\. Hidden by newer writes or deletes: 0", "restore", place, e2e.HostFlag(one))
	e2e.WantRows(t, shopRows(t, one, "shop.t"), shopRows(t, a, "shop.t"))
	for _, cql := range []string{"SELECT * FROM shop.all_z", "SELECT * FROM shop.n", "SELECT c FROM shop.t WHERE a = 3", "SELECT twice(c) FROM shop.by_a WHERE a = 3", "DESCRIBE TABLE shop.t"} {
		e2e.WantRows(t, e2e.Ask(t, one, consistency.One, cql), e2e.Ask(t, a, consistency.Quorum, cql))
	}
	e2e.Operate(t, 1, "another cluster", "backup", place, e2e.HostFlag(one))
	e2e.Operate(t, 1, "shop.n already exists", "restore", place, e2e.HostFlag(a))
	e2e.Operate(t, 1, "the primary key of shop.n", "restore", place, "shop.t", "--as", "shop.n", "--merge", e2e.HostFlag(a))
	e2e.Operate(t, 0, "shop.old", "restore", place, "shop.t", "--as", "shop.old", "--id", first, a.Address)
	e2e.WantRows(t, shopRows(t, a, "shop.old"), old)

	// With one replica of each range, the reads that count hidden rows go from node to node.
	e2e.Exec(t, e2e.Dial(t, a), "CREATE KEYSPACE spread WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	e2e.Operate(t, 0, "Rows written: 74", "restore", place, "shop.t", "--as", "spread", "--id", first, a.Address)
	e2e.Exec(t, e2e.Dial(t, a), "DELETE FROM spread.t WHERE p IN (10, 11, 12) AND c >= 0")
	e2e.Operate(t, 0, "(?s)deletes: 9.*--as spread.t_restored", "restore", place, "shop.t", "--as", "spread", "--merge", "--id", first, a.Address)
}

func TestBackupIsIncrementalAndChecked(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n, place := e2e.StartCluster(t, 1).Nodes[0], t.TempDir()
	e2e.StockShop(t, n, 1)
	e2e.Operate(t, 1, "no completed backup", "restore", place, e2e.HostFlag(n))
	e2e.Operate(t, 0, "", "compact", e2e.HostFlag(n))
	first := e2e.Operate(t, 0, `\d{8}T\S+Z`, "backup", place, e2e.HostFlag(n))
	e2e.Operate(t, 0, "", "backup", place, e2e.HostFlag(n), "--keep", "1")
	e2e.Operate(t, 1, "does not exist; the newest is", "backup", "verify", place, "--id", first)
	e2e.Operate(t, 0, " 56 rows", "backup", "verify", place)
	shared, _ := filepath.Glob(filepath.Join(place, "files", first, "*"))
	if len(shared) == 0 || !strings.HasSuffix(shared[len(shared)-1], ".sst") {
		t.Fatalf("the first backup's files that stay: %q", shared)
	}
	whole, err := os.ReadFile(shared[0])
	for _, c := range []struct {
		content []byte
		status  int
		says    string
	}{{whole[1:], 1, "missing or truncated"}, {make([]byte, len(whole)), 1, "(?s)damaged.*incomplete"}, {whole, 0, "Restored"}} {
		if err != nil || os.WriteFile(shared[0], c.content, 0o600) != nil {
			t.Fatal(shared[0], err)
		}
		e2e.Operate(t, c.status, c.says, "restore", place, "--as", "again", e2e.HostFlag(n))
	}
	e2e.WantRows(t, shopRows(t, n, "again.t"), shopRows(t, n, "shop.t"))
	e2e.Operate(t, 1, "not a directory", "backup", shared[0], e2e.HostFlag(n))
}

func TestBackupUndoesATruncateByS3(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, buckets := e2e.NewCluster(t, 1, map[string]string{"auto-snapshot": "true"}), s3mem.New()
	if err := c.Start(e2e.Deadline(t, time.Minute)); err != nil || buckets.CreateBucket("safe") != nil {
		t.Fatal(err)
	}
	var full atomic.Bool
	fake := gofakes3.New(buckets).Server()
	n, s3 := c.Nodes[0], httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if full.Load() && r.Method == http.MethodPut {
			http.Error(w, "<Error><Code>QuotaExceeded</Code><Message>over the quota</Message></Error>", http.StatusForbidden)
			return
		}
		fake.ServeHTTP(w, r)
	}))
	defer s3.Close()
	for name, value := range map[string]string{"ENDPOINT_URL": s3.URL, "ACCESS_KEY_ID": "id", "SECRET_ACCESS_KEY": "secret", "SESSION_TOKEN": "", "REGION": "here"} {
		t.Setenv("AWS_"+name, value)
	}
	e2e.StockShop(t, n, 1)
	want := shopRows(t, n, "shop.t")
	e2e.Exec(t, e2e.Dial(t, n), "TRUNCATE shop.t")
	e2e.Kill(t, n)
	e2e.Start(t, c, n)
	name := e2e.Operate(t, 0, `dropped-shop-\d+`, "listsnapshots", e2e.HostFlag(n))
	e2e.Operate(t, 1, "bucket nothing", "backup", "s3://nothing", e2e.HostFlag(n))
	for range 2 {
		e2e.Operate(t, 0, "1 table on", "backup", "s3://safe/a/b", "--snapshot", name, "--keep", "1", e2e.HostFlag(n))
	}
	e2e.Operate(t, 0, `^[^\n]*\(0 B new\)\n$`, "backup", "list", "s3://safe/a/b")
	e2e.Operate(t, 0, "Restored", "restore", "s3://safe/a/b", "--merge", e2e.HostFlag(n))
	e2e.WantRows(t, shopRows(t, n, "shop.t"), want)
	full.Store(true)
	e2e.Operate(t, 1, "quota", "backup", "s3://safe/a/b", "--keep", "1", n.Address)
	e2e.Operate(t, 0, "All files are intact", "backup", "verify", "s3://safe/a/b")
	s3.Close()
	e2e.Operate(t, 1, "refused", "backup", "s3://safe/a/b", n.Address)
}

// A node with passwords and encrypted files loses all, and gets rows and roles back.
func TestBackupOfASecuredNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	dir := t.TempDir()
	key, wrong, place := filepath.Join(dir, "a"), filepath.Join(dir, "b"), filepath.Join(dir, "place")
	for _, file := range []string{key, wrong} {
		if err := os.WriteFile(file, []byte(strings.Repeat(filepath.Base(file), 64)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	secured := func() *localcluster.Node {
		c := e2e.NewCluster(t, 1, map[string]string{"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer", "encryption-key-file": key})
		if err := c.Nodes[0].Start(e2e.Deadline(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
		var told []string
		e2e.Eventually(t, func() string {
			told = regexp.MustCompile(`the password (\S+)\n`).FindStringSubmatch(e2e.ReadLog(t, c.Nodes[0]))
			return e2e.Not(told != nil, "the first password is told")
		})
		c.Connect = wire.ClientOptions{User: "admin", Password: told[1]}
		t.Setenv("NODEDB_USERNAME", "admin")
		t.Setenv("NODEDB_PASSWORD", told[1])
		return c.Nodes[0]
	}
	old := secured()
	e2e.StockShop(t, old, 1)
	e2e.Exec(t, e2e.Dial(t, old), "CREATE ROLE 'o''neil' WITH LOGIN = true AND PASSWORD = 'hers'", "CREATE ROLE readers", "GRANT readers TO 'o''neil'", "GRANT SELECT ON shop.t TO readers",
		"CREATE FUNCTION shop.same(n int) CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return n'", "GRANT EXECUTE ON FUNCTION shop.same(int) TO readers")
	e2e.Operate(t, 1, "only superusers", "backup", place, e2e.HostFlag(old), "-u", "o'neil", "-p", "hers")
	e2e.Operate(t, 1, "--key-file", "backup", place, e2e.HostFlag(old))
	e2e.Operate(t, 0, "2 tables", "backup", place, e2e.HostFlag(old), "--key-file", key)
	n := secured()
	e2e.Operate(t, 1, "pass --key-file", "restore", place, e2e.HostFlag(n))
	e2e.Operate(t, 1, "not encrypted with this key", "restore", place, e2e.HostFlag(n), "--key-file", wrong)
	e2e.Operate(t, 0, "^These roles can log in again.*\nRestored", "restore", place, e2e.HostFlag(n), "--key-file", key, "--roles")
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "LIST ALL PERMISSIONS"), e2e.Ask(t, old, consistency.One, "LIST ALL PERMISSIONS"))
	e2e.Operate(t, 0, "55", "shell", n.Address, "-u", "o'neil", "-p", "hers", "-e", "SELECT count(*) FROM shop.t")
}

// testdata/backup has one of each format, which is never written again.
func TestBackupsOfEarlierFormats(t *testing.T) {
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Operate(t, 1, `--from-cluster "first"`, "restore", "../../../../testdata/backup/1", e2e.HostFlag(n))
	e2e.Operate(t, 0, "k.t", "restore", "../../../../testdata/backup/1", e2e.HostFlag(n), "--from-cluster", "first")
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT writetime(v) FROM k.t"), []string{"42"})
}
