package sim

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// Spellings, short keys and the cells of a column that was dropped USING TIMESTAMP outlive repair, purging and restarts.
func TestKeysAndDroppedColumnsLast(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		run := func(statements ...string) {
			for _, cql := range statements {
				s.must(consistency.Quorum, cql)
			}
		}
		run("CREATE TABLE check.d (p int, c decimal, v int, w int, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 1",
			"CREATE TABLE check.short (p int, a int, b int, v int, PRIMARY KEY (p, a, b)) WITH COMPACT STORAGE",
			"INSERT INTO check.d (p, c, v, w) VALUES (1, 2.0, 1, 1) USING TIMESTAMP 1000",
			"ALTER TABLE check.d DROP w USING TIMESTAMP 2000", "ALTER TABLE check.d ADD w int")
		s.kill(3)
		run("INSERT INTO check.d (p, c, v, w) VALUES (1, 1.50, 1, 7)", "UPDATE check.d SET v = 2 WHERE p = 1 AND c = 1.500",
			"UPDATE check.d SET v = 1 WHERE p = 1 AND c = 3.0", "DELETE v FROM check.d WHERE p = 1 AND c = 3",
			"INSERT INTO check.short (p, a, v) VALUES (1, 1, 1)", "INSERT INTO check.short (p, a, b, v) VALUES (1, 1, 1, 2)")
		s.allOn()
		run("ALTER TABLE check.d DROP w USING TIMESTAMP 0")
		time.Sleep(2 * time.Minute)
		s.kill(1)
		s.allOn()
		run("ALTER TABLE check.d ADD w int", "CREATE INDEX ON check.d (w)",
			"CREATE MATERIALIZED VIEW check.by_w AS SELECT * FROM check.d WHERE p IS NOT NULL AND c IS NOT NULL AND w IS NOT NULL PRIMARY KEY (w, p, c)")
		time.Sleep(10 * time.Second)
		s.want("SELECT CAST(c AS text), v FROM check.d", "1.50|2", "2.0|1")
		s.want("SELECT count(w) FROM check.d WHERE p = 1", "1")
		s.want("SELECT v FROM check.d WHERE w = 1")
		s.want("SELECT w, CAST(c AS text) FROM check.by_w", "7|1.50")
		s.want("SELECT v FROM check.short WHERE p = 1 AND a = 1", "1", "2")
		s.want("SELECT status FROM system_distributed.view_build_status", "SUCCESS", "SUCCESS", "SUCCESS")
	})
}
