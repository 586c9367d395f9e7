package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// eachTableMode tells a story for a plain and for a transactional table. create makes pg.t anew.
func eachTableMode(t *testing.T, events func(s story, create func(columns string))) {
	for _, mode := range []string{"off", "mixed_reads"} {
		t.Run(mode, func(t *testing.T) {
			tell(t, 3, 1<<20, func(s story) {
				s.play("CREATE SCHEMA pg")
				events(s, func(columns string) {
					s.play(fmt.Sprintf("DROP TABLE IF EXISTS pg.t\nCREATE TABLE pg.t (%s)", columns))
					s.play(fmt.Sprintf("ALTER TABLE pg.t WITH transactional_mode = '%s'", mode))
				})
			})
		})
	}
}

// planEarly plans a write on a node, and returns the function that finishes it. In a block the write is buffered at
// once, and only its COMMIT is left.
func (s story) planEarly(machine int, text string, block bool) (finish func() error) {
	s.t.Helper()
	ctx, e := s.t.Context(), s.machines[machine-1].alive().running().Engine()
	session := &query.Session{Language: query.LanguageSQL, Settings: &settings.Session{}}
	if block {
		session.Transaction = &sqlsession.Transaction{Block: true}
	}
	planned, err := e.PlanSQL(ctx, session, text, nil)
	if err != nil {
		s.t.Fatalf("%s: %v", text, err)
	}
	run := func() error {
		_, err := e.Run(ctx, session, planned, &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp})
		return err
	}
	if !block {
		return run
	}
	if err := run(); err != nil {
		s.t.Fatalf("%s: %v", text, err)
	}
	return func() error { return session.Transaction.Commit(ctx, e.ForSessions(), session, consistency.Quorum) }
}

func TestWritesOfOlderPlansAreChecked(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const notNull, addDefault = "ALTER n SET NOT NULL", "ADD COLUMN d int DEFAULT 4"
	cases := []struct {
		alter, write   string
		block, refused bool
	}{
		{notNull, "UPDATE pg.t USING UPSERT SET n = NULL WHERE id = 1", false, true},
		{notNull, "UPDATE pg.t USING UPSERT SET n = NULL WHERE id IN (1, 2)", false, true},
		{notNull, "UPDATE pg.t SET n = NULL WHERE id = 1", true, true},
		{notNull, "UPDATE pg.t SET n = NULL WHERE id = 1 IF n = 1", false, true},
		{notNull, "DELETE n FROM pg.t WHERE id = 1", false, true},
		{notNull, "INSERT INTO pg.t (id) VALUES (2)", false, true},
		{notNull, "INSERT INTO pg.t (id) VALUES (2) ON CONFLICT DO NOTHING", false, true},
		{notNull, "BEGIN BATCH INSERT INTO pg.t (id, n) VALUES (2, 2); INSERT INTO pg.t (id) VALUES (3); APPLY BATCH", false, true},
		{notNull, "UPDATE pg.t SET n = n + 1", true, false},
		{notNull, "INSERT INTO pg.t VALUES (2, 2)", true, false},
		{notNull, "DELETE FROM pg.t WHERE id = 1 IF EXISTS", false, false},
		{addDefault, "INSERT INTO pg.t (id, n) VALUES (2, 2)", false, true},
		{addDefault, "INSERT INTO pg.t (id, n) VALUES (2, 2) IF NOT EXISTS", false, true},
		{addDefault, "INSERT INTO pg.t VALUES (2, 2), (3, 3)", true, true},
		{addDefault, "UPDATE pg.t USING UPSERT SET n = 2 WHERE id = 1", false, false},
	}
	eachTableMode(t, func(s story, create func(string)) {
		for _, c := range cases {
			create("id int PRIMARY KEY, n int")
			s.play("INSERT INTO pg.t (id, n) VALUES (1, 1)")
			finish := s.planEarly(2, c.write, c.block)
			s.play("ALTER TABLE pg.t " + c.alter)
			if err := finish(); c.refused != (err != nil) || c.refused && !strings.Contains(err.Error(), "was altered while the") {
				s.t.Errorf("%+v: %v", c, err)
			}
			if c.refused {
				s.play("SELECT id, n FROM pg.t => 1|1")
			}
		}
	})
}

// Only a keyspace's table can get a CHECK on an existing column.
func TestWritesOfOlderPlansMeetANewCheck(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		for _, mode := range []string{"off", "mixed_reads"} {
			s.play(fmt.Sprintf(`CREATE TABLE check.%[1]s (id int PRIMARY KEY, n int) WITH transactional_mode = '%[1]s'
				INSERT INTO check.%[1]s (id, n) VALUES (1, 1)`, mode))
			breaks := s.planEarly(2, "UPDATE check."+mode+" USING TTL 0 SET n = 5 WHERE id = 1", false)
			keeps := s.planEarly(2, "UPDATE check."+mode+" USING TTL 0 SET n = 4 WHERE id = 1", false)
			s.play("ALTER TABLE check." + mode + " ALTER n CHECK n < 5")
			if err := breaks(); !strings.Contains(fmt.Sprint(err), "was altered while the") {
				t.Errorf("mode %s, the write that breaks the check: %v", mode, err)
			}
			s.play("SELECT n FROM check." + mode + " => 1")
			if err := keeps(); err != nil {
				t.Errorf("mode %s, the write that keeps the check: %v", mode, err)
			}
		}
	})
}

// alterUnderLoad alters pg.t while all nodes insert into it, and returns the ids that were acknowledged.
func (s story) alterUnderLoad(level consistency.Level, action string) (acknowledged []string) {
	var writers sync.WaitGroup
	var mu sync.Mutex
	var ids atomic.Int64
	var ended atomic.Bool
	for i := range 6 {
		writers.Go(func() {
			for ; !ended.Load(); time.Sleep(20 * time.Millisecond) {
				id := fmt.Sprint(ids.Add(1))
				insert := &history.Statement{CQL: "INSERT INTO pg.t (id) VALUES (" + id + ")", Level: level}
				if s.clients()[i%3].Run(s.t.Context(), insert).Err == nil {
					mu.Lock()
					acknowledged = append(acknowledged, id)
					mu.Unlock()
				}
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
	s.play("ALTER TABLE pg.t " + action)
	ended.Store(true)
	writers.Wait()
	return acknowledged
}

func TestRewritesMissNoAcknowledgedRow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	eachTableMode(t, func(s story, create func(string)) {
		s.net.Slow(ip(3), 40*time.Millisecond)
		for _, c := range [][2]string{
			{"ADD PRIMARY KEY (id)", "SELECT id FROM pg.t"},
			{"ADD COLUMN d int DEFAULT 4", "SELECT id FROM pg.t WHERE d = 4"},
			{"ADD COLUMN d serial", "SELECT id FROM pg.t WHERE d > 0"},
		} {
			create("id int, n int")
			acknowledged := s.alterUnderLoad(consistency.One, c[0])
			rows := s.must(consistency.All, chooseSQL+c[1])
			if lost := slices.DeleteFunc(acknowledged, func(id string) bool { return slices.Contains(rows, id) }); len(lost) > 0 {
				s.t.Errorf("%s has missed the rows %v", c[0], lost)
			}
		}
	})
}

const createPlain = "CREATE TABLE pg.t (id int PRIMARY KEY, n int) WITH transactional_mode = 'off'"

// The batch is admitted under the old schema, and writes nothing while it waits for a holder of the batch log.
func TestSetNotNullWaitsForWritesInFlight(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE SCHEMA pg\n" + createPlain)
		s.net.Deafen(ip(3), rpc.VerbBatchLog)
		var writer sync.WaitGroup
		writer.Go(func() {
			if r := s.via(1, "BEGIN BATCH INSERT INTO pg.t (id) VALUES (1); INSERT INTO pg.t (id) VALUES (2); APPLY BATCH"); r.Err != nil {
				s.t.Error(r.Err)
			}
		})
		time.Sleep(10 * time.Millisecond)
		s.play("ALTER TABLE pg.t ALTER n SET NOT NULL !! contains null values")
		writer.Wait()
	})
}

func TestSetNotNullSeesWriteThatOneReplicaHas(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play("CREATE SCHEMA pg")
		for id := range 12 { // a quorum may happen to include that replica
			s.play(createPlain)
			s.net.Deafen(ip(1), rpc.VerbWrite)
			s.net.Deafen(ip(2), rpc.VerbWrite)
			insert := &history.Statement{CQL: fmt.Sprintf("INSERT INTO pg.t (id) VALUES (%d)", id), Level: consistency.One}
			if r := s.clients()[2].Run(s.t.Context(), insert); r.Err != nil {
				s.t.Fatal(r.Err)
			}
			time.Sleep(100 * time.Millisecond) // its messages to the others are lost
			s.net.HealAll()
			s.play("ALTER TABLE pg.t ALTER n SET NOT NULL !! contains null values\nDROP TABLE pg.t")
		}
	})
}

// Node 3 can send writes, but hears nothing of SET NOT NULL. The others may have restarted since.
func TestNodeWithOldSchemaCannotWritePastAFence(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, restart := range []bool{false, true} {
		eachTableMode(t, func(s story, create func(string)) {
			create("id int PRIMARY KEY, n int")
			s.play("INSERT INTO pg.t (id, n) VALUES (1, 1)")
			s.net.Deafen(ip(3), rpc.VerbMetaPrepare, rpc.VerbMetaAccept, rpc.VerbMetaLearn, rpc.VerbMetaPull, rpc.VerbBarrier)
			s.play("ALTER TABLE pg.t ALTER n SET NOT NULL")
			for i := 0; restart && i < 2; i++ {
				s.kill(i + 1)
				s.machines[i].turnOn()
				time.Sleep(noticed)
			}
			if r := s.via(2, "UPDATE pg.t USING UPSERT SET n = NULL WHERE id = 1"); r.Outcome == history.Refused || r.Err == nil {
				s.t.Errorf("restart %v: the write should have timed out, and ended with %v", restart, r.Err)
			}
			s.net.HealAll()
			if r := s.via(2, "UPDATE pg.t USING UPSERT SET n = 2 WHERE id = 1"); r.Err != nil { // a refusal makes it catch up
				s.t.Errorf("restart %v: %v", restart, r.Err)
			}
		})
	}
}

func TestAlterTableWithANodeDown(t *testing.T) {
	testscale.Require(t, testscale.CI)
	eachTableMode(t, func(s story, create func(string)) {
		create("id int PRIMARY KEY, n int")
		s.play("INSERT INTO pg.t (id, n) VALUES (1, 1)")
		s.machines[2].crash(disk.Cut{Keep: 100}) // the first statement does not know that yet
		s.play(`ALTER TABLE pg.t ALTER n SET NOT NULL
			ALTER TABLE pg.t ADD COLUMN d int NOT NULL DEFAULT 4
			ALTER TABLE pg.t WITH transactional_mode = 'mixed_reads'
			SQL: INSERT INTO pg.t VALUES (2, 2), (3, 3)
			SQL: UPDATE pg.t SET n = n + 1 WHERE id > 1
			SQL: INSERT INTO pg.t VALUES (1, 9) !! duplicate key`)
		if err := s.planEarly(2, "DELETE FROM pg.t WHERE n = 3", true)(); err != nil {
			s.t.Error(err)
		}
		s.play("SELECT id, n, d FROM pg.t => 1|1|4, 3|4|4")
	})
}

func TestAddPrimaryKeyNeverLiftsUniqueIndexes(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.t (id int, n int UNIQUE)\nINSERT INTO pg.t (id, n) VALUES (1, 1)")
		var writer sync.WaitGroup
		var ended atomic.Bool
		writer.Go(func() {
			for ; !ended.Load(); time.Sleep(time.Millisecond) {
				if s.via(1, "INSERT INTO pg.t (id, n) VALUES (2, 1)").Err == nil {
					s.t.Error("a duplicate was acknowledged")
					return
				}
			}
		})
		s.play("ALTER TABLE pg.t ADD PRIMARY KEY (id)")
		ended.Store(true)
		writer.Wait()
		s.play("INSERT INTO pg.t (id, n) VALUES (2, 1) !! t_n_key\nINSERT INTO pg.t (id, n) VALUES (2, 2)")
	})
}
