package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

const createGlobal = "CREATE INDEX by_v ON check.t (v) USING 'global'"

// repairIndex repairs the index by_v, or with "?verify=true" checks it.
func (s story) repairIndex(query string) (p api.RepairProgress) {
	s.t.Helper()
	client := http.Client{Transport: &http.Transport{DialContext: s.ports.dial, DisableKeepAlives: true}}
	answer, err := client.Post("http://"+ip(1)+":8181/v1/repair/check/by_v"+query, "", nil)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	lines, err := io.ReadAll(answer.Body)
	if err == nil {
		lines = bytes.TrimSpace(lines)
		err = json.Unmarshal(lines[bytes.LastIndexByte(lines, '\n')+1:], &p)
	}
	if err != nil || p.Entries == nil {
		s.t.Fatalf("%s: %v", lines, err)
	}
	return p
}

func (s story) wantEntries(checked, missing, stale uint64) {
	s.t.Helper()
	p := s.repairIndex("?verify=true")
	if e := p.Entries; e.Checked != checked || e.Missing != missing || e.Stale != stale || p.Problems != nil {
		s.t.Errorf("the index has %+v, want %d checked, %d missing and %d stale; problems: %q", *e, checked, missing, stale, p.Problems)
	}
}

// awaitBuilt waits until node 1 uses the index by_v.
func (s story) awaitBuilt() {
	s.t.Helper()
	s.await(time.Minute, "the build", func() string {
		if len(s.must(consistency.One, `SELECT * FROM system."IndexInfo" WHERE table_name = 'check' AND index_name = 'by_v'`)) == 0 {
			return "by_v is not built"
		}
		return ""
	})
}

func TestGlobalIndexFollowsEveryWrite(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play(`
			INSERT INTO check.t (p, c, v) VALUES (0, 0, 1)
			SELECT p FROM check.t WHERE v = 1 !! ALLOW FILTERING
			` + createGlobal + `
			INSERT INTO check.t (p, c, v, w) VALUES (1, 0, 1, 7)
			UPDATE check.t SET v = 1 WHERE p IN (2, 3) AND c = 0
			INSERT INTO check.t JSON '{"p": 4, "c": 0, "v": 1}'
			BEGIN BATCH UPDATE check.t SET v = 1 WHERE p = 5 AND c = 0; UPDATE check.t SET v = 2 WHERE p = 6 AND c = 0; APPLY BATCH
			BEGIN UNLOGGED BATCH UPDATE check.t SET v = 1 WHERE p = 7 AND c = 0; UPDATE check.t SET v = 2 WHERE p = 8 AND c = 0; APPLY BATCH
			INSERT INTO check.t (p, c, v) VALUES (9, 0, 1) IF NOT EXISTS
			INSERT INTO check.t (p, c, v) VALUES (10, 0, 1) USING TIMESTAMP 5
			INSERT INTO check.t (p, c, v) VALUES (11, 0, 1) USING TTL 5
			SQL: INSERT INTO check.t (p, c, v) SELECT 12, 0, v FROM check.t WHERE p = 1
			SQL: UPDATE check.t SET v = 3 WHERE v = 2
			SELECT p FROM check.t WHERE v = 1 => 0, 1, 10, 11, 12, 2, 3, 4, 5, 7, 9
			SELECT p FROM check.t WHERE v = 2 =>
			SELECT p FROM check.t WHERE v IN (2, 3, 3) => 6, 8
			SELECT p FROM check.t WHERE v IN () =>
			SELECT p FROM check.t WHERE v = 1 AND w = 7 !! ALLOW FILTERING
			SELECT p FROM check.t WHERE v = 1 AND w = 7 ALLOW FILTERING => 1
			SELECT p FROM check.t WHERE v > 1 !! ALLOW FILTERING
			SELECT p FROM check.t WHERE v = 1 AND p = 2 => 2
			SELECT count(*) FROM check.t WHERE v = 1 => 11
			SQL: SELECT p FROM check.t WHERE v IN (3, 4) AND p > 6 => 8

			-- A write that loses by its timestamp has an entry, and no effect.
			UPDATE check.t USING TIMESTAMP 4 SET v = 4 WHERE p = 10 AND c = 0
			DELETE v FROM check.t WHERE p = 0 AND c = 0
			DELETE FROM check.t WHERE p = 1 AND c >= 0
			DELETE FROM check.t WHERE p IN (2, 3, 4, 5)
			ALTER TABLE check.t WITH transactional_mode = 'mixed_reads'
			BEGIN{ UPDATE check.t SET v = 4 WHERE p = 7 AND c = 0; UPDATE check.t SET v = 4 WHERE p = 13 AND c = 0; }COMMIT
			UPDATE check.t SET v = 4 WHERE p = 14 AND c = 0`)
		time.Sleep(6 * time.Second)
		s.play("SELECT p FROM check.t WHERE v = 1 => 10, 12, 9\nSELECT p FROM check.t WHERE v = 4 => 13, 14, 7")
		s.want(beginSQL+"UPDATE check.t SET v = 4 WHERE p = 9 AND c = 0; UPDATE check.t SET v = 5 WHERE p = 7 AND c = 0; "+
			"SELECT p FROM check.t WHERE v = 4 ORDER BY p", "9", "13", "14")
		plan := strings.Join(s.must(consistency.One, chooseSQL+"EXPLAIN SELECT p FROM check.t WHERE v IN (1, 2)"), "\n")
		if !strings.Contains(plan, "by global index by_v") {
			t.Errorf("EXPLAIN gives %s", plan)
		}
		s.play(`
			TRUNCATE check.t
			INSERT INTO check.t (p, c, v) VALUES (1, 1, 4)
			SELECT p FROM check.t WHERE v = 4 => 1`)
		s.wantEntries(1, 0, 0)
		s.play("DROP INDEX check.by_v\nUPDATE check.t SET v = 5 WHERE p = 1 AND c = 1\nSELECT p FROM check.t WHERE v = 5 !! ALLOW FILTERING")
	})
}

func TestGlobalIndexSchema(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play(`
			CREATE TABLE check.u (a int, b text, c int, d decimal, e text, s int static, l list<int>, j json, PRIMARY KEY ((a, b), c)) \
				WITH CLUSTERING ORDER BY (c DESC)
			CREATE CUSTOM INDEX ON check.u (c) USING 'GLOBAL'
			CREATE INDEX ON check.u (b) USING 'global'
			CREATE INDEX ON check.u (d) USING 'global'
			CREATE INDEX ON check.u (e) USING 'global'
			CREATE INDEX again ON check.u (e) USING 'global' !! duplicate of existing index
			CREATE INDEX ON check.u (s) USING 'global' !! not supported on static columns
			CREATE INDEX ON check.u (l) USING 'global' !! not supported on column l of type list<int>
			CREATE INDEX ON check.u (j) USING 'global' !! not supported on json
			CREATE CUSTOM INDEX ON check.u (a, c) USING 'global' !! multiple columns
			CREATE INDEX ON check.u (a) USING 'global' WITH OPTIONS = {'x': 'y'} !! has no options
			CREATE UNIQUE INDEX ON check.u (a) USING 'global' !! has no class
			CREATE INDEX ON check.t (p) USING 'global' !! only partition key column
			CREATE TABLE check.n (k int PRIMARY KEY, n counter)
			CREATE INDEX ON check.n (n) USING 'global' !! not supported on counter tables
			ALTER TABLE check.u DROP e !! dependent secondary indexes
			SELECT * FROM check."u_e_idx$entries" !! does not exist
			SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'check' => n, t, u
			SELECT kind, options FROM system_schema.indexes WHERE keyspace_name = 'check' AND table_name = 'u' AND index_name = 'u_e_idx' => CUSTOM|{'class_name': 'global', 'target': 'e'}
			DESCRIBE INDEX check.u_c_idx => check|index|u_c_idx|CREATE INDEX u_c_idx ON check.u (c) USING 'global';

			INSERT INTO check.u (a, b, c, d, e, s) VALUES (1, 'x', 1, 1.0, '', 9)
			UPDATE check.u SET d = 1.00, e = '` + strings.Repeat("long", 50_000) + `' WHERE a = 2 AND b = 'x' AND c = 2
			INSERT INTO check.u (a, b, s) VALUES (3, 'x', 8)
			SELECT a, c, s FROM check.u WHERE c = 1 => 1|1|9
			SELECT a FROM check.u WHERE c IN (1, 2) => 1, 2
			SELECT a FROM check.u WHERE b = 'x' => 1, 2, 3
			SELECT a FROM check.u WHERE d = 1 => 1, 2
			SELECT a FROM check.u WHERE d = 1 AND c > 1 ALLOW FILTERING => 2
			SELECT a FROM check.u WHERE e = '' => 1
			SQL: SELECT a FROM check.u WHERE e = '' => 1
			SELECT a FROM check.u WHERE e = '` + strings.Repeat("long", 50_000) + `' => 2

			SQL: CREATE SCHEMA pg
			SQL: CREATE TABLE pg.t (id int PRIMARY KEY, a text, b int)
			SQL: INSERT INTO pg.t VALUES (1, 'x', 1), (2, 'y', 1)
			SQL: CREATE INDEX by_a ON pg.t USING global (a)
			SQL: CREATE INDEX ON pg.t USING global (a, b) !! has one column
			SQL: CREATE UNIQUE INDEX ON pg.t USING global (b) !! cannot be global
			SQL: ALTER TABLE pg.t RENAME a TO name
			SQL: INSERT INTO pg.t VALUES (3, 'x', 1)
			SQL: SELECT id FROM pg.t WHERE name = 'x' => 1, 3
			SQL: SELECT indexdef FROM pg_indexes WHERE indexname = 'by_a' => CREATE INDEX by_a ON pg.t USING global (name)
			SQL: DROP TABLE pg.t`)
	})
}

// Pages of any size give the rows of a scan, in its order, among stale entries and large rows.
func TestGlobalIndexPages(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		s.play(createGlobal + `
			ALTER TABLE check.t ADD big text
			SQL: INSERT INTO check.t (p, c, v, w) SELECT i % 40, i, i % 3, i % 3 FROM generate_series(0, 299) i
			SQL: INSERT INTO check.t (p, c, v, w) SELECT p, c, 1 - v, 1 - v FROM check.t WHERE c % 4 > 0 AND v < 2
			SQL: INSERT INTO check.t (p, c, big) SELECT p, c, repeat('x', 150000) FROM check.t WHERE p IN (1, 2)`)
		for _, where := range []string{"v = 1", "v IN (0, 1)", "v IN (0, 1, 7) AND c > 200", "v = 0 AND token(p) > 0 AND token(p) <= token(7)",
			"v IN (0, 1) LIMIT 33", "v IN (0, 1) PER PARTITION LIMIT 2", "v = 1 GROUP BY p"} {
			cql := "SELECT p, c FROM check.t WHERE " + where + " ALLOW FILTERING"
			want := s.must(consistency.Quorum, strings.Replace(cql, "v ", "w ", 1))
			for _, size := range []int{0, 13} {
				var got []string
				for st := (history.Statement{CQL: cql, Level: consistency.Quorum, PageSize: size}); ; {
					r := s.clients()[len(got)%3].Run(s.t.Context(), &st)
					if r.Err != nil {
						s.t.Fatal(r.Err)
					}
					if got, st.PageState = append(got, r.Rows...), r.PageState; st.PageState == nil {
						break
					}
				}
				if !slices.Equal(got, want) || len(want) == 0 {
					t.Errorf("%s in pages of %d: got %q, want %q", where, size, got, want)
				}
			}
		}
	})
}

// The build finds a row that only a hint has, goes on after its node died, and misses no write of the meantime.
func TestGlobalIndexBuild(t *testing.T) {
	const rows = 3000
	tell(t, 1, 1<<20, func(s story) {
		s.play(fmt.Sprintf("SQL: INSERT INTO check.t (p, c, v) SELECT i %% 20, i, i FROM generate_series(1, %d) i", rows))
		s.kill(3)
		for p := range 20 {
			s.must(consistency.Any, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, -1, -1)", p))
		}
		s.must(consistency.One, createGlobal)
		s.want("SELECT built FROM system_views.index_builds", "False")
		s.allOn()
		written := uint64(0)
		write := func() { // partition 5 has the lowest token, so these rows are behind the scan
			if r := s.via(1, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (5, -%d, -2)", 2+written)); r.Err == nil {
				written++
			}
		}
		for crashed := false; s.isBuilding(1) && written < 10_000; {
			write()
			if !crashed && s.entriesWritten() > rows/3 {
				crashed = true
				for _, m := range s.machines {
					m.crash(disk.Cut{Keep: 100})
				}
				s.allOn()
			}
		}
		s.awaitBuilt()
		s.want("SELECT count(*) FROM check.t WHERE v = -1", "20")
		s.want("SELECT count(*) FROM check.t WHERE v = -2", fmt.Sprint(written))
		s.wantEntries(rows+20+written, 0, 0)

		// Without a crash, no second scan makes up for a write that has no entry.
		s.must(consistency.One, "DROP INDEX check.by_v")
		created := make(chan history.Result, 1)
		go func() { created <- s.via(0, createGlobal) }()
		for len(created) == 0 {
			write()
			time.Sleep(100 * time.Microsecond)
		}
		s.want("SELECT count(*) FROM check.t WHERE v = -2", fmt.Sprint(written))
	})
}

func TestGlobalIndexWithFewerNodesThanReplicas(t *testing.T) {
	for nodes, replication := range map[string]string{"east": "'east': 3", "east east west west": "'east': 3, 'west': 2"} {
		tellTopology(t, nodes, 0, replication, func(s topologyStory) {
			for _, cql := range []string{"INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)", createGlobal} {
				s.must(consistency.One, cql)
			}
			s.awaitBuilt()
			s.wantEntries(1, 0, 0)
		})
	}
}

func (s story) isBuilding(machine int) bool {
	_, x := s.machines[machine].alive().running().MetadataState().Catalog.Keyspaces["check"].Index("by_v")
	return x.Building
}

func (s story) entriesWritten() (sum int) {
	for i := range s.machines {
		_, metrics := s.get(ip(i+1), "/metrics")
		_, rest, _ := strings.Cut(metrics, "\nnodedb_global_index_entries_written_total ")
		n := 0
		if _, err := fmt.Sscan(rest, &n); err != nil {
			s.t.Fatal(err)
		}
		sum += n
	}
	return sum
}

func TestStaleEntriesAreSwept(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, createGlobal)
		s.fill(consistency.All, 10)
		s.play("DELETE FROM check.t WHERE p IN (0, 1)\nUPDATE check.t SET v = 2 WHERE p = 2 AND c = 0")
		s.wantEntries(16, 0, 5)
		time.Sleep(70 * time.Second)
		s.wantEntries(16, 0, 0)

		// A value comes back, also with a timestamp from before the sweep.
		s.play(`
			UPDATE check.t SET v = 1 WHERE p = 2 AND c = 0
			UPDATE check.t USING TIMESTAMP 5 SET v = 1 WHERE p = 0 AND c = 0`)
		s.want("SELECT count(*) FROM check.t WHERE v = 1", s.must(consistency.All, "SELECT count(v) FROM check.t")...)
		s.want("SELECT count(*) FROM check.t WHERE v = 1", "17")
	})
}

// An entry whose row is only in a hint looks stale.
func TestSweepWaitsForHints(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 1, 1<<20, func(s story) {
		s.must(consistency.All, createGlobal)
		s.kill(3)
		for p := range 12 {
			s.must(consistency.Any, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, %[1]d)", p))
		}
		s.net.Deafen(ip(3), rpc.VerbWrite)
		s.allOn()
		time.Sleep(130 * time.Second)
		s.net.HealAll()
		time.Sleep(time.Minute)
		rows := s.must(consistency.All, "SELECT v FROM check.t")
		s.want("SELECT v FROM check.t WHERE v IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)", rows...)
		if len(rows) != 12 {
			t.Errorf("the table has %q", rows)
		}
	})
}

func TestRepairFindsMissingEntries(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play(createGlobal + "\nINSERT INTO check.t (p, c, v) VALUES (1, 2, 3)\nINSERT INTO check.t (p, c, v) VALUES (4, 5, 6)")
		s.deleteEntries(3)
		s.want("SELECT p FROM check.t WHERE v = 3")
		s.play("UPDATE check.t SET v = 7 WHERE p = 4 AND c = 5")
		time.Sleep(2 * time.Second)
		p := s.repairIndex("?verify=true")
		if got := fmt.Sprint(*p.Entries); got != "{2 1 1 [{by_v  p = 1 c = 2}]}" || !p.Differs() {
			t.Errorf("the verification found %s", got)
		}
		if p = s.repairIndex(""); p.Entries.Missing != 1 || p.Entries.Stale != 1 {
			t.Errorf("the repair found %+v", p.Entries)
		}
		s.wantEntries(2, 0, 0)
		s.want("SELECT p FROM check.t WHERE v = 3", "1")
	})
}

// deleteEntries deletes the entries of a value in by_v, on all replicas.
func (s story) deleteEntries(v int32) {
	n := s.machines[0].alive().running()
	cluster := n.Engine().Executor().Cluster()
	table, x := n.MetadataState().Catalog.Keyspaces["check"].Index("by_v")
	key, header := x.EntryKey(table, types.AppendInt32(nil, v)), row.Header{Deletion: cluster.Timestamp()}
	m := row.Mutation{Storage: x.Storage, Token: vnodes.PartitionToken(key), Key: key, Header: header.Append(nil)}
	done := make(chan error, 1)
	request := &coordinator.WriteRequest{Level: consistency.All, Writes: []coordinator.Write{{Table: x.EntriesTable(table), Mutation: m}}}
	cluster.Write(s.t.Context(), request, func(err error) { done <- err })
	if err := <-done; err != nil {
		s.t.Fatal(err)
	}
}

// lookupCost is what the lookups of some values took at most.
type lookupCost struct{ reads, nodes int }

// costOf looks values of a column up at QUORUM, and counts the reads that are sent.
func (s story) costOf(column string) (most lookupCost) {
	for v := range 10 {
		var to []string
		s.mu.Lock()
		s.mu.follow = func(d simnet.Delivery) {
			if d.Verb == rpc.VerbRead && !d.Response {
				to = append(to, d.To)
			}
		}
		s.mu.Unlock()
		r := s.via(0, fmt.Sprintf("SELECT p FROM check.t WHERE %s = %d", column, v))
		s.mu.Lock()
		s.mu.follow = nil
		s.mu.Unlock()
		if !slices.Equal(r.Rows, []string{fmt.Sprint(v)}) {
			s.t.Fatalf("%s = %d gives %q, %v", column, v, r.Rows, r.Err)
		}
		most.reads = max(most.reads, len(to))
		slices.Sort(to)
		most.nodes = max(most.nodes, len(slices.Compact(to)))
	}
	return most
}

// The coordinator is in a datacenter without replicas, so that each read is a message.
func TestGlobalLookupCostsTheSameOnAnyRing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	global, local := map[int]lookupCost{}, map[int]lookupCost{}
	for _, nodes := range []int{3, 30} {
		tellTopology(t, "west"+strings.Repeat(" east", nodes), 0, "'east': 3", func(s topologyStory) {
			s.play("ALTER TABLE check.t ADD w int\nCREATE INDEX ON check.t (w)\n" + createGlobal)
			s.awaitBuilt()
			for v := range 10 {
				s.must(consistency.All, fmt.Sprintf("INSERT INTO check.t (p, c, v, w) VALUES (%d, 0, %[1]d, %[1]d)", v))
			}
			global[nodes], local[nodes] = s.costOf("v"), s.costOf("w")
			t.Logf("%d nodes: a global index takes %+v, a local one %+v", nodes, global[nodes], local[nodes])
		})
	}
	if global[3].reads != 4 || global[30].reads != 4 || global[30].nodes > 4 {
		t.Errorf("a global index should read a quorum for the entries and one for the row: %+v", global)
	}
	if local[30].reads < 10*local[3].reads || local[30].nodes < 15 {
		t.Errorf("a local index should ask all over the ring: %+v", local)
	}
}
