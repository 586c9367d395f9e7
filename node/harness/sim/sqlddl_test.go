package sim

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// ddlRace is two transactions. The first begins, the second runs until it waits or commits, and the first ends. Statements
// are separated by semicolons, and @ is the schema.
type ddlRace struct {
	name, setUp       string
	begin, other, end string
	level             string // of the second, if it is not READ COMMITTED
	// The first loses its locks before the second runs. The second is one statement without BEGIN.
	losesLocks, alone bool
	otherLosesLocks   bool   // before the first ends
	want              string // the outcomes of both
	check             string // a line for play
}

// outcomeOf runs statements, and returns "ok" or the SQLSTATE that has ended the transaction.
func (c *sqlSession) outcomeOf(statements string) string {
	for text := range strings.SplitSeq(statements, "; ") {
		if _, err := c.run(text); err != nil {
			c.s.t.Logf("%s: %v", text, err)
			c.close()
			return sqlstate.Of(err)
		}
	}
	return "ok"
}

func (r ddlRace) run(s story) {
	in := strings.NewReplacer("@", r.name+".").Replace
	s.play("CREATE SCHEMA " + r.name)
	for text := range strings.SplitSeq(in(cmp.Or(r.setUp, "CREATE TABLE @t (k int PRIMARY KEY, v int)")), "; ") {
		s.play("SQL: " + text)
	}
	first, second := s.begin(0, "read committed"), s.begin(len(s.machines)-1, cmp.Or(r.level, "read committed"))
	defer first.close()
	defer second.close()
	if r.alone {
		second.session.Attach(second.engine.ForSessions(), &sqlsession.Transaction{Alone: true}, 0)
	}
	if got := first.outcomeOf(in(r.begin)); got != "ok" {
		s.t.Fatalf("%s: the first transaction begins with %s", r.name, got)
	}
	if r.losesLocks {
		first.session.Locks.Close()
	}
	other := make(chan string)
	go func() { other <- second.outcomeOf(in(r.other) + "; COMMIT") }()
	time.Sleep(5 * time.Second)
	if r.otherLosesLocks {
		second.session.Locks.Close()
	}
	if got := first.outcomeOf(in(cmp.Or(r.end, "SELECT 1"))+"; COMMIT") + " " + <-other; got != r.want {
		s.t.Errorf("%s: the transactions end with %s, want %s", r.name, got, r.want)
	}
	time.Sleep(time.Second) // a failed index is dropped on the other nodes a moment later
	s.play("SQL: " + in(r.check))
}

func runDDLRaces(t *testing.T, races []ddlRace) {
	tell(t, 3, 1<<20, func(s story) {
		for _, r := range races {
			r.run(s)
		}
	})
}

const (
	raceInsert    = "INSERT INTO @t VALUES (1, -1), (2, -1)"
	raceRetype    = "ALTER TABLE @t ALTER v TYPE bigint"
	raceCount     = "SELECT count(*) FROM @t => "
	raceEnum      = "CREATE TYPE @e AS ENUM ('a')"
	raceEnumTable = "CREATE TABLE @t (k int PRIMARY KEY, v @e)"
)

func TestOwnSchemaChangeHidesNoOther(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const addColumn = "ALTER TABLE @t ADD z int"
	races := []ddlRace{
		{name: "uniq", other: "CREATE UNIQUE INDEX ON @t (v)", end: "ANALYZE @t"},
		{name: "rule", other: "ALTER TABLE @t ADD CHECK (v > 0)", end: addColumn},
		{name: "row_check", other: "ALTER TABLE @t ADD CHECK (v > k)", end: "CREATE INDEX ON @t (v)"},
		{name: "link", other: "ALTER TABLE @t ADD FOREIGN KEY (v) REFERENCES @t", end: addColumn},
		// These commit while the first transaction's statement waits for its lock.
		{name: "late_check", other: "ALTER TABLE @t ADD CHECK (v > k); SELECT pg_sleep(7)", end: "COMMENT ON TABLE @t IS 'x'"},
		{name: "late_type", other: raceRetype + "; SELECT pg_sleep(7)", end: "COMMENT ON TABLE @t IS 'x'"},
		{
			name: "label", setUp: raceEnum + "; " + raceEnumTable,
			begin: "INSERT INTO @t VALUES (1, 'a')", other: "ALTER TYPE @e RENAME VALUE 'a' TO 'z'",
		},
	}
	for i := range races {
		r := &races[i]
		r.begin, r.losesLocks, r.want, r.check = cmp.Or(r.begin, raceInsert), true, "40001 ok", raceCount+"0"
	}
	runDDLRaces(t, append(races, ddlRace{
		name: "own", begin: "INSERT INTO @t VALUES (1, 1)", other: "SELECT 1",
		end:  "ALTER TABLE @t ADD FOREIGN KEY (v) REFERENCES @t; ALTER TABLE @t ADD UNIQUE (v); ALTER TABLE @t RENAME TO n",
		want: "ok ok", check: "SELECT count(*) FROM @n => 1",
	}, ddlRace{
		name: "child", setUp: "CREATE TABLE @t (k int PRIMARY KEY, v int); " + raceInsert, begin: "DELETE FROM @t WHERE k = 1",
		other:      "CREATE TABLE @child (k int REFERENCES @t); INSERT INTO @child VALUES (1)",
		losesLocks: true, want: "40001 ok", check: raceCount + "2",
	}))
}

func TestWaitingSchemaChangeOvertakesNoWriter(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const index = "CREATE UNIQUE INDEX ON @t (k, v)"
	tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
		ddlRace{name: "pg", begin: raceInsert, other: raceRetype, end: index, want: "ok ok", check: raceCount + "2"}.run(s.story)
	})
	// In a cluster, a waiter may have the lock already on other nodes.
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.t (k int PRIMARY KEY, v int)")
		for machine := range s.machines {
			writer, other := s.begin(machine, "read committed"), make(chan string)
			writer.want("INSERT INTO pg.t VALUES (1, 1)", "1")
			for i := range 2 {
				waiter := s.begin(i, "read committed")
				go func() { other <- waiter.outcomeOf("ALTER TABLE pg.t ALTER v TYPE bigint USING v + 1; COMMIT") }()
			}
			time.Sleep(5 * time.Second)
			const alter = "COMMENT ON TABLE pg.t IS 'x'; COMMIT"
			if got := writer.outcomeOf(alter) + " " + <-other + " " + <-other; got != "ok ok ok" {
				t.Fatalf("on machine %d, the transactions end with %s", machine, got)
			}
			s.play("SQL: DELETE FROM pg.t WHERE v = 3 => 1")

			// Two writers that both alter the table do deadlock.
			first, second := s.begin(machine, "read committed"), s.begin((machine+1)%3, "read committed")
			first.want("DELETE FROM pg.t WHERE k = 1", "0")
			second.want("DELETE FROM pg.t WHERE k = 2", "0")
			go func() { other <- first.outcomeOf(alter) }()
			time.Sleep(time.Second)
			if got := second.outcomeOf(alter) + " " + <-other; got != "40P01 ok" {
				t.Fatalf("on machine %d, two writers end with %s", machine, got)
			}
		}
	})
}

func TestSchemaChangesPlanUnderTheirLocks(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const addB, addC = "ALTER TYPE @e ADD VALUE 'b'", "ALTER TYPE @e ADD VALUE 'c'"
	const insertB = "INSERT INTO @t VALUES (1, 'b') => 1"
	runDDLRaces(t, []ddlRace{
		{name: "uniq", begin: raceInsert, other: "CREATE UNIQUE INDEX ON @t (v)", alone: true, want: "ok 23505", check: raceCount + "2"},
		{name: "viewed", begin: "CREATE VIEW @w AS SELECT * FROM @t", other: "DROP TABLE @t", want: "ok 2BP01", check: raceCount + "0"},
		{name: "labels", setUp: raceEnum + "; " + raceEnumTable, begin: addB, other: addC, want: "ok ok", check: insertB},
		{name: "new_column", setUp: raceEnum, begin: raceEnumTable, other: addB, alone: true, want: "ok ok", check: insertB},
		{name: "new_label", setUp: raceEnum, begin: addB, other: raceEnumTable, alone: true, want: "ok ok", check: insertB},
		{name: "lost_label", setUp: raceEnum, begin: addB, other: addC, losesLocks: true, want: "40001 ok", check: "SELECT 'c'::@e"},
		{name: "lost_column", setUp: raceEnum, begin: addB, other: raceEnumTable, losesLocks: true, want: "40001 ok", check: raceCount + "0"},
		{
			name: "used", setUp: "CREATE SEQUENCE @q", begin: "CREATE TABLE @t (k int PRIMARY KEY, v int DEFAULT nextval('@q'))",
			other: "DROP SEQUENCE @q", want: "ok 2BP01", check: "INSERT INTO @t (k) VALUES (1) RETURNING v => 1",
		},
		{
			name: "options", setUp: "CREATE SEQUENCE @q", begin: "ALTER SEQUENCE @q INCREMENT 5",
			other: "ALTER SEQUENCE @q MAXVALUE 5 CYCLE", want: "ok ok", check: "SELECT nextval('@q') + nextval('@q') => 2",
		},
	})
}

func TestSequenceGoesBackOnlyAtCommit(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const (
		insert   = "INSERT INTO @t (v) VALUES (0)"
		fill     = " PRIMARY KEY, v int); " + insert + ", (0), (0)"
		serial   = "CREATE TABLE @t (k serial" + fill
		identity = "CREATE TABLE @t (k int GENERATED ALWAYS AS IDENTITY" + fill
		named    = "CREATE SEQUENCE @t_k_seq; CREATE TABLE @t (k int DEFAULT nextval('@t_k_seq')" + fill
		restart  = "ALTER SEQUENCE @t_k_seq RESTART"
		refill   = "DELETE FROM @t; " + restart + "; " + insert
		computed = "INSERT INTO @t VALUES (nextval('@t_k_seq' || ''))"
		sum      = "SELECT sum(k) FROM @t => "
		fail     = "SELECT 1/0"
	)
	races := []ddlRace{
		{name: "serial", setUp: serial, begin: restart, other: insert},
		{name: "lost", setUp: serial, begin: restart, other: insert, losesLocks: true},
		{name: "identity", setUp: identity, begin: "ALTER TABLE @t ALTER k RESTART", other: insert, losesLocks: true},
		{name: "computed", setUp: named, begin: restart, other: computed},
		{name: "reversed", setUp: named, begin: "ALTER SEQUENCE @t_k_seq INCREMENT -1 MAXVALUE 9", other: computed},
	}
	for i := range races {
		races[i].end, races[i].want, races[i].check = fail, "22012 ok", raceCount+"4"
	}
	runDDLRaces(t, append(races, []ddlRace{
		{name: "commits", setUp: serial, begin: refill, other: insert, want: "ok ok", check: sum + "3"},
		{name: "named", setUp: named, begin: refill, other: insert, want: "ok ok", check: sum + "3"},
		{name: "passes", setUp: serial, begin: refill + ", (0), (0), (0), (0)", other: "SELECT 1", want: "ok ok", check: sum + "15"},
		{name: "kept", setUp: serial, begin: restart + " 2; TRUNCATE @t", other: insert, want: "ok ok", check: sum + "2"},
		{name: "anew", setUp: serial, begin: restart + " 2; TRUNCATE @t RESTART IDENTITY", other: insert, want: "ok ok", check: sum + "1"},
		{
			name: "setval", setUp: serial, begin: raceRetype, other: "SELECT setval('@t_k_seq' || '', 9000)",
			want: "ok 40001", check: insert,
		},
	}...))
}

func TestStatementsLockWhatTheyUse(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const (
		serial     = "CREATE TABLE @t (k serial PRIMARY KEY, v int); CREATE TABLE @drawn (n bigint PRIMARY KEY)"
		draw       = "INSERT INTO @drawn SELECT nextval('@t_k_seq')"
		view, read = "CREATE VIEW @w AS SELECT ", "SELECT * FROM @w"
	)
	runDDLRaces(t, []ddlRace{
		{name: "drawn", setUp: serial, begin: raceRetype, other: draw, want: "ok ok", check: draw},
		{name: "lost_draw", setUp: serial, begin: raceRetype, other: draw, losesLocks: true, want: "ok 40001", check: draw},
		{name: "of_view", setUp: "CREATE VIEW @v AS SELECT 1 AS n", begin: view + "n FROM @v", other: "DROP VIEW @v", want: "ok 2BP01", check: read},
		{name: "of_sequence", setUp: "CREATE SEQUENCE @q", begin: view + "nextval('@q')", other: "DROP SEQUENCE @q", want: "ok 2BP01", check: read},
		{
			name: "of_enum", setUp: raceEnum + "; " + raceEnumTable, begin: view + "k FROM @t WHERE v = 'a'",
			other: "ALTER TYPE @e RENAME VALUE 'a' TO 'z'", want: "ok ok", check: read,
		},
		{
			name: "lost_copy", begin: raceRetype, other: "ALTER TABLE @t ADD z int", losesLocks: true, alone: true,
			want: "40001 ok", check: "SELECT z FROM @t",
		},
		{name: "indexed", begin: raceRetype, other: "CREATE INDEX ON @t (v)", want: "ok ok", check: raceCount + "0"},
		{
			name: "filled", setUp: raceEnum + "; " + raceEnumTable + "; INSERT INTO @t VALUES (1, 'a')", begin: "ALTER TABLE @t ADD n int DEFAULT 1",
			other: "ALTER TYPE @e RENAME VALUE 'a' TO 'z'", want: "ok ok", check: "SELECT v, n FROM @t => z|1",
		},
	})
}

func TestRollbackToASavepointUnlocksTheTable(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.t (k int PRIMARY KEY)\nCREATE TABLE pg.other (k int PRIMARY KEY)")
		c := s.begin(0, settings.Serializable)
		defer c.close()
		c.want("INSERT INTO pg.other VALUES (1)", "1")
		savepoint := c.session.Transaction.Savepoint()
		c.want("ALTER TABLE pg.t ADD z int", "")
		if err := c.session.Transaction.RollBackTo(savepoint); err != nil {
			t.Fatal(err)
		}
		s.play("SQL: INSERT INTO pg.t VALUES (1)")
		c.want("COMMIT", "")
		s.play("SQL: SELECT * FROM pg.t, pg.other => 1|1")
	})
}

func TestSnapshotsBesideRewrittenRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const later = "SELECT pg_sleep(7); SELECT * FROM @t"
	races := []ddlRace{
		{name: "copied", begin: "ALTER TABLE @t ALTER k TYPE bigint", other: later},
		{name: "label", begin: "ALTER TYPE @e RENAME VALUE 'a' TO 'z'", other: later},
		{name: "computed", begin: "ALTER TABLE @t ADD g int GENERATED ALWAYS AS (k) STORED", other: later},
		{name: "running", begin: "TRUNCATE @t", other: "SELECT (SELECT sum(k) FROM @t WHERE k > length(x)) FROM (SELECT pg_sleep(7)::text x) s"},
		{
			name: "own", begin: "SELECT 1", want: "ok ok",
			other: "CREATE TABLE @n (k int PRIMARY KEY); INSERT INTO @n SELECT generate_series(1, 2048); SELECT * FROM @n WHERE k = 0; DROP TABLE @n",
		},
	}
	for i := range races {
		r := &races[i]
		r.setUp, r.other = raceEnum+"; "+raceEnumTable+"; INSERT INTO @t VALUES (1, 'a')", "SELECT 1; "+r.other
		r.level, r.want, r.check = settings.Serializable, cmp.Or(r.want, "ok 40001"), "SELECT 1"
	}
	runDDLRaces(t, races)
}

func TestOlderPlanWritesNoRenamedLabel(t *testing.T) {
	runDDLRaces(t, []ddlRace{{
		name: "pg", setUp: raceEnum + "; " + raceEnumTable, begin: "SELECT 1", end: "ALTER TYPE @e RENAME VALUE 'a' TO 'z'",
		other: "INSERT INTO @t SELECT length(pg_sleep(7)::text), 'a'", alone: true, otherLosesLocks: true,
		want: "ok 55000", check: raceCount + "0",
	}})
}

func TestParentOfALockedTableStaysWritable(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.parent (k int PRIMARY KEY, v int)
			CREATE TABLE pg.child (k int REFERENCES pg.parent)
			SQL: INSERT INTO pg.parent VALUES (1, 1)`)
		c := s.begin(0, "read committed")
		defer c.close()
		c.want("ALTER TABLE pg.child ADD z int", "")
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		defer cancel()
		writer := s.begin(1, "read committed")
		defer writer.close()
		if _, err := writer.runIn(ctx, "UPDATE pg.parent SET v = 2 WHERE k = 1"); err != nil {
			s.t.Fatal(err)
		}
		writer.want("COMMIT", "")
	})
}

func TestReadsOfADroppedTableAreValidated(t *testing.T) {
	const add, sum = "UPDATE @t SET v = v + 1 WHERE k = 1", "SELECT sum(v) FROM @t => "
	races := []ddlRace{
		{name: "rebuilt", begin: add, other: add, losesLocks: true, end: raceRetype, want: "40001 ok", check: sum + "1"},
		{
			name: "copied", begin: add, other: add, losesLocks: true, end: "CREATE TABLE @n AS SELECT * FROM @t; DROP TABLE @t",
			want: "40001 ok", check: sum + "1",
		},
		{
			name: "scanned", begin: add, level: settings.Serializable, other: "SELECT * FROM @t; TRUNCATE @t",
			want: "ok 40001", check: sum + "1",
		},
		{
			name: "unchanged", begin: "SELECT 1", level: settings.Serializable, other: add + "; SELECT * FROM @t; " + raceRetype,
			want: "ok ok", check: sum + "1",
		},
	}
	for i := range races {
		races[i].setUp = "CREATE TABLE @t (k int PRIMARY KEY, v int); INSERT INTO @t VALUES (1, 0)"
	}
	runDDLRaces(t, races)
}

func TestNodesReserveDifferentNumbers(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE SCHEMA pg\nSQL: CREATE SEQUENCE pg.q\nCREATE TABLE pg.t (k int PRIMARY KEY)")
		outcomes := make(chan string)
		for machine := range s.machines {
			c := s.begin(machine, "read committed")
			defer c.close()
			go func() {
				outcomes <- c.outcomeOf("INSERT INTO pg.t SELECT nextval('pg.q') FROM generate_series(1, 40); COMMIT")
			}()
		}
		if got := <-outcomes + " " + <-outcomes + " " + <-outcomes; got != "ok ok ok" {
			s.t.Errorf("the transactions end with %s", got)
		}
	})
}

func TestQueriesBesideTheCommitOfARenamedLabel(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			SQL: CREATE TYPE pg.e AS ENUM ('l0')
			SQL: CREATE TABLE pg.t (k int PRIMARY KEY, v pg.e)
			SQL: INSERT INTO pg.t VALUES (1, 'l0')`)
		for i := range 12 {
			text := "SELECT count(*) FROM pg.t WHERE v = ANY (enum_range(v))" + []string{"", " AND k = 1"}[i%2]
			renamer, outcome := s.begin(0, "read committed"), make(chan string, 1)
			renamer.want(fmt.Sprintf("ALTER TYPE pg.e RENAME VALUE 'l%d' TO 'l%d'", i, i+1), "")
			go func() { outcome <- renamer.outcomeOf("COMMIT") }()
			for len(outcome) == 0 {
				reader := s.begin(i%3, "read committed")
				if got, err := reader.run(text); got != "1" && sqlstate.Of(err) != "40001" {
					s.t.Errorf("%s gives %s, %v", text, got, err)
				}
				reader.close()
				time.Sleep(100 * time.Microsecond)
			}
			if renamer.close(); <-outcome != "ok" {
				s.t.Fatal("the label was not renamed")
			}
		}
	})
}
