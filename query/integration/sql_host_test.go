package integration

import (
	"testing"

	"github.com/nodedb/nodedb/query/sql/distributed"
)

// These functions ask the node who runs the query, and how large a table is.
func TestCatalogFunctionsKnowTheirNodeEverywhere(t *testing.T) {
	c := orders(t, 2000, 1, "sql_query_memory=4MiB")[0]
	allowed := func(when string) string {
		return "has_table_privilege(CASE WHEN " + when + " THEN 'ks.a' ELSE 'ks.b' END, 'select')"
	}
	t.Run("on other cores", func(t *testing.T) {
		text := "SELECT " + allowed("n > 9") + ", count(*) FROM generate_series(1, 9000) n GROUP BY 1"
		if got := c.must("%s", text); got != "true | 9000" {
			t.Errorf("got %s", got)
		}
	})
	join := "SELECT count(*) FROM a JOIN b ON a.id = 1 - b.kind AND " + allowed("a.id > b.id")
	t.Run("in a shuffle", func(t *testing.T) {
		c.Engine().SQL().Moves = distributed.MoveNone
		if got := c.withShuffles(1, join); got != "400" {
			t.Errorf("got %s by\n%s", got, c.withShuffles(1, "EXPLAIN ANALYZE "+join))
		}
	})
	t.Run("in a join at the replicas", func(t *testing.T) {
		c.Engine().SQL().Moves = distributed.MoveAll
		if got := c.withShuffles(0, join); got != "400" {
			t.Errorf("got %s by\n%s", got, c.withShuffles(0, "EXPLAIN ANALYZE "+join))
		}
	})
}
