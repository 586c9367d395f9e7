package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// uniqueValues is how many values the clients of TestUniqueRaceUnderKills race for.
func uniqueValues() int { return testscale.Count(10, 10, 1000) }

func TestUniqueConstraints(t *testing.T) {
	const taken = " !! duplicate key value violates unique constraint"
	tell(t, 3, 1, func(s story) {
		s.play(`
			CREATE TABLE check.u (p int, c int, e text UNIQUE, a decimal, b int, x uuid UNIQUE, PRIMARY KEY (p, c), CONSTRAINT ab UNIQUE (a, b))
			INSERT INTO check.u (p, c, e, a, b) VALUES (1, 1, 'ann', 1.0, 1)
			INSERT INTO check.u (p, c, e, a, x) VALUES (2, 1, 'bob', 1.00, uuid())
			INSERT INTO check.u (p, c, e, a) VALUES (3, 1, null, 1.0)
			INSERT INTO check.u (p, c, e, a, b) VALUES (1, 1, 'ann', 1.0, 1)
			SELECT p FROM check.u WHERE e = 'bob' => 2

			-- Every way to write obeys them.
			INSERT INTO check.u (p, c, e) VALUES (1, 2, 'ann')` + taken + ` "u_e_key": Key (e)=(ann) already exists
			UPDATE check.u SET b = 1 WHERE p = 2 AND c = 1` + taken + ` "ab"
			UPDATE check.u SET e = 'new' WHERE p IN (4, 5) AND c = 1` + taken + `
			INSERT INTO check.u (p, c, e) VALUES (4, 1, 'ann') IF NOT EXISTS` + taken + `
			INSERT INTO check.u JSON '{"p": 4, "c": 1, "e": "ann"}'` + taken + `
			INSERT INTO check.u (p, c, e) VALUES (4, 1, 'ann') USING TIMESTAMP 5` + taken + `
			BEGIN BATCH DELETE FROM check.u WHERE p = 3; UPDATE check.u SET e = 'ann' WHERE p = 4 AND c = 1; APPLY BATCH` + taken + `
			BEGIN UNLOGGED BATCH UPDATE check.u SET e = 'ann' WHERE p = 4 AND c = 1; APPLY BATCH` + taken + `
			BEGIN{ UPDATE check.u SET e = 'ann' WHERE p = 4 AND c = 1; }COMMIT` + taken + `
			SQL: INSERT INTO check.u (p, c, e) SELECT p + 10, c, e FROM check.u WHERE p = 1` + taken + `
			SQL: UPDATE check.u SET e = 'ann' WHERE e = 'bob'` + taken + `
			SELECT p, e FROM check.u => 1|ann, 2|bob, 3|null

			-- Only the end counts, and a value is free once its row has lost it.
			BEGIN{ UPDATE check.u SET e = 'bob' WHERE p = 1 AND c = 1; UPDATE check.u SET e = 'ann' WHERE p = 2 AND c = 1; }COMMIT
			UPDATE check.u SET e = 'ann' WHERE p = 1 AND c = 1` + taken + `
			DELETE FROM check.u WHERE p = 2 AND c >= 0
			UPDATE check.u USING TTL 5 SET e = 'ann' WHERE p = 3 AND c = 1
			UPDATE check.u SET e = 'ann' WHERE p = 4 AND c = 1` + taken)
		time.Sleep(6 * time.Second)
		s.play(`
			UPDATE check.u SET e = 'ann' WHERE p = 4 AND c = 1
			CREATE UNIQUE INDEX by_c ON check.u (c) !! could not create unique index "by_c": Key (c)=(1) is duplicated
			CREATE UNIQUE INDEX one_row ON check.u (p)
			UPDATE check.u SET b = 2 WHERE p = 1 AND c = 2` + taken + ` "one_row"
			SELECT unique_indexes, building FROM system_views.transactional_tables => {'ab', 'one_row', 'u_e_key', 'u_x_key'}|{}
			SELECT c FROM check.u WHERE p = 1 => 1
			ALTER TABLE check.u DROP b !! dependent secondary indexes (ab)
			SQL: ALTER TABLE check.u RENAME COLUMN e TO mail
			UPDATE check.u SET mail = 'ann' WHERE p = 5 AND c = 1` + taken + `
			SQL: ALTER TABLE check.u DROP CONSTRAINT u_e_key
			UPDATE check.u SET mail = 'ann' WHERE p = 5 AND c = 1
			SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'check' => t, u
			CREATE UNIQUE INDEX ON check.t (v) !! requires a transactional table`)
	})
}

func TestUniqueInPostgreSQLsDDL(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play(`
			CREATE SCHEMA pg
			CREATE TABLE pg.t (id integer NOT NULL, name varchar(9) NOT NULL UNIQUE, a integer, b integer)
			INSERT INTO pg.t (id, name, a, b) VALUES (1, 'ann', 1, 1)
			ALTER TABLE ONLY pg.t ADD CONSTRAINT t_ab_uniq UNIQUE (a, b)
			ALTER TABLE ONLY pg.t ADD CONSTRAINT t_pkey PRIMARY KEY (id)
			ALTER TABLE pg.t ADD COLUMN code text UNIQUE
			CREATE UNIQUE INDEX IF NOT EXISTS by_b ON pg.t USING btree (b)
			CREATE UNIQUE INDEX IF NOT EXISTS by_b ON pg.t USING btree (b)
			INSERT INTO pg.t (id, name) VALUES (2, 'ann') !! "t_name_key"
			ALTER TABLE pg.t ADD CONSTRAINT by_b UNIQUE (a) !! already exists
			ALTER TABLE pg.t ADD CHECK (a > 0) DEFERRABLE !! foreign keys can be deferred
			ALTER TABLE pg.t DROP CONSTRAINT nothing !! does not exist
			ALTER TABLE pg.t DROP COLUMN b
			SELECT index_name FROM system_schema.indexes WHERE keyspace_name = 'pg' => t_code_key, t_name_key`)
	})
}

// via runs a statement through one of the three nodes, from 0.
func (s story) via(node int, cql string) history.Result {
	return s.clients()[node].Run(s.t.Context(), &history.Statement{CQL: cql, Level: consistency.Quorum})
}

func isDuplicate(r history.Result) bool {
	return r.Err != nil && strings.Contains(r.Err.Error(), "duplicate key")
}

// Each client tries to insert a row of its own for each value, and repeats that until it has a definite answer.
func TestUniqueRaceUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const clients = 64
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE TABLE check.u (client int, n int, v int UNIQUE, PRIMARY KEY ((client, n)))")
		var racing sync.WaitGroup
		var left, wins atomic.Int64
		left.Store(clients)
		for client := range clients {
			racing.Go(func() {
				defer left.Add(-1)
				random := rand.New(rand.NewPCG(uint64(client), 1))
				for i := range uniqueValues() {
					v := (i + client/8*5) % uniqueValues() // eight clients want each value at the same time
					insert := fmt.Sprintf("INSERT INTO check.u (client, n, v) VALUES (%d, %d, %[2]d)", client, v)
					r := s.via(random.IntN(3), insert)
					for ; r.Err != nil && !isDuplicate(r); r = s.via(random.IntN(3), insert) {
						time.Sleep(20 * time.Millisecond)
					}
					if r.Err == nil {
						wins.Add(1)
					}
					time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
				}
			})
		}
		kills := 0
		for ; left.Load() > 0; kills++ {
			time.Sleep(137 * time.Millisecond)
			s.machines[kills%3].crash(disk.Cut{})
			time.Sleep(time.Second)
			s.allOn()
		}
		racing.Wait()
		rows := s.must(consistency.All, "SELECT v FROM check.u")
		slices.Sort(rows)
		if n := len(rows); n != uniqueValues() || len(slices.Compact(rows)) != n || wins.Load() != int64(n) || kills < 3 {
			t.Errorf("%d rows and %d winners for %d values, under %d kills", n, wins.Load(), uniqueValues(), kills)
		}
		t.Logf("%d winners under %d kills", wins.Load(), kills)
	})
}

func TestUniqueBuildSurvivesItsNode(t *testing.T) {
	const rows = 600
	tell(t, 3, 1<<20, func(s story) {
		var values []string
		for v := range rows {
			values = append(values, fmt.Sprintf("(%d, %d, %d)", v/3, v%3, v))
		}
		s.play("SQL: INSERT INTO check.t (p, c, v) VALUES " + strings.Join(values, ", ") +
			"\nALTER TABLE check.t WITH transactional_mode = 'mixed_reads'")
		connection, disconnect := context.WithCancel(s.t.Context())
		defer disconnect()
		go s.clients()[0].Run(connection, &history.Statement{CQL: "CREATE UNIQUE INDEX by_v ON check.t (v)", Level: consistency.One})
		for begun := time.Now(); s.stageOf(1, "by_v") != "scanning"; time.Sleep(time.Millisecond) {
			if time.Since(begun) > time.Second {
				s.t.Fatalf("the index is %s", s.stageOf(1, "by_v"))
			}
		}
		s.machines[0].crash(disk.Cut{})
		disconnect()
		for v := rows; s.stageOf(1, "by_v") == "scanning" && v < 2*rows; v++ { // writes go on
			s.via(1, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, %[1]d)", v))
			time.Sleep(100 * time.Millisecond)
		}
		if stage := s.stageOf(1, "by_v"); stage != "ready" {
			s.t.Fatalf("after the death of its builder, the index is %s", stage)
		}
		for v := 0; v < rows; v += 7 {
			if r := s.via(1, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (-1, 0, %d)", v)); !isDuplicate(r) {
				s.t.Fatalf("a second row with %d: %v", v, r.Err)
			}
		}
		if r := s.via(1, "CREATE UNIQUE INDEX ON check.t (w)"); r.Err != nil {
			t.Errorf("a new build while a node is down: %v", r.Err)
		}
	})
}

// stageOf says how far a unique index of the keyspace check is on one of the three nodes, from 0.
func (s story) stageOf(node int, index string) string {
	_, x := s.machines[node].alive().running().MetadataState().Catalog.Keyspaces["check"].Index(index)
	if x == nil {
		return "absent"
	}
	return []string{"ready", "draining", "scanning"}[x.Unique.Stage]
}

func TestDeadClaimsAreSwept(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play("CREATE TABLE check.u (id int PRIMARY KEY, v int UNIQUE)")
		for id := range 20 {
			s.play(fmt.Sprintf("INSERT INTO check.u (id, v) VALUES (%d, %[1]d)", id))
		}
		s.play("DELETE FROM check.u WHERE id IN (0, 1, 2)\nUPDATE check.u SET v = 100 WHERE id = 3")
		time.Sleep(150 * time.Second) // two sweeps
		if live := s.liveClaims(); live != 17 {
			t.Errorf("%d claims are left, want 17", live)
		}
		for v := range 20 {
			if r := s.via(0, fmt.Sprintf("INSERT INTO check.u (id, v) VALUES (%d, %d)", 100+v, v)); isDuplicate(r) != (v > 3) {
				t.Errorf("a new row with %d: %v", v, r.Err)
			}
		}
	})
}

// liveClaims counts the claims of check.u's index.
func (s story) liveClaims() int { return s.liveClaimsOf(1, consistency.All, "check", "u") }

// liveClaimsOf counts the claims of a table's first unique index, through a machine.
func (s story) liveClaimsOf(machine int, level consistency.Level, keyspace, name string) (live int) {
	n := s.machines[machine-1].alive().running()
	table := n.MetadataState().Catalog.Keyspaces[keyspace].Tables.Get(name)
	request := &coordinator.ReadRequest{Level: level, Table: table.Indexes.Unique()[0].ClaimsTable(table)}
	request.Spec = storeapi.ReadSpec{Storage: request.Table.Storage, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}}
	for {
		pages := make(chan []byte, 1)
		n.Engine().Executor().Cluster().Read(s.t.Context(), request, func(page []byte, _ error) { pages <- slices.Clone(page) })
		claims, stop, err := row.PageMutations(request.Table.Storage, <-pages)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, m := range claims {
			if len(m.Rows) > 0 && row.View(m.Rows[0].Fragment).LiveAt(row.Ever) {
				live++
			}
		}
		if request.Spec.After = stop; stop == nil {
			return live
		}
	}
}
