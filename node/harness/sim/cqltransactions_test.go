package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const transactionalTables = `
	CREATE TYPE check.place (city text)
	CREATE TABLE check.a (id int PRIMARY KEY, n int, big bigint, s text, l list<int>, m map<text, int>, u frozen<place>, \
		at timestamp) WITH transactional_mode = 'mixed_reads'
	CREATE TABLE check.w (p int, c int, v int, z int STATIC, PRIMARY KEY (p, c)) WITH transactional_mode = 'full'
	INSERT INTO check.a (id, n, big, s, l, m, u, at) VALUES (1, 100, 7, 'x', [4, 5], {'k': 6}, {city: 'Oslo'}, 0)
	INSERT INTO check.a (id, n) VALUES (2, 0)
	INSERT INTO check.w (p, c, v, z) VALUES (1, 1, 11, 5)
	INSERT INTO check.w (p, c, v) VALUES (1, 2, 12)
	INSERT INTO check.w (p, c, v) VALUES (2, 1, 21)
`

func TestTransactionStatement(t *testing.T) {
	const a = "LET a = (SELECT * FROM check.a WHERE id = 1); LET none = (SELECT * FROM check.a WHERE id = 9);"
	tell(t, 3, 1, func(s story) {
		s.play(transactionalTables + `
			BEGIN{` + a + ` SELECT a.n, a.l[1], a.l[2], a.m['k'], a.u.city, a.n + a.big AS sum, none.n; }COMMIT => 100|5|null|6|Oslo|107|null
			BEGIN{ SELECT c, v, z FROM check.w WHERE p IN (1, 2, 3); }COMMIT => 1|11|5, 1|21|null, 2|12|5
			BEGIN{ SELECT v FROM check.w WHERE p = 1 AND c > 1; }COMMIT => 12
			BEGIN{ SELECT v FROM check.w WHERE p IN (); }COMMIT =>
			BEGIN{ LET f = (SELECT v AS first FROM check.w WHERE p = 1 LIMIT 1); SELECT f.first; }COMMIT => 11

			-- It returns old values, and its writes take effect in order.
			BEGIN{` + a + ` SELECT n FROM check.a WHERE id = 1; IF a.n >= 30 THEN UPDATE check.a SET n -= 30 WHERE id = 1; \
				UPDATE check.a SET n = n + 30, s = a.s + '!', l = a.l WHERE id = 2; END IF }COMMIT => 100
			SELECT id, n, s, l FROM check.a => 1|70|x|[4, 5], 2|30|x!|[4, 5]
			BEGIN{ UPDATE check.a SET n = n - 10 + 3, at += 1s WHERE id = 1; UPDATE check.a SET n += 10 WHERE id = 1; }COMMIT =>
			SELECT n, toUnixTimestamp(at) FROM check.a WHERE id = 1 => 73|1000
			BEGIN{ DELETE FROM check.a WHERE id = 2; INSERT INTO check.a (id, l) VALUES (2, [2]) USING TTL 100; \
				UPDATE check.a SET l += [3], n += 1 WHERE id = 2; UPDATE check.a SET l = [1] + l WHERE id = 2; \
				UPDATE check.a SET l = [0] + l WHERE id = 2; UPDATE check.a SET l[3] = 9 WHERE id = 2; }COMMIT
			SELECT n, s, l FROM check.a WHERE id = 2 => null|null|[0, 1, 2, 9]
			BEGIN{ UPDATE check.w SET z += 1 WHERE p = 1; DELETE FROM check.w WHERE p = 1 AND c < 2; }COMMIT
			SELECT c, z FROM check.w WHERE p = 1 => 2|6

			-- An error writes nothing.
			BEGIN{` + a + ` UPDATE check.a SET s = 'lost' WHERE id = 1; UPDATE check.a SET n += none.n WHERE id = 2; }COMMIT !! Invalid null
			SELECT s FROM check.a WHERE id = 1 => x`)
		for condition, holds := range map[string]bool{
			"a IS NOT NULL AND none IS NULL": true, "none.n IS NOT NULL": false, "none.n != 1": false, "none.n = none.n": false,
			"a.n > a.big": true, "3 < a.big AND a.big * 2 <= 14": true, "(a.big + 1) * 2 = 16": true, "a.n > 72.5 + a.big * 0": true,
			"a.n = 0 OR a.s = 'x' AND a.big = 7": true, "(a.n = 73 OR a.s = 'y') AND a.big = 8": false,
			"a.s IN ('w', 'x')": true, "a.n IN ()": false, "a.l = [4, 5]": true, "a.m['no'] IS NULL": true,
		} {
			s.play(fmt.Sprintf("DELETE FROM check.w WHERE p = 7\n"+
				"BEGIN{ %s IF %s THEN INSERT INTO check.w (p, c) VALUES (7, 1); END IF }COMMIT", a, condition))
			if got := len(s.must(consistency.One, "SELECT c FROM check.w WHERE p = 7")) == 1; got != holds {
				t.Errorf("IF %s: %t, want %t", condition, got, holds)
			}
		}
	})
}

func TestTransactionBadInput(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const a = "LET a = (SELECT * FROM check.a WHERE id = 1);"
	var many []string
	for id := range 257 {
		many = append(many, fmt.Sprint(id+100))
	}
	huge := "0x" + strings.Repeat("ab", 1<<20)
	tell(t, 3, 1, func(s story) {
		s.play(transactionalTables + `
			CREATE TABLE check.n (id int PRIMARY KEY, n counter)
			CREATE TABLE check.b (id int PRIMARY KEY, b blob) WITH transactional_mode = 'mixed_reads'
			BEGIN{ }COMMIT !! no reads or writes
			BEGIN{` + a + a + ` SELECT a.n; }COMMIT !! already been used
			BEGIN{` + a + ` SELECT a; }COMMIT !! must specify a column
			BEGIN{` + a + ` SELECT a.nn; }COMMIT !! does not select a column nn
			BEGIN{` + a + ` IF a.n = null THEN DELETE FROM check.a WHERE id = 1; END IF }COMMIT !! IS NULL
			BEGIN{` + a + ` IF a.n = 'x' THEN DELETE FROM check.a WHERE id = 1; END IF }COMMIT !! Invalid STRING constant
			BEGIN{` + a + ` DELETE FROM check.a WHERE id = a.n + 1; }COMMIT !! LET reference
			BEGIN{` + a + ` INSERT INTO check.w (p, c) VALUES (1, a.n); }COMMIT !! LET reference
			BEGIN{ DELETE FROM check.a WHERE id = 1; SELECT * FROM check.a WHERE id = 1; }COMMIT !! in this order
			BEGIN{ LET r = (SELECT * FROM check.w WHERE p = 1); SELECT r.v; }COMMIT !! LIMIT 1
			BEGIN{ SELECT * FROM check.a; }COMMIT !! Range queries
			BEGIN{ SELECT count(*) FROM check.a WHERE id = 1; }COMMIT !! aggregation
			BEGIN{ DELETE FROM check.a WHERE id = 1 IF EXISTS; }COMMIT !! own conditions
			BEGIN{ DELETE FROM check.a USING TIMESTAMP 1 WHERE id = 1; }COMMIT !! custom timestamps
			BEGIN{ UPDATE check.w SET v += 1 WHERE p = 1 AND c IN (1, 2); }COMMIT !! one row
			BEGIN{ UPDATE check.n SET n += 1 WHERE id = 1; }COMMIT !! Counter columns
			BEGIN{ DELETE FROM check.t WHERE p = 1; }COMMIT !! ALTER TABLE "check".t WITH transactional_mode
			BEGIN{ SELECT * FROM system.local WHERE key = 'local'; }COMMIT !! system table
			BEGIN{ UPDATE check.a SET n = 1 WHERE id IN (` + strings.Join(many, ", ") + `); }COMMIT !! limit of 256 partitions
			BEGIN{ UPDATE check.b SET b = ` + huge + ` WHERE id IN (` + strings.Join(many[:17], ", ") + `); }COMMIT !! exceeds the limit
			SELECT id FROM check.a => 1, 2
			SELECT id FROM check.b =>`)
	})
}

func TestWritesToTransactionalTables(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play(transactionalTables + `
			BEGIN BATCH UPDATE check.a SET n = 1 WHERE id = 1; DELETE FROM check.w WHERE p = 2; APPLY BATCH
			BEGIN BATCH UPDATE check.a SET n = 2 WHERE id = 1; DELETE FROM check.t WHERE p = 2; APPLY BATCH !! cannot be atomic
			BEGIN UNLOGGED BATCH UPDATE check.a SET l[0] = 0 WHERE id = 1; INSERT INTO check.a JSON '{"id": 3, "n": 3}'; \
				INSERT INTO check.t (p, c) VALUES (1, 1); APPLY BATCH
			UPDATE check.a SET n = 4 WHERE id = 2 IF n = 0 => True
			SQL: UPDATE check.a SET n = n * 10 WHERE n > 1 => 2
			SQL: INSERT INTO check.w (p, c, v) SELECT 5, id, n FROM check.a => 3
			SELECT id, n, l FROM check.a => 1|1|[0, 5], 2|40|null, 3|30|null
			SELECT p, c, v FROM check.w => 1|1|11, 1|2|12, 5|1|1, 5|2|40, 5|3|30
			SELECT p FROM check.t => 1
			INSERT INTO check.a (id, n) VALUES (4, 4) USING TIMESTAMP 1000
			UPDATE check.a USING TIMESTAMP 999 SET n = 5 WHERE id = 4
			SELECT n, writetime(n) FROM check.a WHERE id = 4 => 4|1000`)
		ahead := time.Now().Add(time.Hour).UnixMicro()
		s.play(fmt.Sprintf("UPDATE check.a USING TIMESTAMP %d SET n = 5 WHERE id = 4 !! in the future", ahead))
		// A driver whose clock is an hour ahead does not outlast the next write.
		if r := s.clients()[1].Run(s.t.Context(), &history.Statement{
			CQL: "UPDATE check.a SET n = 6 WHERE id = 4", Level: consistency.Quorum, Timestamp: ahead,
		}); r.Err != nil {
			s.t.Fatal(r.Err)
		}
		s.play("UPDATE check.a SET n = 0 WHERE id = 4\nSELECT n FROM check.a WHERE id = 4 => 0")

		// Rounds require a majority at every consistency level, and so do the reads of a table that is 'full'.
		s.kill(2)
		s.kill(3)
		for cql, works := range map[string]bool{
			"UPDATE check.a SET n = 1 WHERE id = 1": false, "SELECT * FROM check.w WHERE p = 1 AND c = 1": false,
			"SELECT * FROM check.a WHERE id = 1": true, "UPDATE check.t SET v = 1 WHERE p = 1 AND c = 1": true,
		} {
			if r := s.try(consistency.One, cql); (r.Err == nil) != works {
				t.Errorf("%s with one node of three: %v", cql, r.Err)
			}
		}
	})
}

func TestOldTimestampReopensTransactionalTable(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play("ALTER TABLE check.t WITH transactional_mode = 'mixed_reads'\nDELETE FROM check.t WHERE p = 1")
		s.purged()
		s.play("INSERT INTO check.t (p, c, v) VALUES (2, 0, 7) USING TIMESTAMP 5\nSELECT v FROM check.t => 7")
	})
}

// A write at ONE that only one replica has must be on all of them before a transaction may read the table.
func TestSwitchingOnWaitsForEveryReplica(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const read = "BEGIN{ SELECT v FROM check.t WHERE p = 1; }COMMIT"
	tell(t, 3, 1, func(s story) {
		s.play("ALTER TABLE check.t WITH gc_grace_seconds = 1000")
		s.kill(2)
		s.kill(3)
		s.must(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (1, 1, 7)")
		s.machines[1].turnOn()
		time.Sleep(noticed)
		s.play("ALTER TABLE check.t WITH transactional_mode = 'mixed_reads'\n" + read + " !! still becoming transactional\n" +
			"SELECT migrating FROM system_views.transactional_tables => True")
		s.allOn()
		time.Sleep(10 * time.Second)
		s.kill(1)
		r := s.clients()[1].Run(s.t.Context(), &history.Statement{
			CQL: "BEGIN TRANSACTION SELECT v FROM check.t WHERE p = 1; COMMIT TRANSACTION", Level: consistency.Quorum,
		})
		if r.Err != nil || len(r.Rows) != 1 {
			t.Errorf("without the only replica that took the write: %v, %v", r.Rows, r.Err)
		}
	})
}
