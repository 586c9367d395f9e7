package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
)

// followedMove is a source with the keyspace s, and an empty target.
type followedMove struct {
	*testing.T
	from, to *nodetest.Cluster
}

func startFollowedMove(t *testing.T, tables string) followedMove {
	t.Parallel()
	m := followedMove{t, nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))}
	m.from.Exec("CREATE KEYSPACE s; " + tables)
	return m
}

func (m followedMove) try(ctx context.Context, o migrate.Options) (migrate.Summary, error) {
	o.From, o.To = session.Options{Hosts: m.from.Hosts()}, session.Options{Hosts: m.to.Hosts()}
	return migrate.Run(ctx, o)
}

func (m followedMove) run(o migrate.Options) migrate.Summary {
	m.Helper()
	summary, err := m.try(m.Context(), o)
	if err != nil {
		m.Fatal(err)
	}
	return summary
}

func (m followedMove) wantText(got any, parts ...string) {
	m.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			m.Errorf("got %v, want %q in it", got, part)
		}
	}
}

func TestFollowAdoptsSchemaChanges(t *testing.T) {
	script := "CREATE TYPE s.pair (a int); CREATE TABLE s.typed (k int PRIMARY KEY, p frozen<pair>); " +
		"INSERT INTO s.typed (k, p) VALUES (1, {a: 1});"
	for _, table := range []string{"altered", "truncated", "recreated", "dropped"} {
		script += fmt.Sprintf("CREATE TABLE s.%s (k int PRIMARY KEY, v int); INSERT INTO s.%[1]s (k, v) VALUES (1, 1);", table)
	}
	m := startFollowedMove(t, script)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	summary, err := m.try(ctx, migrate.Options{Follow: true, Passed: func(s migrate.Summary) {
		if s.Passes > 1 {
			stop()
			return
		}
		m.from.Exec(`ALTER TABLE s.altered ADD w int; ALTER TABLE s.altered DROP v; UPDATE s.altered SET w = 2 WHERE k = 1;
			ALTER TYPE s.pair ADD b int; INSERT INTO s.typed (k, p) VALUES (2, {a: 1, b: 2});
			TRUNCATE s.truncated; ALTER TABLE s.truncated WITH default_time_to_live = 60; DROP TABLE s.dropped;
			DROP TABLE s.recreated; CREATE TABLE s.recreated (k int PRIMARY KEY, v int);
			INSERT INTO s.recreated (k, v) VALUES (2, 2);
			CREATE KEYSPACE later; CREATE TABLE later.t (k int PRIMARY KEY); INSERT INTO later.t (k) VALUES (1)`)
	}})
	if err != nil || len(summary.Behind) > 0 {
		t.Fatal(summary, err)
	}
	m.wantText(summary.Notes, "DROP TABLE s.dropped", "ALTER TABLE s.altered DROP v", "default_time_to_live = 60")
	if got := m.run(migrate.Options{Verify: true}); got.Different > 0 || got.Rows != 5 {
		t.Errorf("after catching up: %+v", got)
	}
}

func TestImportSurvivesADropDuringItsPass(t *testing.T) {
	m := startFollowedMove(t, "CREATE TABLE s.t (k int PRIMARY KEY, v int, w int); INSERT INTO s.t (k, v) VALUES (1, 1)")
	drop := func(string) { m.from.Exec("ALTER TABLE s.t DROP IF EXISTS w") }
	got := m.run(migrate.Options{DualWrites: true, WriteDelay: migrate.DefaultWriteDelay, Announce: drop})
	if !got.Resumed || got.Written != 1 {
		t.Errorf("got %+v, want a resumed pass that writes the row", got)
	}
}

func TestImportSaysWhyItIsBehind(t *testing.T) {
	const create = "CREATE TABLE s.t (k int PRIMARY KEY, v int);"
	m := startFollowedMove(t, create+"INSERT INTO s.t (k, v) VALUES (1, 1); CREATE TABLE s.hits (k int PRIMARY KEY, n counter)")
	m.run(migrate.Options{})
	m.wantText(m.run(migrate.Options{}).Behind, "counters of s.hits")

	m.to.Exec("INSERT INTO nodedb_import.runs (source, run, ended) SELECT source, 1000000, false FROM nodedb_import.runs")
	resumed := m.run(migrate.Options{Counters: true})
	m.wantText(resumed.Behind, "resumed")
	m.wantText(resumed.InStep, "1970-01-01 00:00:01")

	m.from.Exec("DROP TABLE s.t; " + create)
	m.wantText(m.run(migrate.Options{Counters: true}).Behind, "--ignore-local-writes")
	if got := m.run(migrate.Options{Counters: true, IgnoreLocalWrites: true}); len(got.Behind) > 0 || got.Deleted != 1 {
		t.Errorf("got %+v, want the former table's row deleted", got)
	}
}

func TestVerifyAndFinishNameWhatIsMissing(t *testing.T) {
	m := startFollowedMove(t, "CREATE TYPE s.pair (a int); CREATE TABLE s.a (k int PRIMARY KEY, p frozen<pair>); "+
		"CREATE TABLE s.b (k int PRIMARY KEY); CREATE TABLE s.c (k int PRIMARY KEY); INSERT INTO s.b (k) VALUES (1)")
	m.run(migrate.Options{SchemaOnly: true})
	m.wantText(m.run(migrate.Options{Verify: true}).ByTable, "map[s.b:1]")

	m.from.Exec("ALTER TABLE s.a ADD w int; ALTER TYPE s.pair ADD b int; CREATE TABLE s.d (k int PRIMARY KEY)")
	_, err := m.try(t.Context(), migrate.Options{Verify: true})
	m.wantText(err, "the column w of s.a", "the field pair.b", "the table s.d")

	m.run(migrate.Options{SchemaOnly: true, Only: []string{"s.d"}})
	m.wantText(m.run(migrate.Options{Finish: true}).Unverified, "[s.a s.b s.d]")
}

// Deleting the row by its key would also delete the rows whose keys begin with it.
func TestImportDeletesOnlyTheRowWithAPartialKey(t *testing.T) {
	const table = "CREATE TABLE s.t (k int, a int, b int, v int, PRIMARY KEY (k, a, b)) WITH COMPACT STORAGE;"
	m := startFollowedMove(t, table+"INSERT INTO s.t (k, a, v) VALUES (1, 1, 1); INSERT INTO s.t (k, a, b, v) VALUES (1, 1, 1, 2)")
	m.to.Exec("CREATE KEYSPACE s; " + table)
	m.run(migrate.Options{})
	m.from.Exec("UPDATE s.t SET v = null WHERE k = 1 AND a = 1")
	if summary := m.run(migrate.Options{}); summary.Rejected > 0 {
		t.Errorf("rejected: %v", summary.Rejections)
	}
	if got := m.run(migrate.Options{Verify: true}); got.Different > 0 || got.Rows != 1 {
		t.Errorf("after the second import: %+v", got)
	}
}
