package imports

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestImportAroundTheSwitch: before the switch every import converges to the source. After it, no import undoes what
// the application does, even if the source is still written to.
func TestImportAroundTheSwitch(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	source, app := e2e.Dial(t, from), e2e.Dial(t, to)
	options := migrate.Options{From: session.Options{Hosts: []string{e2e.CQLHost(from)}}, To: session.Options{Hosts: []string{e2e.CQLHost(to)}}}
	// run imports. With further steps it follows the source, and runs one step between two passes.
	run := func(o migrate.Options, steps ...func()) migrate.Summary {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o.Only, o.Follow = []string{"shop"}, len(steps) > 0
		o.Passed = func(s migrate.Summary) {
			if s.Passes > len(steps) {
				cancel()
				return
			}
			steps[s.Passes-1]()
		}
		summary, err := migrate.Run(ctx, o)
		if err != nil {
			t.Fatal(err)
		}
		return summary
	}
	tables := []string{"keys", "orders", "lists", "hits"}
	contents := func() (all []string) {
		for _, table := range tables {
			all = append(all, e2e.Ask(t, to, consistency.One, "SELECT * FROM shop."+table)...)
		}
		return all
	}
	e2e.Exec(t, source, e2e.ImportSchema[0], "CREATE TABLE shop.keys (a int, b int, PRIMARY KEY (a, b))",
		"CREATE TABLE shop.orders (a int, b int, v text, s text static, PRIMARY KEY (a, b))",
		"CREATE TABLE shop.lists (a int PRIMARY KEY, l list<int>)", "CREATE TABLE shop.hits (a int PRIMARY KEY, n counter)")
	const key, bare = "INSERT INTO shop.keys (a, b) VALUES (1, 1)", "INSERT INTO shop.orders (a, b) VALUES (1, 1)"
	const noKey, noOrder = "DELETE FROM shop.keys WHERE a = 1 AND b = 1", "DELETE FROM shop.orders WHERE a = 1 AND b = 1"
	counters := options
	counters.Counters = true
	for _, step := range [][]string{
		{key, "INSERT INTO shop.orders (a, b, v) VALUES (1, 1, 'v')", "UPDATE shop.hits SET n = n + 5 WHERE a = 1"},
		{noKey, noOrder, "INSERT INTO shop.lists (a, l) VALUES (1, [1, 2, 3, 4])"},
		{key, bare, "UPDATE shop.lists SET l = l - [4] WHERE a = 1"},
		{noKey, noOrder},
		{key, bare, "INSERT INTO shop.orders (a, b, v, s) VALUES (1, 2, 'old', 'old')"},
	} {
		e2e.Exec(t, source, step...)
		if s := run(counters); s.Kept != 0 || len(s.Notes) != 0 {
			t.Errorf("after %q the import kept %d rows, and noted %q", step, s.Kept, s.Notes)
		}
		for _, table := range tables {
			cql := "SELECT * FROM shop." + table
			e2e.WantRows(t, e2e.Ask(t, to, consistency.One, cql), e2e.Ask(t, from, consistency.One, cql))
		}
	}

	var want []string
	unchanged := func(when string) {
		t.Helper()
		if got := contents(); !slices.Equal(got, want) {
			t.Errorf("%s the tables hold %q, want %q", when, got, want)
		}
	}
	summary := run(counters, func() { // the switch, with --follow --counters left running
		e2e.Exec(t, app, noKey, noOrder, "INSERT INTO shop.keys (a, b) VALUES (1, 7)", "INSERT INTO shop.orders (a, b) VALUES (1, 7)",
			"INSERT INTO shop.orders (a, b, v) VALUES (1, 8, 'new')", "DELETE s FROM shop.orders WHERE a = 1",
			"UPDATE shop.lists SET l = l - [2] WHERE a = 1", "UPDATE shop.hits SET n = n + 1 WHERE a IN (1, 2)")
		want = contents()
	})
	unchanged("after --follow")
	if summary.Kept == 0 || !strings.Contains(strings.Join(summary.Notes, "\n"), "shop.orders: this cluster has writes") {
		t.Errorf("the import doesn't report what it kept: %+v", summary)
	}
	e2e.Exec(t, source, "UPDATE shop.hits SET n = n + 9 WHERE a = 1", "UPDATE shop.orders SET v = 'old' WHERE a = 1 AND b = 2")
	run(options, func() {})
	unchanged("after late writes to the source and two more passes")
}
