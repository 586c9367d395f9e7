package sim

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/transaction/draft"
	faultpoint "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// The steps of a large transaction's COMMIT.
const (
	atReserved  = "transaction/rows-reserved"
	atValidated = "transaction/rows-validated"
	atCommitted = "draft/rows-committed"
)

var commitSteps = []string{atReserved, atValidated, atCommitted}

// tellBatches is tell with a schema, and with transactions that are large from five partitions on.
func tellBatches(t *testing.T, events func(story)) {
	partitions, rows := transaction.MaxRoundPartitions, transaction.MaxSharedRows
	defer func() { transaction.MaxRoundPartitions, transaction.MaxSharedRows = partitions, rows }()
	transaction.MaxRoundPartitions, transaction.MaxSharedRows = 4, 50
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.parents (k int PRIMARY KEY)
			CREATE TABLE pg.t (k int PRIMARY KEY, u int UNIQUE, parent int REFERENCES pg.parents, n int)
			CREATE TABLE pg.wide (k int, c int, n int, PRIMARY KEY (k, c))
			SQL: INSERT INTO pg.parents VALUES (1), (2), (3)`)
		events(s)
	})
}

// insertSix returns an INSERT of six children of parent 1.
func insertSix(first int) string {
	return fmt.Sprintf("INSERT INTO pg.t SELECT i, i, 1, 0 FROM generate_series(%d, %d) AS i", first, first+5)
}

// openBatch runs statements on the first machine, in a transaction that the caller must close.
func (s story) openBatch(statements ...string) *sqlSession {
	s.t.Helper()
	c := s.begin(0, "read committed")
	for _, text := range statements {
		if _, err := c.run(text); err != nil {
			c.close()
			s.t.Fatalf("%s: %v", text, err)
		}
	}
	return c
}

// interrupted calls run, and calls meanwhile when the first COMMIT comes to a step.
func (s story) interrupted(step string, run, meanwhile func()) {
	var reached atomic.Bool
	disable, err := faultpoint.Enable(step, func() error {
		if !reached.Swap(true) {
			meanwhile()
		}
		return nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
	defer disable()
	if run(); !reached.Load() {
		s.t.Fatalf("no COMMIT came to %s", step)
	}
}

// beside starts a statement on the second machine, and checks whether it is still waiting after a moment. The result
// checks how the statement has ended.
func (s story) beside(text string, waits bool, outcome string) (check func()) {
	done := make(chan history.Result, 1)
	go func() { done <- s.via(1, text) }()
	if time.Sleep(200 * time.Millisecond); waits != (len(done) == 0) { // This is virtual time.
		s.t.Errorf("%s: waits is %t", text, !waits)
	}
	return func() {
		if r := <-done; !strings.Contains(fmt.Sprint(r.Rows, r.Err), outcome) {
			s.t.Errorf("%s: got %v, %v; want %s", text, r.Rows, r.Err, outcome)
		}
	}
}

func TestBatchHoldsUpOnlyItsRows(t *testing.T) {
	tellBatches(t, func(s story) {
		others := func(k int) {
			for _, text := range []string{
				chooseSQL + "INSERT INTO pg.t VALUES (%[1]d, %[1]d, 1, 0)",
				chooseSQL + "UPDATE pg.t SET n = n + 1 WHERE u = %d",
				"UPDATE pg.t SET n = 2 WHERE k = %d IF n = 1",
				"UPDATE pg.wide USING UPSERT SET n = 1 WHERE k = 1 AND c = %d",
			} {
				s.beside(fmt.Sprintf(text, k), false, "<nil>")()
			}
			s.beside(fmt.Sprint(chooseSQL, "SELECT n FROM pg.t WHERE u = ", k), false, "[2]")()
		}
		open := s.openBatch("INSERT INTO pg.t VALUES (0, 0, 1, 0)")
		defer open.close()
		for i, step := range commitSteps {
			k := 100 * (i + 1)
			c := s.openBatch(insertSix(k), fmt.Sprintf("INSERT INTO pg.wide VALUES (1, %d, 0)", k))
			others(k + 10)
			duplicate := s.beside(fmt.Sprintf(chooseSQL+"INSERT INTO pg.t VALUES (-1, %d)", k), true, "duplicate key")
			s.interrupted(step, func() { c.want("COMMIT", "") }, func() { others(k + 11) })
			c.close()
			duplicate()
		}
		open.want("COMMIT", "")
		s.play("SQL: SELECT count(*) FROM pg.t => 25")
	})
}

// The batch has lost its row locks, so only its reservation keeps the others away.
func TestWritersWaitForReservedRows(t *testing.T) {
	tellBatches(t, func(s story) {
		for i, step := range commitSteps {
			k := 100 * (i + 1)
			with := strings.NewReplacer("$K", fmt.Sprint(k), "$NEXT", fmt.Sprint(k+1)).Replace
			s.play(with("SQL: INSERT INTO pg.parents VALUES ($K), ($NEXT)"))
			c := s.openBatch(insertSix(k), with("UPDATE pg.t SET parent = $K WHERE k = $NEXT"),
				with("DELETE FROM pg.parents WHERE k = $NEXT"), with("INSERT INTO pg.wide VALUES (1, $K, 0), ($K, 1, 0)"))
			c.session.Locks.Close()
			var checks []func()
			s.interrupted(step, func() { c.want("COMMIT", "") }, func() {
				for _, other := range [][2]string{
					{"UPDATE pg.t SET n = 1 WHERE k = $K IF n = 0", "True"},
					{"INSERT INTO pg.wide (k, c) VALUES (1, $K) IF NOT EXISTS", "False"},
					{"DELETE FROM pg.wide WHERE k = $K AND c > 0", "<nil>"},
					{"UPDATE pg.t USING UPSERT SET u = $K WHERE k = -1", "duplicate key"},
					{chooseSQL + "DELETE FROM pg.parents WHERE k = $K", "still referenced"},
					{chooseSQL + "INSERT INTO pg.t VALUES (-2, -2, $NEXT)", "not present"},
					{"ALTER TABLE pg.wide WITH comment = '$K'", "<nil>"},
				} {
					checks = append(checks, s.beside(with(other[0]), true, other[1]))
				}
				if step == atCommitted {
					checks = append(checks, s.beside(with(chooseSQL+"SELECT u FROM pg.t WHERE k = $K"), false, with("[$K]")))
				}
			})
			c.close()
			for _, check := range checks {
				check()
			}
			s.play(with("SELECT count(*) FROM pg.wide WHERE k = $K => 0"))
		}
	})
}

func TestBatchFailsIfAWriterGotPastItsLocks(t *testing.T) {
	testscale.Require(t, testscale.CI)
	defer func(was time.Duration) { draft.OvertakenFor = was }(draft.OvertakenFor)
	draft.OvertakenFor = 0
	tellBatches(t, func(s story) {
		for i, race := range [][2]string{
			{"INSERT INTO pg.t VALUES (1, 1, 1, 0)", "INSERT INTO pg.t VALUES (1, 2, 1, 0)"},
			{"UPDATE pg.t SET n = n + 1 WHERE k = 1", "UPDATE pg.t SET n = n + 1 WHERE k = 1"},
			{"SELECT n FROM pg.t WHERE k = 1 FOR UPDATE", "UPDATE pg.t SET n = n + 1 WHERE k = 1"},
			{"INSERT INTO pg.t VALUES (3, 3)", "INSERT INTO pg.t VALUES (4, 3)"},
			{"INSERT INTO pg.t VALUES (5, 5, 2)", "DELETE FROM pg.parents WHERE k = 2"},
			{"DELETE FROM pg.parents WHERE k = 3", "INSERT INTO pg.t VALUES (6, 6, 3)"},
		} {
			// One transaction becomes large after the statement, and the other before it.
			early := s.openBatch(race[0], insertSix(100))
			early.session.Locks.Close()
			late := s.openBatch(insertSix(200), race[0])
			late.session.Locks.Close()
			s.play("SQL: " + race[1])
			last := "COMMIT"
			if i == 1 { // Locking the table validates too.
				last = "INSERT INTO pg.t SELECT generate_series(300, 400)"
			}
			for _, c := range []*sqlSession{early, late} {
				if _, err := c.run(last); !transaction.IsConflict(err) {
					t.Errorf("%s, then %s: %v", race[0], race[1], err)
				}
				c.close()
			}
		}
		s.play("SQL: SELECT k FROM pg.t => 1, 4, 6")
	})
}

func TestBatchDependsOnlyOnWhatItKeeps(t *testing.T) {
	tellBatches(t, func(s story) {
		s.play("SQL: INSERT INTO pg.t VALUES (1, 1, 1, 0), (2, 2, 1, 0), (3, 3, 1, 0)")
		c := s.openBatch(insertSix(100), "INSERT INTO pg.t VALUES (1), (7) ON CONFLICT DO NOTHING",
			"SELECT n FROM pg.t WHERE k = 3 FOR UPDATE", "UPDATE pg.t SET n = 5 WHERE k = 3")
		defer c.close()
		savepoint := c.session.Transaction.Savepoint()
		c.want("UPDATE pg.t SET n = 9 WHERE k = 2 RETURNING n", "9")
		s.play("SQL: INSERT INTO pg.t VALUES (8)")
		if _, err := c.run("INSERT INTO pg.t VALUES (8)"); sqlstate.Of(err) != sqlstate.UniqueViolation {
			t.Errorf("a key that is newer than the batch: %v", err)
		}
		if err := c.session.Transaction.RollBackTo(savepoint); err != nil {
			t.Fatal(err)
		}
		s.beside(chooseSQL+"UPDATE pg.t SET n = 1 WHERE k IN (1, 2, 8)", false, "<nil>")()
		var second func()
		s.interrupted(atValidated, func() { c.want("COMMIT", "") }, func() {
			second = s.beside(chooseSQL+insertSix(200), true, "<nil>")
		})
		second()
		s.play("SQL: SELECT count(*), sum(n) FROM pg.t => 17|8")
	})
}

// The UPDATE's COMMIT queues behind another, and meanwhile CQL changes one of its rows.
func TestOvertakenStatementRunsAgain(t *testing.T) {
	tellBatches(t, func(s story) {
		s.play("SQL: " + insertSix(1))
		c := s.openBatch(insertSix(100))
		defer c.close()
		var update func()
		s.interrupted(atValidated, func() { c.want("COMMIT", "") }, func() {
			update = s.beside(chooseSQL+"UPDATE pg.t SET n = n + 1 WHERE k < 100", true, "<nil>")
			s.beside("UPDATE pg.t SET n = 10 WHERE k = 1", false, "<nil>")()
		})
		update()
		s.play("SQL: SELECT sum(n) FROM pg.t => 16")
	})
}

func TestBatchBeyondItsLimitLocksTheTable(t *testing.T) {
	const load = "INSERT INTO pg.t SELECT generate_series(%d, %[1]d + 60)"
	tellBatches(t, func(s story) {
		c := s.openBatch(insertSix(1), fmt.Sprintf(load, 100))
		defer c.close()
		other := s.beside(chooseSQL+"INSERT INTO pg.t VALUES (0)", true, "<nil>")
		c.want("COMMIT", "")
		other()

		// The lock would deadlock with a writer that waits for a row, so the batch goes on without it.
		c = s.openBatch(insertSix(11))
		defer c.close()
		other = s.beside(chooseSQL+"INSERT INTO pg.t VALUES (11)", true, "duplicate key")
		_, err := c.run(fmt.Sprintf(load, 200))
		if err != nil {
			s.t.Fatal(err)
		}
		c.want("COMMIT", "")
		other()
		s.play("SQL: SELECT count(*) FROM pg.t => 135")
	})
}

func TestBatchIsAtomicUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellBatches(t, func(s story) {
		for i, step := range commitSteps {
			k, reached, ended := 100*(i+1), make(chan bool), make(chan bool)
			s.interrupted(step, func() {
				go func() { ended <- s.via(0, chooseSQL+insertSix(k)).Err == nil }()
				<-reached
				s.machines[0].crash(disk.Cut{})
			}, func() {
				close(reached)
				time.Sleep(time.Second)
			})
			<-ended
			rest := "\nSQL: SELECT count(*) FROM pg.t WHERE k >= %[1]d => 0"
			if step == atCommitted {
				rest = " !! duplicate key\nSQL: SELECT count(*) FROM pg.t WHERE k >= %[1]d => 6"
			}
			time.Sleep(20 * time.Second)
			s.allOn()
			s.play(fmt.Sprintf("SQL: INSERT INTO pg.t VALUES (-%[1]d, %[1]d)"+rest, k))
		}
	})
}
