package sim

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Spellings, short keys and the cells of a column that was dropped USING TIMESTAMP outlive repair, purging and restarts.
func TestKeysAndDroppedColumnsLast(t *testing.T) {
	testscale.Require(t, testscale.CI)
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

// Cells that a DROP hides or keeps for later change no answer of an index, a view or a condition.
func TestQueriesAroundADropWithATimestamp(t *testing.T) {
	tell(t, 1, 1, func(s story) {
		run := func(statements ...string) {
			for _, cql := range statements {
				s.must(consistency.Quorum, cql)
			}
			time.Sleep(10 * time.Second) // indexes and views are built
		}
		run("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
			"CREATE TABLE k.t (p int, c int, v int, e vector<float, 2>, PRIMARY KEY (p, c))",
			"UPDATE k.t USING TIMESTAMP 1000 SET e = [1, 0] WHERE p = 1 AND c = 1",
			"UPDATE k.t USING TIMESTAMP 3000 SET e = [0, 1] WHERE p = 1 AND c = 2",
			"ALTER TABLE k.t DROP e USING TIMESTAMP 2000", "CREATE INDEX ON k.t (c)",
			"CREATE MATERIALIZED VIEW k.by_c AS SELECT p, c FROM k.t WHERE p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, p)")
		s.want("SELECT c FROM k.by_c")
		s.want("SELECT c FROM k.t WHERE c = 2")
		s.want("SELECT count(*) FROM k.t WHERE c = 2", "0")
		run("UPDATE k.t SET v = 1 WHERE p = 1 AND c = 1 IF EXISTS")
		s.want("SELECT c FROM k.t")
		run("ALTER TABLE k.t ADD e vector<float, 2>", "CREATE CUSTOM INDEX ON k.t (e) USING 'sai'")
		s.want("SELECT c FROM k.by_c", "2")
		s.want("SELECT c FROM k.t WHERE c = 2", "2")
		if got := s.must(consistency.One, "SELECT c FROM k.t ORDER BY e ANN OF [1, 0] LIMIT 1"); len(got) != 1 || got[0] != "2" {
			t.Errorf("the nearest row is %q", got)
		}
	})
}

func TestSQLFindsTheEmptyKeyOfAView(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "CREATE TABLE check.e (p int PRIMARY KEY, v text)")
		s.must(consistency.All, "CREATE MATERIALIZED VIEW check.by_v AS SELECT * FROM check.e WHERE p IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, p)")
		s.must(consistency.All, "INSERT INTO check.e (p, v) VALUES (1, '')")
		s.must(consistency.All, "INSERT INTO check.e (p, v) VALUES (2, 'a')")
		time.Sleep(10 * time.Second)
		s.want("SELECT b.p FROM check.by_v b WHERE b.v = ''", "1")
		s.want("SELECT a.p FROM check.e a JOIN check.by_v b ON a.v = b.v ORDER BY 1", "1", "2")
	})
}
