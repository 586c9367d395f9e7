package integration

import (
	"strconv"
	"strings"
	"testing"
)

// numbered returns n items with a separator between them, and their numbers in place of #.
func numbered(item string, n int, separator string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", strconv.Itoa(i))
	}
	return strings.Join(items, separator)
}

func TestLongListsAreRefusedOrCheap(t *testing.T) {
	c := startSQL(t, 1, 1, "request_memory_limit=64MiB")[0]
	c.must("CREATE TABLE t (k int, c int, s int STATIC, v int, PRIMARY KEY (k, c))")
	inserts := numbered("INSERT INTO t (k, c) VALUES (1, #) IF NOT EXISTS", 5002, "; ")
	if got := c.must("BEGIN BATCH %s APPLY BATCH", inserts); !strings.EqualFold(got, "true") {
		t.Errorf("a long conditional batch: %.100s", got)
	}
	for _, mixed := range []string{
		inserts + "; DELETE FROM t WHERE k = 1 AND c = 7 IF EXISTS",
		"INSERT INTO t (k, s) VALUES (1, 1) IF NOT EXISTS; " + inserts + "; UPDATE t SET s = 2 WHERE k = 1 IF s = 1",
	} {
		c.refuses("BEGIN BATCH "+mixed+" APPLY BATCH", nil, "Cannot mix")
	}
	const from = "SELECT c FROM t WHERE k = 1 AND "
	allocatesAtMost(t, "many != relations", 64, func() {
		if got := c.must("%s", from+"c < 5001 AND "+numbered("c != #", 5000, " AND ")); got != "5000" {
			t.Errorf("many != relations: %.100s", got)
		}
	})
	c.refuses(from+numbered("c != #", 10_000, " AND "), nil, "limit of 10000")
	c.refuses("ALTER TABLE t WITH "+numbered("a# = 1", 300, " AND "), nil, "limit of 256")
	for _, text := range []string{
		"CREATE TABLE u (k int PRIMARY KEY, " + numbered("c# int", 5000, ", ") + ")",
		"CREATE TYPE u (" + numbered("c# int", 5000, ", ") + ")",
		"ALTER TABLE t DROP IF EXISTS (" + numbered("c#", 5000, ", ") + ")",
		"CREATE MATERIALIZED VIEW u AS SELECT " + numbered("c#", 5000, ", ") + " FROM t WHERE k IS NOT NULL PRIMARY KEY (k)",
		"CREATE FUNCTION f (" + numbered("a# int", 5000, ", ") + ") CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS ''",
	} {
		c.refuses(text, nil, "limit of 4096")
	}
}
