package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
)

// operate runs a command, which has to end with a status and say something. It gives what matched.
func operate(t testing.TB, status int, says string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(deadline(t, time.Minute), binary, args...)
	out, _ := cmd.CombinedOutput()
	found := regexp.MustCompile(says).FindIndex(out)
	if got := cmd.ProcessState.ExitCode(); got != status || found == nil {
		t.Fatalf("nodedb %q: status %d, want %d and %q:\n%s", args, got, status, says, out)
	}
	return string(out[found[0]:found[1]])
}

func hostFlag(n *localcluster.Node) string { return "--host=" + httpHost(n) }

// stockShop writes all kinds of cells, under column ids that a new table would not have.
func stockShop(t *testing.T, n *localcluster.Node, copies int) {
	c := dial(t, n)
	exec1(t, c, fmt.Sprintf("CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': %d}", copies),
		"CREATE TYPE shop.place (x int, y text)",
		"CREATE TABLE shop.t (p int, c int, gone int, s text STATIC, m map<int, text>, u frozen<place>, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC) AND comment = 'it''s ours'",
		"ALTER TABLE shop.t ADD a int", "CREATE INDEX ON shop.t (a)",
		"CREATE TABLE shop.n (p int PRIMARY KEY, n counter)", "UPDATE shop.n SET n = n + 5 WHERE p = 1")
	for i := range 60 {
		exec1(t, c, fmt.Sprintf("INSERT INTO shop.t (p, c, gone, s, m, u, a) VALUES (%d, %d, 1, 's', {%[2]d: 'v'}, {x: 1, y: 'y'}, %d) USING TTL %d", i/3, i, i%7, i%2*600_000_000))
	}
	exec1(t, c, "ALTER TABLE shop.t DROP gone", "DELETE FROM shop.t WHERE p = 1", "DELETE FROM shop.t WHERE p = 2 AND c > 6")
}

func shopRows(t *testing.T, n *localcluster.Node, table string) []string {
	return ask(t, n, consistency.Quorum, "SELECT p, c, s, m, u, a, writetime(a) FROM "+table)
}

func TestBackupOfThreeRestoredOnOne(t *testing.T) {
	c, place := newCluster(t, 3, map[string]string{"max-hints-size-per-host": "1", "anti-entropy-grace": "1h"}), t.TempDir()
	start(t, c, c.Nodes...)
	a, one := c.Nodes[0], startCluster(t, 1).Nodes[0]
	stockShop(t, a, 3)
	exec1(t, dial(t, a), "CREATE MATERIALIZED VIEW shop.by_a AS SELECT a, c, p FROM shop.t WHERE a IS NOT NULL AND c >= 0 AND p >= 0 PRIMARY KEY (a, c, p)",
		"CREATE VIEW shop.z AS SELECT p FROM t", "CREATE VIEW shop.all_z AS SELECT count(*) AS n FROM z",
		"CREATE FUNCTION shop.twice(n int) CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return 2 * n'")
	old := shopRows(t, a, "shop.t")
	first := operate(t, 0, `\d{8}T\S+Z`, "backup", place, hostFlag(a))
	operate(t, 1, "could miss acknowledged", "backup", place, hostFlag(a), "--without", c.Nodes[1].Address, "--without", c.Nodes[2].Address)
	for i, behind := range c.Nodes { // no replica has all
		kill(t, behind)
		other := c.Nodes[(i+1)%3]
		ask(t, other, consistency.Quorum, fmt.Sprintf("DELETE FROM shop.t WHERE p = %d", 5+i))
		operate(t, 1, behind.Address, "backup", place, hostFlag(other))
		operate(t, 0, "on 2 nodes", "backup", place, hostFlag(other), "--without", behind.Address)
		start(t, c, behind)
	}
	operate(t, 0, "2 tables on 3 nodes", "backup", place, a.Address)
	operate(t, 64, "both name a node", "backup", place, "shop", a.Address, hostFlag(one))
	operate(t, 0, "no snapshots", "listsnapshots", hostFlag(a))
	// Of 60 rows 5 were deleted, and 9 more while one replica or another was down. The counter is a row, and so are 16 static rows.
	operate(t, 0, "(?s)'datacenter1': '1'.*Rows written: 63\\. Hidden by newer writes or deletes: 0", "restore", place, hostFlag(one))
	wantRows(t, shopRows(t, one, "shop.t"), shopRows(t, a, "shop.t"))
	for _, cql := range []string{"SELECT * FROM shop.all_z", "SELECT * FROM shop.n", "SELECT c FROM shop.t WHERE a = 3", "SELECT twice(c) FROM shop.by_a WHERE a = 3", "DESCRIBE TABLE shop.t"} {
		wantRows(t, ask(t, one, consistency.One, cql), ask(t, a, consistency.Quorum, cql))
	}
	operate(t, 1, "another cluster", "backup", place, hostFlag(one))
	operate(t, 1, "shop.n already exists", "restore", place, hostFlag(a))
	operate(t, 1, "the primary key of shop.n", "restore", place, "shop.t", "--as", "shop.n", "--merge", hostFlag(a))
	operate(t, 0, "shop.old", "restore", place, "shop.t", "--as", "shop.old", "--id", first, a.Address)
	wantRows(t, shopRows(t, a, "shop.old"), old)

	// With one replica of each range, the reads that count hidden rows go from node to node.
	exec1(t, dial(t, a), "CREATE KEYSPACE spread WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	operate(t, 0, "Rows written: 74", "restore", place, "shop.t", "--as", "spread", "--id", first, a.Address)
	exec1(t, dial(t, a), "DELETE FROM spread.t WHERE p IN (10, 11, 12) AND c >= 0")
	operate(t, 0, "(?s)deletes: 9.*--as spread.t_restored", "restore", place, "shop.t", "--as", "spread", "--merge", "--id", first, a.Address)
}

func TestBackupIsIncrementalAndChecked(t *testing.T) {
	n, place := startCluster(t, 1).Nodes[0], t.TempDir()
	stockShop(t, n, 1)
	operate(t, 1, "no completed backup", "restore", place, hostFlag(n))
	operate(t, 0, "", "compact", hostFlag(n))
	first := operate(t, 0, `\d{8}T\S+Z`, "backup", place, hostFlag(n))
	operate(t, 0, "", "backup", place, hostFlag(n), "--keep", "1")
	operate(t, 1, "does not exist; the newest is", "backup", "verify", place, "--id", first)
	operate(t, 0, " 56 rows", "backup", "verify", place)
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
		operate(t, c.status, c.says, "restore", place, "--as", "again", hostFlag(n))
	}
	wantRows(t, shopRows(t, n, "again.t"), shopRows(t, n, "shop.t"))
	operate(t, 1, "not a directory", "backup", shared[0], hostFlag(n))
}

func TestBackupUndoesATruncateByS3(t *testing.T) {
	c, buckets := newCluster(t, 1, map[string]string{"auto-snapshot": "true"}), s3mem.New()
	if err := c.Start(deadline(t, time.Minute)); err != nil || buckets.CreateBucket("safe") != nil {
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
	stockShop(t, n, 1)
	want := shopRows(t, n, "shop.t")
	exec1(t, dial(t, n), "TRUNCATE shop.t")
	kill(t, n)
	start(t, c, n)
	name := operate(t, 0, `dropped-shop-\d+`, "listsnapshots", hostFlag(n))
	operate(t, 1, "bucket nothing", "backup", "s3://nothing", hostFlag(n))
	for range 2 {
		operate(t, 0, "1 table on", "backup", "s3://safe/a/b", "--snapshot", name, "--keep", "1", hostFlag(n))
	}
	operate(t, 0, `^[^\n]*\(0 B new\)\n$`, "backup", "list", "s3://safe/a/b")
	operate(t, 0, "Restored", "restore", "s3://safe/a/b", "--merge", hostFlag(n))
	wantRows(t, shopRows(t, n, "shop.t"), want)
	full.Store(true)
	operate(t, 1, "quota", "backup", "s3://safe/a/b", "--keep", "1", n.Address)
	operate(t, 0, "All files are intact", "backup", "verify", "s3://safe/a/b")
	s3.Close()
	operate(t, 1, "refused", "backup", "s3://safe/a/b", n.Address)
}

// A node with passwords and encrypted files loses all, and gets rows and roles back.
func TestBackupOfASecuredNode(t *testing.T) {
	dir := t.TempDir()
	key, wrong, place := filepath.Join(dir, "a"), filepath.Join(dir, "b"), filepath.Join(dir, "place")
	for _, file := range []string{key, wrong} {
		if err := os.WriteFile(file, []byte(strings.Repeat(filepath.Base(file), 64)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	secured := func() *localcluster.Node {
		c := newCluster(t, 1, map[string]string{"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer", "encryption-key-file": key})
		if err := c.Nodes[0].Start(deadline(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
		var told []string
		eventually(t, func() string {
			told = regexp.MustCompile(`the password (\S+)\n`).FindStringSubmatch(readLog(t, c.Nodes[0]))
			return not(told != nil, "the first password is told")
		})
		c.Connect = wire.ClientOptions{User: "admin", Password: told[1]}
		t.Setenv("NODEDB_USERNAME", "admin")
		t.Setenv("NODEDB_PASSWORD", told[1])
		return c.Nodes[0]
	}
	old := secured()
	stockShop(t, old, 1)
	exec1(t, dial(t, old), "CREATE ROLE 'o''neil' WITH LOGIN = true AND PASSWORD = 'hers'", "CREATE ROLE readers", "GRANT readers TO 'o''neil'", "GRANT SELECT ON shop.t TO readers",
		"CREATE FUNCTION shop.same(n int) CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return n'", "GRANT EXECUTE ON FUNCTION shop.same(int) TO readers")
	operate(t, 1, "only superusers", "backup", place, hostFlag(old), "-u", "o'neil", "-p", "hers")
	operate(t, 1, "--key-file", "backup", place, hostFlag(old))
	operate(t, 0, "2 tables", "backup", place, hostFlag(old), "--key-file", key)
	n := secured()
	operate(t, 1, "pass --key-file", "restore", place, hostFlag(n))
	operate(t, 1, "not encrypted with this key", "restore", place, hostFlag(n), "--key-file", wrong)
	operate(t, 0, "^Restored", "restore", place, hostFlag(n), "--key-file", key, "--roles")
	wantRows(t, ask(t, n, consistency.One, "LIST ALL PERMISSIONS"), ask(t, old, consistency.One, "LIST ALL PERMISSIONS"))
	operate(t, 0, "55", "shell", n.Address, "-u", "o'neil", "-p", "hers", "-e", "SELECT count(*) FROM shop.t")
}

// testdata/backup has one of each format, which is never written again.
func TestBackupsOfEarlierFormats(t *testing.T) {
	n := startCluster(t, 1).Nodes[0]
	operate(t, 1, `--from-cluster "first"`, "restore", "../../../testdata/backup/1", hostFlag(n))
	operate(t, 0, "k.t", "restore", "../../../testdata/backup/1", hostFlag(n), "--from-cluster", "first")
	wantRows(t, ask(t, n, consistency.One, "SELECT writetime(v) FROM k.t"), []string{"42"})
}
