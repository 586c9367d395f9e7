package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	faults "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// aloneHas checks what one replica holds. It kills the other machines and starts them again.
func (s story) aloneHas(i int, cql string, want int) {
	s.t.Helper()
	for _, m := range s.machines {
		if m.i != i {
			s.kill(m.i)
		}
	}
	got := (&client{m: s.machines[i-1]}).Run(s.t.Context(), &history.Statement{CQL: cql, Level: consistency.One})
	if got.Err != nil || len(got.Rows) != want {
		s.t.Errorf("%s on machine %d: %v, %v; want %d rows", cql, i, got.Rows, got.Err, want)
	}
	s.allOn()
}

func TestOldHintsSurviveRestartsAndReachAView(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.must(consistency.All, viewByV)
		s.insertAt(consistency.All, 0, 5)
		s.closePast()
		s.kill(3)
		s.must(consistency.Quorum, "DELETE FROM check.t USING TIMESTAMP 6 WHERE p = 0")
		s.insertAt(consistency.Quorum, 1, 5)
		s.insertAt(consistency.Quorum, 2, 5)
		s.must(consistency.Quorum, "UPDATE check.t USING TIMESTAMP 6 SET v = 2 WHERE p = 2 AND c = 0")
		s.must(consistency.Quorum, "ALTER TABLE check.t WITH gc_grace_seconds = 1000") // or purging repairs it
		<-time.After(15 * time.Second)
		s.kill(1)
		s.allOn()
		s.await(quietBound, "quiet", s.unquiet)
		s.aloneHas(3, "SELECT p FROM check.by_v WHERE v = 1", 1)
		s.must(consistency.All, "ALTER TABLE check.t WITH gc_grace_seconds = 0")
		s.purged()
		s.want("SELECT v, p FROM check.by_v WHERE v = 1", "1|1")
		s.want("SELECT v, p FROM check.by_v WHERE v = 2", "2|2")
	})
}

func TestOldLoggedBatchOutlivesItsCoordinator(t *testing.T) {
	tell(t, 1, 1, func(s story) {
		s.closePast()
		s.net.Deafen(ip(2), rpc.VerbWrite)
		s.net.Deafen(ip(3), rpc.VerbWrite)
		batch := "BEGIN BATCH USING TIMESTAMP 5 "
		for p := range 20 {
			batch += fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, null); ", p)
		}
		s.lives.Go(func() { s.try(consistency.One, batch+"APPLY BATCH") })
		<-time.After(300 * time.Millisecond)
		s.kill(1)
		s.allOn()
		<-time.After(10 * time.Second) // a round begins, and has to wait for the batch
		s.net.HealAll()
		s.await(quietBound, "quiet", s.unquiet)
		s.purged()
		s.wantRows(20)
	})
}

func TestOldWritesDuringAMove(t *testing.T) {
	tellTopology(t, "a a a a", 1, "'a': 2", func(s topologyStory) {
		for i := 1; i <= 4; i++ {
			s.settings[i] = func(c *config.Config) { c.PurgeInterval = config.Duration(time.Second) }
			if i < 4 {
				s.start(i, s.settings[i])
			}
		}
		s.must(consistency.All, "ALTER TABLE check.t WITH gc_grace_seconds = 0")
		for p := range 20 {
			s.insertAt(consistency.All, p, 5)
		}
		<-time.After(3 * time.Second) // Until then the old writes keep their tokens out of the only round.
		s.must(consistency.All, "DELETE FROM check.t WHERE p = -1")
		<-time.After(10 * time.Second) // closePast would wait for the fourth machine
		if got := s.status(); got.Purged == nil {
			s.t.Fatalf("nothing is purged: %+v", got)
		}
		for i := 1; i <= 4; i++ {
			s.net.Deafen(ip(i), rpc.VerbTree, rpc.VerbRepair, rpc.VerbRead, rpc.VerbStream)
		}
		s.machines[3].turnOn()
		<-time.After(10 * time.Second)
		if held := s.node(1).Space(s.t.Context()).HeldBy; !slices.Contains(held, "range streaming") {
			s.t.Fatalf("no move is under way: %v", held)
		}
		for p := range 20 {
			s.must(consistency.Quorum, fmt.Sprintf("DELETE FROM check.t USING TIMESTAMP 6 WHERE p = %d", p))
			s.insertAt(consistency.Quorum, 100+p, 5)
		}
		s.net.HealAll()
		<-time.After(aMove)
		s.purged()
		if rows := s.must(consistency.All, "SELECT p FROM check.t WHERE p >= 100 ALLOW FILTERING"); len(rows) != 20 {
			s.t.Errorf("the rows are %v", rows)
		}
		s.wantRows(20)
	})
}

// A limit that docs/operating/repair-and-tombstones.md states: a replica that was down before its sweep still has the tombstone, and that wins on all replicas.
func TestUnsweptTombstoneHidesAnOlderWriteEverywhere(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		disable, err := faults.Enable("storage/sweep-looked", func() error { return errors.New("not yet") })
		if err != nil {
			s.t.Fatal(err)
		}
		s.must(consistency.All, "DELETE FROM check.t WHERE p = 1")
		<-time.After(10 * time.Second)
		s.kill(3)
		disable()
		<-time.After(5 * time.Second)
		if got := s.status(); got.Purged == nil || got.Nodes[0].WaitingRows+got.Nodes[1].WaitingRows > 0 {
			s.t.Fatalf("two replicas have not swept: %+v", got)
		}
		s.insertAt(consistency.Quorum, 1, 5)
		if rows := s.must(consistency.Quorum, "SELECT p FROM check.t"); len(rows) != 1 {
			s.t.Errorf("without the third replica: %v", rows)
		}
		s.allOn()
		s.purged()
		for i := 1; i <= 3; i++ {
			s.aloneHas(i, "SELECT p FROM check.t", 0)
		}
	})
}

func TestLoneNodeWhoseClockWasAYearAhead(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, restarts := range []bool{false, true} {
		tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
			often := func(c *config.Config) { c.PurgeInterval = config.Duration(5 * time.Second) }
			setClock := func(ahead time.Duration) {
				if s.machines[0].skew.Store(int64(ahead)); restarts {
					s.start(1, often)
				}
			}
			s.start(1, often)
			s.must(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1) USING TTL 86400")
			s.must(consistency.One, "DELETE FROM check.t WHERE p = 2")
			setClock(year)
			s.must(consistency.One, "DELETE FROM check.t WHERE p = 3")
			<-time.After(3 * time.Minute)
			setClock(0)
			<-time.After(time.Minute)
			s.insertAt(consistency.One, 4, time.Now().UnixMicro()) // as a driver does
			if got := s.status(); got.Closed != nil {
				s.t.Errorf("nothing was due: %+v", got)
			}
			s.start(1, often)
			s.want("SELECT p FROM check.t", "1", "4")
		})
	}
}

// Lightweight transactions and counters take their timestamps from the nodes' clocks, so only a clock that is set back puts them below a horizon.
func TestTransactionsAndCountersAfterClocksWereSetBack(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.must(consistency.All, "CREATE TABLE check.u (p int PRIMARY KEY, n counter) WITH gc_grace_seconds = 0")
		s.must(consistency.All, "DELETE FROM check.u WHERE p = -1")
		s.closePast()
		for _, m := range s.machines {
			m.skew.Store(int64(-time.Hour))
			m.crash(disk.Cut{Keep: 100})
		}
		<-time.After(noticed)
		for _, m := range s.machines[1:] { // the first one would reopen the tables by itself
			m.turnOn()
		}
		<-time.After(20 * time.Second)
		second := &client{m: s.machines[1]}
		for _, cql := range []string{"INSERT INTO check.t (p, c, v) VALUES (1, 0, 1) IF NOT EXISTS", "UPDATE check.u SET n = n + 1 WHERE p = 1"} {
			if r := second.Run(s.t.Context(), &history.Statement{CQL: cql, Level: consistency.Quorum}); r.Err != nil {
				s.t.Fatalf("%s: %v", cql, r.Err)
			}
		}
		s.allOn()
		<-time.After(20 * time.Second)
		s.aloneHas(1, "SELECT p FROM check.u", 1)
		s.aloneHas(3, "SELECT p FROM check.t", 1)
	})
}

func TestHorizonStopsAtTheNewestTombstoneThatIsDue(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "ALTER TABLE check.t WITH gc_grace_seconds = 20")
		s.must(consistency.All, "DELETE FROM check.t USING TIMESTAMP 5 WHERE p = 1")
		s.must(consistency.All, "DELETE FROM check.t USING TIMESTAMP 7 WHERE p = 2 AND c = 0")
		<-time.After(15 * time.Second)
		s.must(consistency.All, "DELETE FROM check.t WHERE p = 3")
		<-time.After(18 * time.Second)
		if got := s.status().Purged; got == nil || got.UnixMicro() != 7 {
			s.t.Errorf("the horizon is %v, want the timestamp 7", got)
		}
		s.purged()
	})
}

func TestStatusOfAHorizonBeforeTheYear1(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "DELETE FROM check.t USING TIMESTAMP -9000000000000000000 WHERE p = 1")
		s.purged()
		if _, err := json.Marshal(s.status()); err != nil || s.status().Purged == nil {
			s.t.Errorf("%+v: %v", s.status(), err)
		}
	})
}
