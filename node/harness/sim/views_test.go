package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
)

// viewing gives a shape in which rows are read by views and indexes, and purged within seconds.
func viewing(shape func(*rand.Rand, *conf)) func(*rand.Rand, *conf) {
	return func(r *rand.Rand, c *conf) {
		purging(shape)(r, c)
		c.loads = []string{"views", "indexes", "registers"}
		c.scan = time.Second // or reads of the whole ring keep all sessions waiting while messages are lost
	}
}

const viewByV = "CREATE MATERIALIZED VIEW check.by_v AS SELECT * FROM check.t WHERE p IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, p, c)"

func (s story) want(cql string, rows ...string) {
	s.t.Helper()
	if got := s.must(consistency.All, cql); !slices.Equal(got, rows) {
		s.t.Errorf("%s gave %q, want %q", cql, got, rows)
	}
}

func TestViewOfAReplicaThatMissedWrites(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "ALTER TABLE check.t WITH gc_grace_seconds = 1000") // or purging repairs it
		s.fill(consistency.All, 80)                                                 // more rows differ than one page settles
		s.kill(3)
		s.must(consistency.Quorum, viewByV)
		for p := range 79 {
			s.must(consistency.Quorum, fmt.Sprintf("DELETE FROM check.t WHERE p = %d", p))
		}
		s.must(consistency.Quorum, "UPDATE check.t USING TTL 100 SET v = 2 WHERE p = 79 AND c = 0")
		s.allOn()
		s.want("SELECT p, c FROM check.by_v WHERE v = 1", "79|1")
		s.want("SELECT p, c FROM check.by_v WHERE v = 2", "79|0")
		time.Sleep(100 * time.Second)
		s.want("SELECT v, p, c FROM check.by_v", "1|79|1")
	})
}

func TestViewMergesUnevenParts(t *testing.T) {
	tell(t, 1, 1, func(s story) {
		s.fill(consistency.All, 10)
		for c := range 40 {
			s.must(consistency.All, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (1, %d, 1)", c))
		}
		s.must(consistency.All, viewByV)
		s.want("SELECT p FROM check.by_v WHERE v = 1 LIMIT 43", slices.Concat([]string{"0", "0"}, slices.Repeat([]string{"1"}, 40), []string{"2"})...)
		s.want("SELECT view_name FROM system.built_views", "by_v")
	})
}

// An element is deleted by a path that is equal, with other bytes. It stays away when that tombstone goes.
func TestPurgeTakesOutdatedElements(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		for _, cql := range []string{
			"CREATE TYPE check.job (name text)", "ALTER TABLE check.t ADD (j set<frozen<job>>, d set<decimal>)",
			"INSERT INTO check.t (p, c, j, d) VALUES (1, 1, {{name: 'lead'}}, {1.0, 2.0})", "ALTER TYPE check.job ADD grade int",
			"UPDATE check.t SET j = j - {{name: 'lead'}}, d = d - {1.00} WHERE p = 1 AND c = 1",
		} {
			s.must(consistency.All, cql)
		}
		s.purged()
		s.want("SELECT j, d FROM check.t", "null|{2.0}")
	})
}

func TestIndexRangeOfAReplicaThatMissedWrites(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "ALTER TABLE check.t WITH gc_grace_seconds = 1000")
		s.must(consistency.All, "CREATE INDEX ON check.t (v) USING 'sai'")
		s.fill(consistency.All, 1)
		s.kill(3)
		s.must(consistency.Quorum, "UPDATE check.t SET v = 9 WHERE p = 0 AND c = 0")
		s.allOn()
		s.want("SELECT c FROM check.t WHERE v < 5", "1")
		s.want("SELECT c FROM check.t WHERE v > 1", "0")
	})
}

// One replica has missed static values, another a row.
func TestIndexOfStaticsOnReplicasThatDiffer(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "CREATE TABLE check.s (p int, c int, s int static, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 1000")
		s.must(consistency.All, "CREATE INDEX ON check.s (s)")
		s.must(consistency.All, "UPDATE check.s SET s = 1 WHERE p = 3")
		s.kill(3)
		s.must(consistency.Quorum, "UPDATE check.s SET s = 1 WHERE p IN (1, 2)")
		s.must(consistency.Quorum, "UPDATE check.s SET s = 2 WHERE p = 3")
		s.allOn()
		s.kill(2)
		s.must(consistency.Quorum, "INSERT INTO check.s (p, c) VALUES (1, 5)")
		s.allOn()
		s.want("SELECT p, c FROM check.s WHERE s = 1", "1|5", "2|null")
	})
}

// No replica has both values.
func TestIndexesOfValuesOnDifferentReplicas(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "ALTER TABLE check.t WITH gc_grace_seconds = 1000")
		s.must(consistency.All, "CREATE INDEX ON check.t (v) USING 'sai'")
		s.must(consistency.All, "CREATE INDEX ON check.t (w) USING 'sai'")
		s.must(consistency.All, "UPDATE check.t SET w = 1 WHERE p IN (2, 3) AND c = 1") // so that v leads
		s.kill(1)
		if r := s.clients()[1].Run(s.t.Context(), &history.Statement{CQL: "UPDATE check.t SET w = 1 WHERE p = 1 AND c = 1", Level: consistency.Quorum}); r.Err != nil {
			s.t.Fatal(r.Err)
		}
		s.kill(2)
		s.kill(3)
		s.machines[0].turnOn()
		time.Sleep(noticed)
		s.must(consistency.One, "UPDATE check.t SET v = 1 WHERE p = 1 AND c = 1")
		s.allOn()
		s.want("SELECT p FROM check.t WHERE v = 1 AND w = 1", "1")
	})
}
