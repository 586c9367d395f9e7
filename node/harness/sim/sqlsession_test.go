package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// sqlSession is a PostgreSQL connection to a machine, within BEGIN.
type sqlSession struct {
	s       story
	engine  *query.Engine
	session *query.Session
}

// begin opens a session. The caller must close it.
func (s story) begin(machine int, level string) *sqlSession {
	c := &sqlSession{s, s.machines[machine].alive().running().Engine(), &query.Session{
		Language: query.LanguageSQL, Settings: &settings.Session{Values: map[string]string{settings.Isolation: level}},
	}}
	c.session.Attach(c.engine.ForSessions(), &sqlsession.Transaction{Block: true}, int32(machine+1))
	return c
}

func (c *sqlSession) close() { c.session.Transaction.Detach() }

// run returns a statement's warnings after its rows, or its error.
func (c *sqlSession) run(text string) (string, error) {
	return c.runIn(c.s.t.Context(), text)
}

func (c *sqlSession) runIn(ctx context.Context, text string) (string, error) {
	if text == "COMMIT" {
		return "", c.session.Transaction.Commit(ctx, c.engine.ForSessions(), c.session, consistency.LocalQuorum)
	}
	planned, err := c.engine.PlanSQL(ctx, c.session, text, nil)
	if err == nil {
		err = c.session.AwaitLocks(ctx, c.engine.ForSessions(), planned)
	}
	if err == nil {
		planned, err = c.engine.In(c.session.Transaction).Renew(ctx, planned)
	}
	if err != nil {
		return "", err
	}
	res, err := c.engine.Run(ctx, c.session, planned, &query.Params{Level: consistency.LocalQuorum, Timestamp: query.NoTimestamp})
	if err != nil {
		return "", err
	}
	return strings.Join(append(resultOf(res, nil).Rows, res.Warnings...), ", "), nil
}

func (c *sqlSession) want(text, result string) {
	c.s.t.Helper()
	if got, err := c.run(text); err != nil || !strings.HasPrefix(got, result) || result == "" && got != "" {
		c.s.t.Fatalf("%s: got %q, %v; want %q", text, got, err, result)
	}
}

// TestLargeStatementIsAtomicUnderKills kills a node at each stage of an UPDATE that has layers. Queries beside it and
// after it see all rows changed or none, and no lock or layer is left.
func TestLargeStatementIsAtomicUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const (
		update = chooseSQL + "UPDATE pg.t SET n = n + 1, v = repeat('x', 90000)"
		values = chooseSQL + "SELECT count(DISTINCT n), min(n) FROM pg.t"
	)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.t (k int PRIMARY KEY, n int, v text)
			SQL: INSERT INTO pg.t (k, n) SELECT i, 0 FROM generate_series(1, 200) AS i`)
		applied, outcomes := 0, map[bool]int{}
		for i, kill := range []struct {
			victim int // 0 runs the statement
			stage  schema.DraftStage
		}{{0, schema.DraftOpen}, {0, schema.DraftPrepared}, {0, schema.DraftCommitted}, {1, schema.DraftCommitted}} {
			done := make(chan error, 1)
			go func() { done <- s.via(0, update).Err }()
			for ; len(done) == 0; time.Sleep(100 * time.Microsecond) {
				drafts := s.machines[0].alive().running().MetadataState().Catalog.Drafts()
				if drafts != nil && drafts[0].Stage() >= kill.stage {
					break
				}
			}
			s.machines[kill.victim].crash(disk.Cut{})
			if r := s.via(2, values); r.Err == nil && !strings.HasPrefix(r.Rows[0], "1|") {
				t.Fatalf("killed at %d: a query saw %v", i, r.Rows)
			}
			err := <-done
			time.Sleep(30 * time.Second)
			r := s.via(2, values)
			committed := slices.Equal(r.Rows, []string{fmt.Sprint("1|", applied+1)})
			if !committed && (err == nil || !slices.Equal(r.Rows, []string{fmt.Sprint("1|", applied)})) {
				t.Fatalf("killed at %d: the UPDATE after %d others ended with %v, and left %v (%v)", i, applied, err, r.Rows, r.Err)
			}
			if committed {
				applied++
			}
			if err != nil {
				outcomes[committed]++
			}
			if drafts := s.machines[2].alive().running().MetadataState().Catalog.Drafts(); drafts != nil {
				t.Fatalf("killed at %d: a draft is left at stage %d", i, drafts[0].Stage())
			}
			s.allOn()
			time.Sleep(30 * time.Second)
		}
		if outcomes[true] == 0 || outcomes[false] == 0 {
			t.Errorf("the kills must both undo and finish a statement: %v", outcomes)
		}
	})
}

func TestDeadNodeFreesItsLocks(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.rows (k int PRIMARY KEY, n int)
			CREATE TABLE pg.altered (k int PRIMARY KEY)
			SQL: INSERT INTO pg.rows SELECT i, 0 FROM generate_series(1, 20) AS i`)
		dying, waiting := s.begin(0, "read committed"), s.begin(1, "read committed")
		defer dying.close()
		defer waiting.close()
		dying.want("UPDATE pg.rows SET n = 1", "20")
		dying.want("ALTER TABLE pg.altered ADD COLUMN n int", "")
		killed := make(chan time.Time, 1)
		time.AfterFunc(time.Minute, func() {
			killed <- time.Now()
			s.machines[0].crash(disk.Cut{})
		})
		waiting.want("UPDATE pg.rows SET n = n + 2", "20")
		waiting.want("INSERT INTO pg.altered VALUES (1)", "1")
		waiting.want("COMMIT", "")
		if len(killed) == 0 {
			t.Fatal("a session has passed the locks of a live one")
		}
		if waited := time.Since(<-killed); waited > 10*time.Second {
			t.Errorf("the locks lasted for %v after their node died", waited)
		}
	})
}

// The replicas of one row miss the commit of each transfer.
func TestQueriesHaveNoHalfOfATransfer(t *testing.T) {
	tell(t, 1, 1<<20, func(s story) {
		s.play(createAccounts + "\nSQL: INSERT INTO check.accounts (id, n) SELECT i, 0 FROM generate_series(0, 7) AS i")
		halves := 0
		for id := 1; id < 8; id++ {
			for _, where := range []string{"", " WHERE id IN (0, 1, 2, 3, 4, 5, 6, 7)"} {
				s.loseCommitsTo(3)
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					s.via(0, fmt.Sprintf("BEGIN TRANSACTION UPDATE check.accounts SET n -= 1 WHERE id = 0; "+
						"UPDATE check.accounts SET n += 1 WHERE id = %d; COMMIT TRANSACTION", id))
				}()
				time.Sleep(100 * time.Millisecond)
				s.endLosses()
				if s.must(consistency.Quorum, "SELECT sum(n) FROM check.accounts")[0] != "0" { // CQL has no snapshots
					halves++
					s.play([]string{"SQL: ", beginSQL}[id%2] + "SELECT sum(n) FROM check.accounts" + where + " => 0")
				}
				<-ended
				time.Sleep(5 * time.Second)
			}
		}
		if halves == 0 {
			t.Error("no transfer was half done")
		}
	})
}

func TestQueryWithoutASnapshotWarns(t *testing.T) {
	const sum = "SELECT sum(n) FROM check.accounts"
	tellTopology(t, "a a b", 0, "'a': 2, 'b': 1", func(s topologyStory) {
		s.play(createAccounts)
		s.must(consistency.All, "INSERT INTO check.accounts (id, n) VALUES (1, 7)")
		s.sever(true, 3)
		for _, wait := range []time.Duration{0, time.Minute} { // before the others are known to be down, and after
			time.Sleep(wait)
			for _, level := range []string{"read committed", settings.RepeatableRead} {
				alone, joined := s.begin(2, level), s.begin(0, level)
				if level != settings.RepeatableRead {
					alone.want(sum, "7, too few replicas answered for a snapshot")
				} else if got, err := alone.run(sum); err == nil {
					t.Errorf("REPEATABLE READ reads %q without a snapshot", got)
				}
				if got, err := joined.run(sum); got != "7" {
					t.Errorf("the majority reads %q, %v", got, err)
				}
				alone.close()
				joined.close()
			}
		}
	})
}

func TestSnapshotOutlivesOneReplicaAndAMove(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const sum = "SELECT sum(n) FROM check.accounts"
	tellTopology(t, "a a a a", 1, "'a': 3", func(s topologyStory) {
		s.play(createAccounts + "\nSQL: INSERT INTO check.accounts (id, n) SELECT i, 1 FROM generate_series(1, 50) AS i")
		reader := s.begin(0, settings.RepeatableRead)
		defer reader.close()
		reader.want(sum, "50")
		s.play("SQL: UPDATE check.accounts SET n = 2 => 50")
		s.start(4, nil)
		s.play("SQL: DELETE FROM check.accounts WHERE id > 10 => 40")
		reader.want(sum, "50")
		s.start(2, nil)
		time.Sleep(2 * time.Hour)
		reader.want(sum, "50")
		s.start(3, nil)
		if got, err := reader.run(sum); sqlstate.Of(err) != "40001" {
			t.Errorf("without a quorum of pins, the transaction reads %q, %v", got, err)
		}
		reader.close()
		s.net.Deafen(ip(2), rpc.VerbLocks) // locks that cannot be had hold up nothing
		s.play("SQL: UPDATE check.accounts SET n = 3 => 10")
		if pins := s.metric(1, "transactions_open_snapshots"); pins != 0 {
			t.Errorf("%d pins are left", pins)
		}
	})
}

func TestLargeTransactionHasASavepointForEachBatch(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.t (k int PRIMARY KEY, v text)")
		c, savepoint := s.begin(0, "read committed"), sqlsession.Savepoint{}
		defer c.close()
		for i := range 25 {
			savepoint.Release()
			savepoint = c.session.Transaction.Savepoint()
			c.want(fmt.Sprintf("DELETE FROM pg.t WHERE k = %d", 100*i-100), fmt.Sprint(min(i, 1)))
			c.want(fmt.Sprintf("INSERT INTO pg.t SELECT %d + i, repeat('x', 100000) FROM generate_series(0, 24) i", 100*i), "25")
		}
		if err := c.session.Transaction.RollBackTo(savepoint); err != nil {
			t.Fatal(err)
		}
		c.want("COMMIT", "")
		s.play(fmt.Sprint("SQL: SELECT count(*), max(k) FROM pg.t => ", 24*25-23, "|2324"))
	})
}
