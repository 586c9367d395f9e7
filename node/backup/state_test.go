package backup

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// value returns the first value of a query's result.
func (c *cluster) value(query string) []byte {
	c.Helper()
	result, err := c.query(query)
	must(c.T, err)
	d := wire.NewDecoder(result.Rows)
	return d.Bytes()
}

func (c *cluster) number(query string) int64 {
	c.Helper()
	return types.Int64(c.value(query))
}

// await returns once a background job has done something.
func (c *cluster) await(what string, done func() bool) {
	c.Helper()
	poll, end := time.NewTicker(10*time.Millisecond), time.After(time.Minute)
	defer poll.Stop()
	for !done() {
		select {
		case <-poll.C:
		case <-end:
			c.Fatal("waited in vain for ", what)
		}
	}
}

// The node that did not take part in the restore has a block of numbers too.
func TestSequencesGoOnAboveMergedRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	nodes, place := nodetest.Start(t, nodetest.Nodes(2)).Nodes, t.TempDir()
	c, other := &cluster{t, nodes[0]}, &cluster{t, nodes[1]}
	const insert, rows = "INSERT INTO app.t (v) VALUES ('new')", 100
	c.exec("CREATE SCHEMA app", "CREATE TABLE app.t (id serial PRIMARY KEY, v text)",
		fmt.Sprintf("INSERT INTO app.t (id, v) SELECT n, 'old' FROM generate_series(1, %d) n", rows))
	c.mustCommand("backup", place)
	c.exec("TRUNCATE app.t RESTART IDENTITY", insert)
	other.exec(insert)
	c.mustCommand("restore", "--merge", place, "app.t")
	c.exec(insert)
	other.exec(insert)
	if got := c.number("SELECT count(*) FROM app.t"); got != rows+2 {
		t.Errorf("the table has %d rows", got)
	}
}

func TestRestoreKeepsRollups(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := &cluster{t, nodetest.Start(t).Nodes[0]}, t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.cpu (host text, at timestamp, v int, PRIMARY KEY (host, at)) WITH series = {'rollup': '1h'}")
	for _, days := range []int{1, 20, 40} {
		c.exec(fmt.Sprintf("INSERT INTO ks.cpu (host, at, v) VALUES ('a', currentTimestamp() - %dd, 1)", days))
	}
	c.exec("ALTER TABLE ks.cpu WITH series = {'keep': '7d', 'keep_rollup': '730d'}")
	c.await("the old points to expire", func() bool { return hasRollups(c.catalog().Keyspaces["ks"].Tables.Get("cpu")) })
	wantAll := func(table string) {
		t.Helper()
		const byDay = "SELECT CAST(sum(n) AS bigint) FROM (SELECT time_bucket('1 day', at), count(*) AS n FROM %s GROUP BY 1) q"
		if got := c.number(fmt.Sprintf(byDay, table)); got != 3 {
			t.Errorf("%s has %d points with its rollups", table, got)
		}
	}
	c.mustCommand("backup", place)
	c.mustCommand("verify", place)
	first := c.mustCommand("backup", place, "ks.cpu").ID
	c.exec("ALTER TABLE ks.cpu WITH series = {'keep': '30d'}")
	c.mustCommand("backup", place, "ks.cpu")
	c.mustCommand("restore", "--as", "ks.copy", place, "ks.cpu")
	wantAll("ks.copy")
	c.mustCommand("restore", "--merge", "--as", "ks.copy", place, "ks.cpu")
	wantAll("ks.copy")
	c.exec("ALTER TABLE ks.cpu WITH series = {'keep': '7d'}", "TRUNCATE ks.cpu")
	c.mustCommand("restore", "--merge", "--id", first, place, "ks.cpu")
	wantAll("ks.cpu")
}

// The summary waits for write_request_timeout, so the backup has windows that are closed and have not expired.
func TestRestoreKeepsClosedWindows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	slow := nodetest.Setting("write_request_timeout", "1h")
	c, place := &cluster{t, nodetest.Start(t, slow).Nodes[0]}, t.TempDir()
	series := func(table string) *schema.Series { return c.catalog().Keyspaces["ks"].Tables.Get(table).Series }
	c.exec(oneReplica, "CREATE TABLE ks.cpu (host text, at timestamp, v int, PRIMARY KEY (host, at)) WITH series = {'rollup': '1h'}",
		"ALTER TABLE ks.cpu WITH series = {'keep': '7d', 'keep_rollup': '730d'}")
	c.await("the old windows to close", func() bool { return series("cpu").Closed != nil })
	c.exec("ALTER TABLE ks.cpu WITH series = {'keep': '30d'}")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "ks.copy", place, "ks.cpu")
	if got, want := series("copy").FirstOpen(), series("cpu").FirstOpen(); got != want {
		t.Errorf("the copy's first open window is %d, want %d", got, want)
	}
}

// A change that is yet to be replayed may renew an item.
func TestItemsDoNotExpireDuringTheirRestore(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := startCluster(t)
	const create = `CREATE TABLE dynamo.%s (pk text PRIMARY KEY, item json) WITH transactional_mode = 'mixed_reads' AND ` +
		`dynamodb = '{"version": 1, "key": [{"name": "p", "type": "S"}], "ttl": "until"}'`
	c.exec(strings.Replace(oneReplica, " ks ", " dynamo ", 1), fmt.Sprintf(create, "plain"),
		fmt.Sprintf(create+" AND gc_grace_seconds = %d AND comment = '%s'", "incomplete", math.MaxInt32, schema.RestoringComment))
	insert := func(table string) {
		c.exec(fmt.Sprintf(`INSERT INTO dynamo.%s (pk, item) VALUES ('tea', '{"until": %d}')`, table, time.Now().Unix()-60))
	}
	insert("incomplete")
	insert("plain") // it is swept later, by its name
	c.await("the item to expire", func() bool { return c.number("SELECT count(*) FROM dynamo.plain") == 0 })
	if c.number("SELECT count(*) FROM dynamo.incomplete") != 1 {
		t.Error("the item of the incomplete table has expired")
	}
}

func TestRestoreOfAValueThatIsTooLargeForTheLog(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY, v text)", "INSERT INTO ks.t (k, v) VALUES (1, 'small')",
		"INSERT INTO ks.t (k, v) VALUES (2, '"+strings.Repeat("x", limits.LoggedMutation)+"')",
		"ALTER TABLE ks.t WITH cdc = {'enabled': true, 'ttl': 7200} AND history = '1d'")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "copy", place)
	if log := c.catalog().Keyspaces["copy"].Tables.Get("t").Log; log == nil || log.TTL != 7200 || log.Keep != 86400 {
		t.Errorf("the copy has the log %+v", log)
	}
	if got := len(c.value("SELECT v FROM copy.t WHERE k = 2")); got != limits.LoggedMutation {
		t.Errorf("the value has %d bytes", got)
	}
	_, err := c.command("restore", "--merge", place)
	wantError(t, err, "restore under another name")
	if c.table("ks.t").Options.Restoring() {
		t.Error("the merge that was refused has left its mark")
	}
}

func TestMergeDoesNotAdviseTurningSequencesBack(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA app", "CREATE TABLE app.t (id serial PRIMARY KEY, v int)", "INSERT INTO app.t (v) VALUES (1)")
	c.mustCommand("backup", place)
	s, advice, err := Destination{destination.Folder(place)}.Restore(t.Context(), c.remote(), RestoreOptions{Merge: true})
	if must(t, err); s.Hidden != 0 || len(advice) > 0 {
		t.Errorf("%d rows are hidden: %q", s.Hidden, advice)
	}
}

func TestRestoreKeepsThePositionsOfSerialColumns(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA app", "CREATE TABLE app.t (id bigserial PRIMARY KEY, gone int, n bigserial, v int)",
		"ALTER TABLE app.t DROP gone", "SELECT setval('app.t_id_seq', 500), setval('app.t_n_seq', 700)")
	c.mustCommand("backup", place)
	c.exec("DROP SCHEMA app CASCADE")
	c.mustCommand("restore", place)
	c.mustCommand("restore", "--as", "other", place)
	for _, table := range []string{"app.t", "other.t"} {
		c.exec("INSERT INTO " + table + " (v) VALUES (1)")
		if id, n := c.number("SELECT id FROM "+table), c.number("SELECT n FROM "+table); id != 501 || n != 701 {
			t.Errorf("%s goes on with %d and %d", table, id, n)
		}
	}
}

func TestCopyOfADatabaseHasItsOwnEnumsAndSequences(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE DATABASE app", "CREATE KEYSPACE app__billing WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} AND "+
		schema.SQLSchemaOption+" = true AND "+schema.DatabaseOption+" = {'name': 'app', 'schema': 'billing'}",
		"CREATE SEQUENCE app.ids", "CREATE TYPE app.state AS ENUM ('open')",
		"CREATE TABLE app.billing.t (id int PRIMARY KEY DEFAULT nextval('app.ids'), s app.state, list app.state[])")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "saved", place, "app")
	c.exec("ALTER TYPE app.state RENAME VALUE 'open' TO 'void'", "DROP DATABASE app", "ALTER TYPE saved.state ADD VALUE 'paid'",
		"INSERT INTO saved__billing.t (s, list) VALUES ('open', ['paid'])")
}
