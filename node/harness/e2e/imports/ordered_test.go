package imports

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// An import compares both tables in the order in which they are stored, so they must have the same one.
func TestImportOfOrderedTables(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	source := e2e.Dial(t, from)
	const columns = " (site text, n int, v int, PRIMARY KEY ((site, n)))"
	e2e.Exec(t, source, e2e.ImportSchema[0], "CREATE TABLE shop.o"+columns+" WITH ordered = true",
		"CREATE TABLE shop.sh"+columns+" WITH ordered = {'shards': 2}", "CREATE TABLE shop.h"+columns)
	run := func(table string) (migrate.Summary, error) {
		return migrate.Run(t.Context(), migrate.Options{Only: []string{table},
			From: session.Options{Hosts: []string{from.Address}}, To: session.Options{Hosts: []string{to.Address}}})
	}
	for _, table := range []string{"shop.o", "shop.sh"} {
		for n := -4; n <= 4; n++ { // they have one token, and the bytes of the negative ones are the greatest
			e2e.Exec(t, source, fmt.Sprintf("INSERT INTO %s (site, n, v) VALUES ('https://example.org', %d, 1)", table, n))
		}
		for _, written := range []int64{9, 0} {
			if s, err := run(table); err != nil || s.Written != written || len(s.Notes) > 0 {
				t.Errorf("%s: got %+v, %v; want %d rows written, and no note", table, s, err, written)
			}
			all := "SELECT n FROM " + table + " ORDER BY site DESC"
			e2e.WantRows(t, e2e.Ask(t, to, consistency.One, all), e2e.Ask(t, from, consistency.One, all))
			e2e.Exec(t, source, "DELETE FROM "+table+" WHERE site = 'https://example.org' AND n IN (-1, -2)")
		}
	}
	e2e.Exec(t, e2e.Dial(t, to), "CREATE TABLE shop.h"+columns+" WITH ordered = true")
	if _, err := run("shop.h"); err == nil || !strings.Contains(err.Error(), "ordered = true") {
		t.Errorf("the import of a hashed table into an ordered one: %v", err)
	}
}
