package integration

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func startShop(t *testing.T) *nodetest.Cluster {
	cluster := nodetest.Start(t)
	connect(t, cluster.Nodes[0].Engine(), "").want("CREATE DATABASE shop", "CREATE DATABASE")
	return cluster
}

// readsOf returns the metric of the reads by key.
func readsOf(t *testing.T, cluster *nodetest.Cluster) string {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, cluster.URL()+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	metrics, err := io.ReadAll(response.Body)
	line := regexp.MustCompile(`nodedb_coordinator_reads_total \d+`).Find(metrics)
	if line == nil {
		t.Fatalf("the metric is missing: %v", err)
	}
	return string(line)
}

// must runs each statement of a script as a request, and returns the last result.
func (c *client) must(script string) (got string) {
	c.t.Helper()
	for text := range strings.SplitSeq(script, ";") {
		var err error
		if got, err = c.run(strings.TrimSpace(text)); err == nil {
			err = c.Finish(c.t.Context())
		}
		if err != nil {
			c.t.Fatalf("%s: %s %v", text, sqlsession.StateOf(err), err)
		}
	}
	return got
}

// allocatedBy returns the fewest allocations of a script in some runs. Background jobs only add to them.
func (c *client) allocatedBy(script string) uint64 {
	least := uint64(math.MaxUint64)
	for range 4 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.must(script)
		runtime.ReadMemStats(&after)
		least = min(least, after.Mallocs-before.Mallocs)
	}
	return least
}

func TestStatementsDoNotGrowWithTheirTransaction(t *testing.T) {
	const few, many = 80, 800
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must(`CREATE TABLE users (id int PRIMARY KEY, email text UNIQUE, age int); CREATE INDEX ON users (age);
		CREATE TABLE posts (owner int REFERENCES users ON DELETE CASCADE, id int, n int, PRIMARY KEY (owner, id));
		CREATE TABLE pairs (id int PRIMARY KEY, a int, b int); CREATE INDEX ON pairs (a, b);
		INSERT INTO pairs SELECT g, g, 0 FROM generate_series(1, 800) g; BEGIN`)
	scripts := []string{
		"SELECT age FROM users WHERE id = 7",
		"SELECT id FROM users WHERE email = 'e7'",
		"SELECT id FROM users WHERE age = 7",
		"SELECT id FROM users WHERE age BETWEEN 7 AND 9",
		"SELECT id FROM users ORDER BY age DESC LIMIT 2",
		"SELECT max(id) FROM users",
		"SELECT id FROM pairs WHERE a = 7 AND b = 1",
		"SELECT n FROM posts WHERE owner = 1 AND id BETWEEN 7 AND 9",
		"SELECT n FROM posts WHERE owner = 1 ORDER BY id DESC LIMIT 2",
		"UPDATE posts SET n = n + 1 WHERE owner = 1 AND id = 1",
		"SAVEPOINT s; INSERT INTO posts VALUES (1, 0, 0); ROLLBACK TO s; RELEASE s",
		"SAVEPOINT s; DELETE FROM users WHERE email = 'e7'; ROLLBACK TO s; RELEASE s",
	}
	costsAfter := func(first, last int) (costs []uint64) {
		c.must(fmt.Sprintf(`INSERT INTO users SELECT g, 'e' || g, g FROM generate_series(%[1]d, %[2]d) g;
			INSERT INTO posts SELECT 1, g, 0 FROM generate_series(%[1]d, %[2]d) g;
			UPDATE pairs SET b = id %% 2 WHERE id BETWEEN %[1]d AND %[2]d`, first, last))
		for _, script := range scripts {
			costs = append(costs, c.allocatedBy(script))
		}
		return costs
	}
	small := costsAfter(1, few)
	for i, large := range costsAfter(few+1, many) {
		t.Logf("%s: %d allocations after %d rows, and %d after %d", scripts[i], small[i], few, large, many)
		if large > small[i]*5/4 {
			t.Errorf("%s grows", scripts[i])
		}
	}
}

// In these statements, @ is a table and each # is a small number.
var (
	randomWrites = []string{
		"INSERT INTO @ VALUES (#, #, #, #), (#, #, #, NULL) ON CONFLICT DO NOTHING",
		"INSERT INTO @ (k, c, a) VALUES (#, #, #) ON CONFLICT DO NOTHING",
		"INSERT INTO @ SELECT #, g, #, g FROM generate_series(0, 5) g ORDER BY g ON CONFLICT DO NOTHING",
		"UPDATE @ SET a = # WHERE k = # AND c = #", "UPDATE @ SET b = (b + 1) % 6 WHERE a = #", "UPDATE @ SET b = NULL WHERE c = #",
		"UPDATE @ SET a = #, b = # WHERE k = #", "UPDATE @ SET b = # WHERE k = #",
		"DELETE FROM @ WHERE k = #", "DELETE FROM @ WHERE k = # AND c > #", "DELETE FROM @ WHERE a = # AND b = #",
	}
	randomReads = []string{
		"WHERE k = # AND c = #", "WHERE k = #", "WHERE a = #", "WHERE a = # AND b >= #", "WHERE a = # AND b IS NULL",
		"WHERE b IN (#, #)", "WHERE b < #", "WHERE a + b = #", "WHERE k = # AND c <= # ORDER BY c DESC LIMIT 2",
		"WHERE k = # AND c > # ORDER BY c LIMIT 1", "ORDER BY b DESC, k, c LIMIT 2", "ORDER BY a, b, k, c LIMIT 3",
		"ORDER BY k DESC, c DESC LIMIT 1", "",
	}
	number = regexp.MustCompile("#")
)

func TestATransactionSeesWhatCommitsWouldHaveLeft(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := startShop(t).Nodes[0].Engine()
	inside, outside, random := connect(t, e, "shop"), connect(t, e, "shop"), rand.New(rand.NewPCG(1, 2))
	draw := func(list []string) string {
		return number.ReplaceAllStringFunc(list[random.IntN(len(list))], func(string) string { return strconv.Itoa(random.IntN(6)) })
	}
	for i, key := range []string{"k, c", "k"} {
		buffered, committed := strings.NewReplacer("@", fmt.Sprint("b", i)), strings.NewReplacer("@", fmt.Sprint("c", i))
		both := func(script string) {
			if got, want := inside.must(buffered.Replace(script)), outside.must(committed.Replace(script)); got != want {
				t.Fatalf("key (%s), %s:\ngot  %s\nwant %s", key, script, got, want)
			}
		}
		read := func() string {
			return "SELECT string_agg(concat(k, c, '=', a, '/', b), ' ' ORDER BY k, c) FROM (SELECT * FROM @ " + draw(randomReads) + ") r"
		}
		both("CREATE TABLE @ (k int, c int, a int, b int, PRIMARY KEY (" + key + "));" +
			"CREATE INDEX ON @ (a, b); CREATE INDEX ON @ (b); CREATE INDEX ON @ ((a + b))")
		rounds := 8
		if sizes.Current() != "" {
			rounds = 5
		}
		for range rounds {
			inside.must("BEGIN")
			for range 12 {
				both(draw(randomWrites))
				inside.must(buffered.Replace("SAVEPOINT s;" + draw(randomWrites) + ";" + read() + "; ROLLBACK TO s"))
				for range 4 {
					both(read())
				}
			}
			inside.must("COMMIT")
		}
	}
}

func TestEachKindOfIndexFindsBufferedWrites(t *testing.T) {
	e := startShop(t).Nodes[0].Engine()
	c := connect(t, e, "shop")
	c.must(`CREATE TABLE pairs (k text PRIMARY KEY, a int, b int); INSERT INTO pairs VALUES ('x', 1, 1);
		BEGIN; UPDATE pairs SET b = 2 WHERE k = 'x'`)
	connect(t, e, "shop").must("CREATE INDEX ON pairs (a, b)") // the write has only one of its columns
	c.want("SELECT k FROM pairs WHERE a = 1 AND b = 2", "x")

	c = connectAs(t, e, "", dialect.Client{Interface: dialect.Shell})
	c.must(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE ks.t (k text PRIMARY KEY, n int, g int, tags set<int>);
		CREATE INDEX ON ks.t (n) USING 'sai'; CREATE INDEX ON ks.t (g) USING 'global'; CREATE INDEX ON ks.t (tags);
		INSERT INTO ks.t (k, n, g, tags) VALUES ('x', 1, 1, {1});
		BEGIN; UPDATE ks.t SET n = 2, g = 2, tags = tags + {2} WHERE k = 'x'`)
	for where, want := range map[string]string{
		"n = 2": "x", "n >= 2": "x", "n < 2": "SELECT", "g = 2": "x", "g IN (0, 2)": "x", "g = 1": "SELECT",
		"tags CONTAINS 1": "x", "tags CONTAINS 2": "x",
	} {
		if got := c.must("SELECT k FROM ks.t WHERE " + where); got != want {
			t.Errorf("%s: got %s, want %s", where, got, want)
		}
	}
}

func TestALockedRowIsFetchedOnce(t *testing.T) {
	const value = "SELECT v FROM items WHERE k = 1"
	cluster := startShop(t)
	e := cluster.Nodes[0].Engine()
	c, other := connect(t, e, "shop"), connect(t, e, "shop")
	lockless := connectAs(t, e, "shop", dialect.Client{Interface: dialect.Driver})
	c.must("CREATE TABLE items (k int PRIMARY KEY, v text); INSERT INTO items VALUES (1, 'a')")

	for _, lock := range []string{"UPDATE items SET v = v WHERE k = 1", value + " FOR UPDATE"} {
		c.must("BEGIN;" + lock)
		before := readsOf(t, cluster)
		c.must(value + "; UPDATE items SET v = v || 'b' WHERE k = 1")
		c.want(value, "ab")
		if after := readsOf(t, cluster); after != before {
			t.Errorf("after %s: %s, and then %s", lock, before, after)
		}
		lockless.must("UPDATE items SET v = 'a' WHERE k = 1")
		c.want("COMMIT", "40001")
	}

	c.must("BEGIN; INSERT INTO items VALUES (2, ''); SAVEPOINT s; UPDATE items SET v = v || 'b' WHERE k = 1; ROLLBACK TO s")
	c.must("UPDATE items SET v = 'never' WHERE k = 1 AND v = 'other'")
	other.must("SET lock_timeout = '1ms'; UPDATE items SET v = 'c' WHERE k = 1")
	c.want(value, "c")
	c.must("UPDATE items SET v = v || 'd' WHERE k = 1; COMMIT")
	other.want(value, "cd")
}

func TestAQuerySeesAllOfATransactionThatGotPastALock(t *testing.T) {
	e := startShop(t).Nodes[0].Engine()
	c, lockless := connect(t, e, "shop"), connectAs(t, e, "shop", dialect.Client{Interface: dialect.Driver})
	c.must(`CREATE TABLE items (k int PRIMARY KEY, v text); INSERT INTO items VALUES (1, 'a'), (2, 'a');
		BEGIN; SELECT v FROM items WHERE k = 1 FOR UPDATE`)
	lockless.want(`BEGIN TRANSACTION
		UPDATE items SET v = 'b' WHERE k = 1; UPDATE items SET v = 'b' WHERE k = 2; COMMIT TRANSACTION`, "BEGIN")
	c.want("SELECT string_agg(v, '') FROM items WHERE k IN (1, 2)", "bb")
}

func TestASoleNodeReadsByIndexAtLevelsThatItCannotMeet(t *testing.T) {
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must("CREATE TABLE items (k text PRIMARY KEY, n int); CREATE INDEX ON items (n); INSERT INTO items VALUES ('a', 1)")
	for _, level := range []string{"two", "three"} {
		c.must("SET consistency = " + level)
		c.want("SELECT k FROM items WHERE n = 1", "a")
	}
}
