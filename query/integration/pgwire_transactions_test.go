package integration

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest/testhost"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// openSchema starts a node with the keyspace ks and the schema sq, and returns how to connect to sq.
func openSchema(t *testing.T) string {
	says(t, open(t), "CREATE SCHEMA sq", "CREATE SCHEMA")
	return "port=15432 dbname=sq host=" + address
}

// schemaToCompare is openSchema, or while transcripts are recorded an empty schema of PostgreSQL.
func schemaToCompare(t *testing.T) string {
	if *record == "" {
		return openSchema(t)
	}
	server := "dbname=postgres search_path=sq host=" + *record
	exchange(eval.Must(pgconn.Connect(t.Context(), server+" user=postgres sslmode=disable")),
		"DROP SCHEMA IF EXISTS sq, sq2 CASCADE; CREATE SCHEMA sq")
	return server
}

// TestTransactionsAsPostgreSQL compares transactions with those of a real PostgreSQL, message by message.
func TestTransactionsAsPostgreSQL(t *testing.T) {
	for _, name := range []string{"transactions", "waiting", "rowlocks", "deferred", "large", "definitions"} {
		t.Run(name, func(t *testing.T) {
			if name == "large" {
				testscale.Require(t, testscale.CI)
			}
			replay(t, "testdata/pgwire/"+name+".txt", schemaToCompare(t))
		})
	}
}

func TestConflictsAndLimits(t *testing.T) {
	testscale.Require(t, testscale.CI)
	replay(t, "testdata/pgwire/conflicts.txt", openSchema(t))
}

func TestOnlineChanges(t *testing.T) { replay(t, "testdata/pgwire/online.txt", openSchema(t)) }

func TestMigrations(t *testing.T) {
	testscale.Require(t, testscale.CI)
	replay(t, "testdata/pgwire/migrations.txt", openSchema(t))
}

func TestHermitage(t *testing.T) {
	server := schemaToCompare(t)
	for _, level := range []string{"read committed", "repeatable read", "serializable"} {
		replay(t, "testdata/pgwire/hermitage-"+strings.ReplaceAll(level, " ", "-")+".txt", server, func(c *pgconn.PgConn, name string, others int) {
			if others == 0 {
				exchange(c, "CREATE TABLE IF NOT EXISTS test (id int PRIMARY KEY, value int); DELETE FROM test; "+
					"INSERT INTO test VALUES (1, 10), (2, 20)")
			}
			if name != "" {
				exchange(c, "BEGIN; SET TRANSACTION ISOLATION LEVEL "+level)
			}
		})
	}
}

// threeNodes starts a cluster with the schema sq, and returns two connections to each node.
func threeNodes(t *testing.T) (clients []*pgx.Conn) {
	var hosts, seeds []string
	for i := range 3 {
		hosts = append(hosts, loopback.Or(fmt.Sprintf("127.71.%d.%d", 1+os.Getpid()%250, 11+i)))
		seeds = append(seeds, fmt.Sprintf("%s:%d", hosts[i], 27100+2*i))
	}
	nodes := make([]*node.Node, len(hosts))
	var all sync.WaitGroup
	for i, host := range hosts {
		c := config.Default()
		c.Listen, c.Join, c.Data, c.PostgresPort = host, seeds, "data", 15433+i
		c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = 0, 0, 27100+2*i, 27101+2*i
		eval.Check(c.Set("write_request_timeout", "1m")) // a busy machine must not make an outcome unknown
		eval.Check(c.Set("read_request_timeout", "1m"))
		all.Go(func() {
			nodes[i] = eval.Must(node.Start(t.Context(), node.Options{
				Host:   testhost.New(t),
				Config: c, FS: disk.Crashable(), Logger: slog.New(slog.DiscardHandler), Progress: func(string) {},
				Fatal: func(err error) { t.Error(err) },
			}))
			t.Cleanup(func() { _ = nodes[i].Close(context.Background()) }) // the last has nobody to say goodbye to
		})
	}
	all.Wait()
	for i := range 2 * len(nodes) {
		at := i % len(nodes)
		for tick := time.Tick(5 * time.Millisecond); liveNodes(nodes[at]) < len(nodes); {
			<-tick
		}
		server := fmt.Sprintf("dbname=sq user=postgres sslmode=disable host=%s port=%d", hosts[at], 15433+at)
		clients = append(clients, eval.Must(pgx.Connect(t.Context(), server)))
	}
	says(t, clients[0], "CREATE SCHEMA sq", "CREATE SCHEMA")
	return clients
}

func liveNodes(n *node.Node) (count int) {
	cluster := n.Engine().SQL().Cluster
	for _, other := range cluster.View().Ring.Nodes() {
		if other.State == vnodes.StateNormal && cluster.Alive(other.ID) {
			count++
		}
	}
	return count
}

// race has each client do something so many times, all at once.
func race(t *testing.T, clients []*pgx.Conn, times int, do func(c *pgx.Conn, number int) error) {
	var all sync.WaitGroup
	for i, c := range clients {
		all.Go(func() {
			for j := range times {
				if err := do(c, i*times+j); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// transact runs a transaction as an application does: again after 40001.
func transact(t *testing.T, c *pgx.Conn, level pgx.TxIsoLevel, body func(pgx.Tx) error) error {
	for {
		if err := pgx.BeginTxFunc(t.Context(), c, pgx.TxOptions{IsoLevel: level}, body); stateOf(err) != "40001" {
			return err
		}
	}
}

func TestConcurrentClients(t *testing.T) {
	testscale.Require(t, testscale.CI)
	clients, ctx := threeNodes(t), t.Context()
	expect := func(query string, want int) {
		t.Helper()
		var got int
		if err := clients[1].QueryRow(ctx, query).Scan(&got); err != nil || got != want {
			t.Errorf("%s: got %d, %v; want %d", query, got, err, want)
		}
	}
	says(t, clients[0], "CREATE TABLE a (k int PRIMARY KEY, n int); CREATE TABLE seen (id serial PRIMARY KEY, n int); "+
		"CREATE TABLE u (id serial PRIMARY KEY, name text UNIQUE, n int); INSERT INTO a VALUES (1, 0), (2, 0), (3, 0)", "INSERT 0 3")

	// The node retries what is outside a transaction block.
	race(t, clients, 6, func(c *pgx.Conn, number int) error {
		_, err := c.Exec(ctx, []string{
			"UPDATE a SET n = n + $1 WHERE k = 1", "UPDATE a SET n = n + $1",
			"INSERT INTO u (name, n) VALUES ('same', $1) ON CONFLICT (name) DO UPDATE SET n = u.n + 1",
		}[number%3], 1)
		return err
	})
	expect("SELECT sum(n) FROM a", 12+3*12)
	expect("SELECT sum(n) FROM u HAVING count(*) = 1", 12)

	// No update is lost, although the client computes the values.
	race(t, clients, 5, func(c *pgx.Conn, number int) error {
		return transact(t, c, pgx.ReadCommitted, func(tx pgx.Tx) (err error) {
			for i, by := range []int{-number, number + 1} {
				key, n := 1+number%2+i, 0
				if err := tx.QueryRow(ctx, "SELECT n FROM a WHERE k = $1", key).Scan(&n); err != nil {
					return err
				}
				if _, err := tx.Exec(ctx, "UPDATE a SET n = $1 WHERE k = $2", n+by, key); err != nil {
					return err
				}
			}
			return nil
		})
	})
	expect("SELECT sum(n) FROM a", 48+30)

	// Each transaction inserts how many rows it has scanned. They share no row, so only their guards order them.
	race(t, clients, 5, func(c *pgx.Conn, _ int) error {
		return transact(t, c, pgx.Serializable, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "INSERT INTO seen (n) SELECT count(*) FROM seen")
			return err
		})
	})
	expect("SELECT count(DISTINCT n) FROM seen", 30)

	// Of those that insert one key, one succeeds.
	var mu sync.Mutex
	outcomes := map[string]int{}
	race(t, clients, 5, func(c *pgx.Conn, number int) error {
		_, err := c.Exec(ctx, "INSERT INTO a VALUES ($1, 0), ($2, 0)", 10+number%5, 100+number)
		mu.Lock()
		defer mu.Unlock()
		outcomes[stateOf(err)]++
		return nil
	})
	if outcomes["<nil>"] != 5 || outcomes["23505"] != 25 {
		t.Errorf("the inserts of five keys ended with %v", outcomes)
	}
	expect("SELECT count(*) FROM a WHERE k >= 100", 5)

	// A large table is read on this node once the transaction has written it.
	says(t, clients[0], "CREATE TABLE big (p int, c int, PRIMARY KEY (p, c)); "+
		"INSERT INTO big SELECT i % 40, i FROM generate_series(1, 6000) AS i", "INSERT 0 6000")
	const joined = "SELECT count(*) FROM big x JOIN big y USING (p, c)"
	expect(joined, 6000)
	says(t, clients[1], "BEGIN; DELETE FROM big WHERE p = 7; INSERT INTO big VALUES (7, 1), (99, 1)", "INSERT 0 2")
	expect(joined, 5852)
	expect("SELECT count(*) FROM (SELECT DISTINCT p, c FROM big) AS q", 5852)
}

func TestCopyInTransactions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := eval.Must(pgx.Connect(t.Context(), openSchema(t)+" user=postgres sslmode=disable"))
	says(t, c, "CREATE TABLE a (k int PRIMARY KEY)", "CREATE TABLE")
	load := func(from, to int, last, want string) {
		t.Helper()
		var rows strings.Builder
		for k := from; k <= to; k++ {
			fmt.Fprintln(&rows, k)
		}
		tag, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader(rows.String()+last), "COPY a FROM STDIN")
		if got := fmt.Sprint(tag, err); !strings.Contains(got, want) {
			t.Errorf("COPY of %d to %d: got %s, want %s", from, to, got, want)
		}
	}
	load(1, 100, "7\n", "23505")
	load(1, 100, "x\n", "22P02")
	says(t, c, "SELECT * FROM a", "SELECT 0")
	load(1, 1000, "", "COPY 1000")
	load(1001, 9000, "x\n", "22P02")
	load(1001, 9000, "1000\n", "23505")
	says(t, c, "BEGIN", "BEGIN")
	load(2001, 2010, "", "COPY 10")
	load(3001, 13000, "", "COPY 10000")
	says(t, c, "COMMIT", "COMMIT")
	says(t, c, "SELECT * FROM a", "SELECT 11010")
}

func TestATransactionOnPlainTablesIsOneOrIsRefused(t *testing.T) {
	c := config.Default()
	eval.Check(c.Set("batch_size_fail_threshold", "100KiB"))
	startPostgreSQL(t, c)
	says(t, eval.Must(connectPostgreSQL(t, "")), "CREATE KEYSPACE ks", "CREATE KEYSPACE")
	replay(t, "testdata/pgwire/plain.txt", "port=15432 dbname=ks host="+address)
}

// What fits the buffer must fit the round that commits it.
func TestLoadOfLongKeys(t *testing.T) {
	c := eval.Must(pgx.Connect(t.Context(), openSchema(t)+" user=postgres sslmode=disable"))
	says(t, c, "CREATE TABLE pages (url text PRIMARY KEY)", "CREATE TABLE")
	says(t, c, "INSERT INTO pages SELECT repeat('x', 1000) || i FROM generate_series(1, 200) AS i", "INSERT 0 200")
	says(t, c, "SELECT * FROM pages", "SELECT 200")
}

// TestOwnWrites runs random statements in transactions on one table, and each by itself on a twin. All queries must agree.
func TestOwnWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	server := openSchema(t) + " user=postgres sslmode=disable"
	inside, outside := eval.Must(pgconn.Connect(t.Context(), server)), eval.Must(pgconn.Connect(t.Context(), server))
	for seed, mode := range []string{"off", "mixed_reads", "mixed_reads"} {
		random := rand.New(rand.NewPCG(uint64(seed), 1))
		both := func(text string) {
			for strings.Contains(text, "#") {
				text = strings.Replace(text, "#", fmt.Sprint(random.IntN(4)), 1)
			}
			got, want := exchange(inside, strings.ReplaceAll(text, "@", "x")), exchange(outside, strings.ReplaceAll(text, "@", "y"))
			if got[:len(got)-1] != want[:len(want)-1] || strings.Contains(got, "ERROR") {
				t.Fatalf("%s, seed %d: %s\n got %s\nwant %s", mode, seed, text, got, want)
			}
		}
		exchange(inside, "SET client_min_messages = error; DROP TABLE IF EXISTS ks.x, ks.y")
		exchange(outside, "SET client_min_messages = error")
		both("CREATE TABLE ks.@ (p int, c int, s int STATIC, n int, m int, l list<int>, PRIMARY KEY (p, c)) " +
			"WITH transactional_mode = '" + mode + "'; CREATE INDEX ON ks.@ (n); SET search_path = ks")
		for round := range 6 {
			exchange(inside, "BEGIN ISOLATION LEVEL "+[]string{"READ COMMITTED", "READ COMMITTED", "SERIALIZABLE"}[seed])
			if mode == "off" { // A transaction can read and write all of a plain table once it has locked that table.
				exchange(inside, fmt.Sprintf("ALTER TABLE x WITH comment = '%d'", round))
			}
			for range 15 {
				both(ownWrites[random.IntN(len(ownWrites))])
				exchange(inside, "SAVEPOINT s; DELETE FROM x WHERE p = 1; INSERT INTO x (p, c, n) VALUES (2, 2, 2); ROLLBACK TO s")
				both(ownQueries[random.IntN(len(ownQueries))])
			}
			if got := exchange(inside, "COMMIT"); got != "COMMIT, I" {
				t.Fatal(got)
			}
			both(ownQueries[0])
		}
	}
}

// In these, @ is the table and # a small number.
var (
	ownWrites = []string{
		"INSERT INTO @ (p, c, n, m) VALUES (#, #, #, #), (#, #, #, #), (#, #, #, NULL)", "INSERT INTO @ (p, c, l, s) VALUES (#, #, [#, #], #)",
		"INSERT INTO @ (p, c, n, m) SELECT #, i, #, i FROM generate_series(0, 3) AS i", "UPDATE @ SET n = # WHERE p = # AND c = #",
		"UPDATE @ SET n = (n + 1) % 4 WHERE m >= #", "UPDATE @ SET m = m + 1 WHERE n = #", "UPDATE @ SET s = # WHERE p = #",
		"UPDATE @ SET l = l + [#] WHERE p = # AND c = #", "UPDATE @ SET l = l - [#] WHERE p = # AND c = #",
		"INSERT INTO @ AS t (p, c, m) VALUES (#, #, #) ON CONFLICT (p, c) DO UPDATE SET m = t.m + 1",
		"DELETE FROM @ WHERE p = # AND c = #", "DELETE FROM @ WHERE p = # AND c > #", "DELETE FROM @ WHERE p = #", "DELETE FROM @ WHERE n = #",
	}
	ownQueries = []string{
		"SELECT * FROM @ ORDER BY p, c", "SELECT * FROM @ WHERE p = # AND c >= # ORDER BY c", "SELECT * FROM @ WHERE n = # ORDER BY p, c",
		"SELECT count(*), sum(a.m + b.n) FROM @ a JOIN @ b ON a.n = b.p",
		"SET language = auto; SELECT * FROM @ WHERE p = # ORDER BY c DESC LIMIT 2; RESET language",
		"SET language = auto; SELECT * FROM @ PER PARTITION LIMIT 1 LIMIT 3; SELECT DISTINCT p, s FROM @; RESET language",
		"SET language = auto; SELECT count(*) FROM @; SELECT p, c FROM @ WHERE n = # LIMIT 2; RESET language",
		"SET language = auto; DECLARE c CURSOR WITH HOLD FOR SELECT c, n FROM @ WHERE p = # ORDER BY c DESC; " +
			"FETCH 1 c; FETCH 1 c; FETCH ALL c; CLOSE c; RESET language",
	}
)
