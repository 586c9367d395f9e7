package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// splitURLs gives three nodes a span each of the only ordered table, whose key is a text. The spans end at the keys
// https://example.org/033 and https://example.org/066, which have the same token.
func splitURLs(t *testing.T, c *localcluster.Cluster, table string) error {
	t.Helper()
	after := vnodes.FirstBoundary
	for i, n := range c.Nodes[:3] {
		through := vnodes.LastBoundary
		if i < 2 {
			key, _ := types.VarcharType.AppendKey(nil, fmt.Appendf(nil, "https://example.org/%03d", 33*(i+1)), false) // it is valid
			through = vnodes.Boundary{Token: (&schema.Ordered{Shards: 1}).TokenIn(0, key), Key: string(key)}
		}
		path := fmt.Sprintf("/v1/spans/%s/move?after=%s&through=%s&to=%s", strings.Replace(table, ".", "/", 1), after, through, n.Address)
		if err := c.Nodes[0].PostJSON(deadline(t, time.Minute), path, new(api.RingPlan)); err != nil {
			return err
		}
		after = through
	}
	eventually(t, func() string {
		var plan api.RingPlan
		if err := c.Nodes[0].GetJSON(deadline(t, time.Minute), "/v1/ring-plan", &plan); err != nil {
			return err.Error()
		}
		return not(!slices.ContainsFunc(plan.Ordered[0].Spans, func(s api.Span) bool { return s.MovingTo != nil }), "the spans have moved")
	})
	return nil
}

// orderedTablesAreReadWhole has one replica of each span, so a request that went by the driver's token would miss it.
func (r *gocqlRun) orderedTablesAreReadWhole(t *testing.T) {
	driverExec(t, r.session, "CREATE TABLE single.urls (k text PRIMARY KEY, v int) WITH ordered = true")
	if err := splitURLs(t, r.cluster, "single.urls"); err != nil {
		t.Fatal(err)
	}
	var all []string
	for i := 0; i < 100; i += 3 {
		all = append(all, fmt.Sprintf("https://example.org/%03d", i))
		driverExec(t, r.session, "INSERT INTO single.urls (k, v) VALUES (?, ?)", all[len(all)-1], i)
	}
	keys := func(where string, values ...any) (list []string) {
		iter := r.session.Query("SELECT k FROM single.urls "+where, values...).Consistency(gocql.One).PageSize(5).Iter()
		for k := ""; iter.Scan(&k); {
			list = append(list, k)
		}
		if err := iter.Close(); err != nil {
			t.Fatalf("%s: %v", where, err)
		}
		return list
	}
	for i, k := range all {
		wantRows(t, keys("WHERE k = ?", k), all[i:i+1])
	}
	wantRows(t, keys("WHERE k > ? AND k <= ?", all[4], all[30]), all[5:31])
	wantRows(t, slices.Concat(keys("WHERE token(k) <= ?", int64(0)), keys("WHERE token(k) > ?", int64(0))), all)
	slices.Reverse(all)
	wantRows(t, keys("ORDER BY k DESC"), all)
	driverExec(t, r.session, "DROP TABLE single.urls") // or its spans would merge during later checks
}

// An import compares both tables in the order in which they are stored, so they must have the same one.
func TestImportOfOrderedTables(t *testing.T) {
	t.Parallel()
	from, to := startCluster(t, 1).Nodes[0], startCluster(t, 1).Nodes[0]
	source := dial(t, from)
	const columns = " (site text, n int, v int, PRIMARY KEY ((site, n)))"
	exec1(t, source, importSchema[0], "CREATE TABLE shop.o"+columns+" WITH ordered = true",
		"CREATE TABLE shop.sh"+columns+" WITH ordered = {'shards': 2}", "CREATE TABLE shop.h"+columns)
	run := func(table string) (migrate.Summary, error) {
		return migrate.Run(t.Context(), migrate.Options{Only: []string{table},
			From: session.Options{Hosts: []string{from.Address}}, To: session.Options{Hosts: []string{to.Address}}})
	}
	for _, table := range []string{"shop.o", "shop.sh"} {
		for n := -4; n <= 4; n++ { // they have one token, and the bytes of the negative ones are the greatest
			exec1(t, source, fmt.Sprintf("INSERT INTO %s (site, n, v) VALUES ('https://example.org', %d, 1)", table, n))
		}
		for _, written := range []int64{9, 0} {
			if s, err := run(table); err != nil || s.Written != written || len(s.Notes) > 0 {
				t.Errorf("%s: got %+v, %v; want %d rows written, and no note", table, s, err, written)
			}
			all := "SELECT n FROM " + table + " ORDER BY site DESC"
			wantRows(t, ask(t, to, consistency.One, all), ask(t, from, consistency.One, all))
			exec1(t, source, "DELETE FROM "+table+" WHERE site = 'https://example.org' AND n IN (-1, -2)")
		}
	}
	exec1(t, dial(t, to), "CREATE TABLE shop.h"+columns+" WITH ordered = true")
	if _, err := run("shop.h"); err == nil || !strings.Contains(err.Error(), "ordered = true") {
		t.Errorf("the import of a hashed table into an ordered one: %v", err)
	}
}
