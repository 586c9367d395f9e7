package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	builtRows    = "sql_columnar_cache_built_rows_total"
	rereadRows   = "sql_columnar_cache_reread_rows_total"
	mergedBlocks = "sql_columnar_cache_merges_total"

	// aMerge is long enough for the background job to look at every block.
	aMerge = 3 * time.Second
)

// upsert writes v to the rows of check.t whose keys are an expression of n.
func (s story) upsert(key string, v, first, last int) {
	s.t.Helper()
	s.must(consistency.All, fmt.Sprintf(
		chooseSQL+"INSERT INTO check.t (p, c, v) SELECT %s, %d FROM generate_series(%d, %d) n", key, v, first, last))
}

// wantRereads checks a scan of check.t after some changes. Together with the background job, it may read three times
// as many rows as were changed.
func (s story) wantRereads(what string, changed, sum int, change func()) {
	s.t.Helper()
	rows := func() int { return s.metric(1, builtRows) + s.metric(1, rereadRows) }
	before := rows()
	change()
	const stepsOfRow = 12 // Pebble tries ten steps over a row's old versions before it seeks.
	const allEntries, allSteps = "storage_entries_total", "storage_iterator_steps_total"
	entries, steps := s.metric(1, allEntries), s.metric(1, allSteps)
	s.play(fmt.Sprint("SQL: SELECT sum(v) FROM check.t x => ", sum))
	read, entries, steps := rows()-before, s.metric(1, allEntries)-entries, s.metric(1, allSteps)-steps
	s.t.Logf("%s: %d rows, %d entries and %d steps for %d changed rows", what, read, entries, steps, changed)
	if max(read, entries) > 3*changed || steps > stepsOfRow*changed {
		s.t.Errorf("%s: too much was read", what)
	}
}

func (s topologyStory) restartCleanly() {
	s.ok(s.machines[0].off())
	s.allOn()
}

func TestColumnarScanPaysForChangedRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, partitions := range map[string]int{"short": 1 << 30, "long": 5} {
		t.Run(name, func(t *testing.T) {
			tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
				const rows = 10000
				key := fmt.Sprintf("n %% %d, n", partitions)
				s.upsert(key, 0, 1, rows)
				s.wantRereads("the first scan", rows, 0, func() {})
				s.wantRereads("no write", 0, 0, func() {})
				s.wantRereads("hot rows", 20, 20, func() {
					for range 10 {
						s.upsert(strings.ReplaceAll(key, "n", "(1 + n % 20 * 401)"), 1, 1, 200)
						time.Sleep(aMerge)
					}
				})
				s.wantRereads("appends", 5, 25, func() { s.upsert(key, 1, rows+1, rows+5) })
				s.wantRereads("TTLs", 60, 85, func() {
					for n := 1; n <= 60; n++ {
						s.play(fmt.Sprintf("UPDATE check.t USING TTL 100 SET v = 1 WHERE p = %d AND c = %d", 163*n%partitions, 163*n))
					}
				})
				s.wantRereads("expiry", 60, 25, func() { time.Sleep(101 * time.Second) })
				s.wantRereads("a range deletion", 2, 24, func() { s.play("DELETE FROM check.t WHERE p = 1 AND c < 10") })
				s.wantRereads("a merge", 3200, 3224, func() {
					s.upsert(key, 1, rows+6, rows+3205)
					time.Sleep(aMerge)
				})
				if s.metric(1, mergedBlocks) == 0 {
					s.t.Error("no block was merged")
				}
				s.wantRereads("after a merge", 10, 3234, func() { s.upsert(key, 1, 11, 20) })
				s.restartCleanly()
				s.wantRereads("after a restart", 20, 3244, func() { s.upsert(key, 1, 21, 30) })
			})
		})
	}
}

func TestColumnarBlocksSplitAndKeepTheirBounds(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
		s.upsert("0, n", 1, 1, 16000)
		s.wantRereads("the first scan", 16000, 16000, func() {})
		for _, last := range []int{21000, 26000} {
			s.wantRereads("appends", 5000, last, func() {
				s.upsert("0, n", 1, last-4999, last)
				time.Sleep(aMerge)
			})
		}
		// The block has become two of 13,000 rows. The first is built again, and has room for rows of the second.
		s.play("DELETE FROM check.t WHERE p = 0 AND c <= 9000")
		s.wantOrigins(consistency.One, "check.t", "17000 rows")
		s.upsert("0, n", 1, 6501, 9000)
		s.wantOrigins(consistency.One, "check.t", "13000 rows; read from the table: 6500 in outdated blocks")
		s.restartCleanly()
		s.wantRereads("after a restart", 0, 19500, func() {})
	})
}

func TestColumnarJobFollowsOnlyScannedTables(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
		written := 0
		wantFollowed := func(when string, want int) {
			before := s.metric(1, rereadRows) + s.metric(1, builtRows)
			s.upsert("0, n", 1, written+1, written+10)
			written += 10
			time.Sleep(aMerge)
			if got := s.metric(1, rereadRows) + s.metric(1, builtRows) - before; got != want {
				s.t.Errorf("%s, the job read %d rows, want %d", when, got, want)
			}
		}
		s.upsert("0, n", 0, 1, 5000)
		wantFollowed("before any scan", 0)
		for range 2 {
			s.play(fmt.Sprint("SQL: SELECT sum(v) FROM check.t x => ", written))
			wantFollowed("after a scan", 10)
			s.wantOrigins(consistency.One, "check.t", "5000 rows")
			time.Sleep(10 * time.Minute)
			wantFollowed("10 minutes after a scan", 10)
			time.Sleep(6 * time.Minute)
			wantFollowed("16 minutes after a scan", 0)
		}
	})
}

// wantOrigins checks what EXPLAIN ANALYZE says about the rows of a scan.
func (s story) wantOrigins(level consistency.Level, table, pattern string) {
	s.t.Helper()
	plan := s.must(level, chooseSQL+"EXPLAIN ANALYZE SELECT sum(v) FROM "+table+" x")
	if !slices.ContainsFunc(plan, regexp.MustCompile("^Columnar cache: "+pattern+"$").MatchString) {
		s.t.Errorf("want %q in:\n%s", pattern, strings.Join(plan, "\n"))
	}
}

func TestColumnarCacheExplainsItsMisses(t *testing.T) {
	const others = " rows; read from the table: "
	tell(t, 3, 1, func(s story) {
		s.upsert("n % 4, n", 0, 1, 400)
		for range 2 { // The second scan knows that the table is small, and has fewer blocks.
			s.wantOrigins(consistency.All, "check.t", "0"+others+"400 not cached yet")
		}
		s.wantOrigins(consistency.All, "check.t", "400 rows")
		s.upsert("n % 4, n", 1, 1, 4)
		s.wantOrigins(consistency.All, "check.t", "396"+others+"4 changed or expired")
		s.upsert("n % 4, n", 2, 1, 400)
		s.wantOrigins(consistency.All, "check.t", "0"+others+"400 in outdated blocks")

		s.net.Deafen(ip(3), rpc.VerbWrite)
		s.play("UPDATE check.t SET v = 3 WHERE p = 1 AND c = 1")
		time.Sleep(aMerge)
		s.net.HealAll()
		s.wantOrigins(consistency.All, "check.t", "300"+others+"100 where replicas differed")

		s.play("ALTER TABLE check.t WITH column_blocks = false")
		s.wantOrigins(consistency.All, "check.t", "0"+others+"400 in scans that cannot use the cache")

		s.play(`CREATE SCHEMA app
			SQL: CREATE TABLE app.t (k int PRIMARY KEY, v int)
			SQL: INSERT INTO app.t SELECT n, 1 FROM generate_series(1, 400) n
			SQL: SELECT sum(v) FROM app.t => 400
			SQL: SELECT sum(v) FROM app.t => 400`)
		time.Sleep(aMerge)
		reader := s.begin(0, settings.RepeatableRead)
		defer reader.close()
		reader.want("SELECT sum(v) FROM app.t", "400")
		s.play("SQL: UPDATE app.t SET v = 2 WHERE k = 1")
		time.Sleep(aMerge)
		plan, err := reader.run("EXPLAIN ANALYZE SELECT sum(v) FROM app.t")
		if !strings.Contains(plan, "399"+others+"1 written after the snapshot") {
			s.t.Errorf("%s, %v", plan, err)
		}
	})
}
