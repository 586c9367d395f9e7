package sim

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const (
	insertPlain    = "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1)"
	insertExpiring = "INSERT INTO check.t (p, c, v) VALUES (7, 0, 7) USING TTL 3600"
	readExpiring   = "SELECT v FROM check.t WHERE p = 7"
)

// bootWithClock starts machines, again if they run, with their wall clocks ahead.
func (s story) bootWithClock(ahead time.Duration, machines ...int) {
	for _, i := range machines {
		s.machines[i-1].crash(disk.Cut{Keep: 100})
		time.Sleep(time.Second)
		s.machines[i-1].skew.Store(int64(ahead))
		s.machines[i-1].turnOn()
		time.Sleep(5 * time.Second)
	}
}

// correctClock sets a machine's wall clock right, with or without a restart.
func (s story) correctClock(i int, restart bool) {
	if restart {
		s.bootWithClock(0, i)
		return
	}
	s.machines[i-1].skew.Store(0)
	time.Sleep(5 * time.Second)
}

func (s story) through(i int, level consistency.Level, cql string) history.Result {
	return s.clients()[i-1].Run(s.t.Context(), &history.Statement{CQL: cql, Level: level})
}

func (s story) wantThrough(i int, level consistency.Level, cql string, rows ...string) {
	s.t.Helper()
	if r := s.through(i, level, cql); r.Err != nil || !slices.Equal(r.Rows, rows) {
		s.t.Errorf("through machine %d, %s gave %q, %v; want %q", i, cql, r.Rows, r.Err, rows)
	}
}

// wantClockRefused checks that a node refuses a statement because of its clock, and is not ready.
func (s story) wantClockRefused(i int, cql string) {
	s.t.Helper()
	if r := s.through(i, consistency.LocalQuorum, cql); r.Err == nil || !strings.Contains(r.Err.Error(), "clock") {
		s.t.Errorf("through machine %d, %s gave %v", i, cql, r.Err)
	}
	s.wantReadiness(i, http.StatusServiceUnavailable)
}

func (s story) wantReadiness(i, want int) {
	s.t.Helper()
	if status, body := s.get(ip(i), "/readyz"); status != want {
		s.t.Errorf("/readyz of machine %d: %d %s, want %d", i, status, body, want)
	}
}

// wantTimelyWrite checks that a node accepts a write, and stamps it with the true time.
func (s story) wantTimelyWrite(i int) {
	s.t.Helper()
	s.wantThrough(i, consistency.Quorum, "INSERT INTO check.t (p, c, v) VALUES (9, 0, 9)")
	r := s.through(i, consistency.Quorum, "SELECT writetime(v) FROM check.t WHERE p = 9")
	at, err := strconv.ParseInt(strings.Join(r.Rows, ""), 10, 64)
	if err != nil || time.Since(time.UnixMicro(at)).Abs() > 5*time.Second {
		s.t.Errorf("machine %d stamped %q at %d: %v", i, r.Rows, time.Now().UnixMicro(), r.Err)
	}
}

func TestWrongClockHidesNoRows(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, insertExpiring)
		s.bootWithClock(2*time.Hour, 3)
		s.wantThrough(3, consistency.Quorum, readExpiring, "7")
		s.wantThrough(3, consistency.One, readExpiring, "7")
		s.wantClockRefused(3, insertPlain)
		s.wantClockRefused(3, "ALTER TABLE check.t DROP w")

		s.correctClock(3, false)
		s.wantThrough(3, consistency.Quorum, readExpiring, "7")
		s.wantReadiness(3, http.StatusOK)
		s.wantTimelyWrite(3)
	})
}

// A replica's wrong clock must not push the ballots, and so the change log, of other nodes ahead.
func TestFastReplicaOfATableWithALog(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "CREATE TABLE check.logged (p int PRIMARY KEY, v int) WITH cdc = true")
		s.bootWithClock(8*time.Hour, 3)
		s.kill(2)
		s.wantThrough(1, consistency.Quorum, "INSERT INTO check.logged (p, v) VALUES (1, 1) IF NOT EXISTS", "True")
		s.bootWithClock(0, 2)
		s.correctClock(3, false)
		for i := range s.machines {
			s.wantTimelyWrite(i + 1)
		}
	})
}

// A member boots first with a fast clock. Its clients' requests fail, also when one peer is back, and leave nothing behind.
func TestMemberWithCorrectedClockWritesAgain(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, restart := range []bool{false, true} {
		tell(t, 3, 1, func(s story) {
			s.must(consistency.All, insertExpiring)
			s.must(consistency.All, "CREATE TABLE check.logged (p int PRIMARY KEY) WITH cdc = true")
			s.kill(1)
			s.kill(2)
			s.bootWithClock(8*time.Hour, 3)
			fail := func() {
				s.through(3, consistency.One, readExpiring)
				for _, cql := range []string{insertPlain, insertPlain + " IF NOT EXISTS", "INSERT INTO check.logged (p) VALUES (1)"} {
					if r := s.through(3, consistency.Quorum, cql); r.Err == nil {
						s.t.Fatalf("%s succeeded", cql)
					}
				}
			}
			fail()
			s.bootWithClock(0, 1)
			fail()
			s.bootWithClock(0, 2)

			s.correctClock(3, restart)
			s.wantTimelyWrite(3)
			s.wantThrough(3, consistency.All, "SELECT v FROM check.t WHERE p IN (1, 7)", "7")
		})
	}
}

// A member boots first with a fast clock. A client writes once the peers are up, before their clocks were compared.
func TestFirstWriteWaitsForTheComparisonOfClocks(t *testing.T) {
	for name, write := range map[string]string{
		"plain": insertPlain, "LWT": insertPlain + " IF NOT EXISTS",
		"transaction": "BEGIN TRANSACTION INSERT INTO check.accounts (id, n) VALUES (1, 1); COMMIT TRANSACTION",
		"schema":      "ALTER TABLE check.t DROP v2",
	} {
		for _, corrected := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s corrected=%t", name, corrected), func(t *testing.T) {
				tell(t, 3, 1, func(s story) {
					s.must(consistency.One, createAccounts)
					s.must(consistency.One, "ALTER TABLE check.t ADD v2 int")
					s.must(consistency.One, "CREATE TABLE check.logged (p int PRIMARY KEY) WITH cdc = true")
					s.kill(1)
					s.kill(2)
					s.bootWithClock(8*time.Hour, 3)
					if corrected {
						s.correctClock(3, false)
					}
					s.net.Deafen(ip(1), rpc.VerbStatus)
					s.net.Deafen(ip(2), rpc.VerbStatus)
					s.allOn()
					s.net.HealAll()
					s.through(3, consistency.Quorum, write) // it may be refused
					s.correctClock(3, false)
					s.wantTimelyWrite(3)
				})
			})
		}
	}
}

// A connection's reader starts small writes itself. If it waited there, the connection's other requests would too.
func TestAWriteThatMayWaitForTheClocksNeedsAWorker(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		started := func() bool {
			ctx, e, session := s.t.Context(), s.machines[2].alive().running().Engine(), &query.Session{}
			prepared, err := e.Prepare(ctx, session, insertPlain, "")
			if err != nil {
				s.t.Fatal(err)
			}
			params := &query.Params{Level: consistency.One, Timestamp: query.NoTimestamp}
			return e.Start(ctx, session, prepared.ID, params, func(*query.Result, error) {})
		}
		s.kill(1)
		s.kill(2)
		s.bootWithClock(0, 3)
		if started() {
			s.t.Error("the write began before the clocks were compared")
		}
		s.allOn()
		s.wantTimelyWrite(3)
		if !started() {
			s.t.Error("the write still needs a worker after the comparison")
		}
	})
}

func TestSingleNodeWithCorrectedClock(t *testing.T) {
	for _, restart := range []bool{false, true} {
		tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
			s.must(consistency.One, insertExpiring)
			s.must(consistency.One, "CREATE TABLE check.logged (p int PRIMARY KEY) WITH cdc = true")
			s.bootWithClock(8*time.Hour, 1)
			s.must(consistency.One, readExpiring)
			s.correctClock(1, restart)
			s.want(readExpiring, "7")
			s.wantTimelyWrite(1)

			// What it has written with the fast clock, later writes still replace.
			s.bootWithClock(8*time.Hour, 1)
			s.must(consistency.One, insertPlain)
			s.correctClock(1, restart)
			s.must(consistency.One, "UPDATE check.t SET v = 2 WHERE p = 1 AND c = 0")
			s.want("SELECT v FROM check.t WHERE p IN (1, 7)", "2", "7")
		})
	}
}

// The datacenter whose clocks have not changed goes on, even if it is the smaller one.
func TestWrongClocksOfOneDatacenter(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, c := range []struct {
		datacenters string
		west        []int
		ahead       time.Duration
	}{
		{"east east west west", []int{3, 4}, -10 * time.Second},
		{"east east west west", []int{3, 4}, time.Hour},
		{"east east west west west", []int{3, 4, 5}, -10 * time.Second},
	} {
		tellTopology(t, c.datacenters, 0, "'east': 2, 'west': 2", func(s topologyStory) {
			time.Sleep(5 * time.Second)
			s.bootWithClock(c.ahead, c.west...)
			time.Sleep(2 * time.Minute)
			s.wantThrough(1, consistency.LocalQuorum, insertPlain)
			s.wantThrough(2, consistency.All, insertPlain)
			for _, i := range c.west {
				s.wantClockRefused(i, insertPlain)
			}
			for _, i := range c.west {
				s.correctClock(i, false)
			}
			for i := range s.machines {
				s.wantTimelyWrite(i + 1)
			}
		})
	}
}

// Restarts of either datacenter don't hand the cluster to the one that has yielded.
func TestWrongDatacenterStaysRefusedAcrossRestarts(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, ahead := range []time.Duration{-10 * time.Minute, time.Hour} {
		tellTopology(t, "east east west west", 0, "'east': 2, 'west': 2", func(s topologyStory) {
			time.Sleep(5 * time.Second)
			s.bootWithClock(ahead, 3, 4)
			s.wantThrough(1, consistency.All, insertPlain)
			for i, skew := range []time.Duration{0, 0, ahead, ahead} {
				s.kill(i + 1)
				s.wantClockRefused(4-i/3, insertPlain)
				s.bootWithClock(skew, i+1)
				s.wantThrough(1, consistency.LocalQuorum, insertPlain)
				s.wantClockRefused(3, insertPlain)
				s.wantClockRefused(4, insertPlain)
			}
		})
	}
}

// The slow nodes have only stored the write, and restart while the node that coordinated it is down.
func TestSlowMajorityLosesNoWrite(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.wantThrough(1, consistency.All, insertPlain)
		time.Sleep(2 * time.Second)
		s.kill(1)
		s.bootWithClock(-time.Hour, 2, 3)
		s.wantThrough(2, consistency.Quorum, "UPDATE check.t SET v = 2 WHERE p = 1 AND c = 0")
		s.wantThrough(2, consistency.Quorum, "SELECT v FROM check.t WHERE p = 1", "2")
		s.bootWithClock(0, 1)
		s.wantClockRefused(2, insertPlain)
		s.wantClockRefused(3, insertPlain)
		s.bootWithClock(0, 2, 3)
		for i := range s.machines {
			s.wantTimelyWrite(i + 1)
		}
	})
}

func TestRightClockDoesNotYieldToADistrustedOne(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		time.Sleep(time.Minute)
		s.bootWithClock(-20*time.Second, 2)
		s.kill(3)
		time.Sleep(time.Minute) // until the slow clock has passed its ceiling
		s.bootWithClock(0, 1)
		s.wantTimelyWrite(1)
		s.wantClockRefused(2, insertPlain)
	})
}

// Paxos rounds that only read leave a fast clock free to go back. Those that write don't.
func TestRoundsWithAFastClock(t *testing.T) {
	const read = "SELECT n FROM check.accounts WHERE id = 1"
	for _, write := range []string{
		"UPDATE check.accounts SET n = 2 WHERE id = 1 IF n = 1",
		"BEGIN TRANSACTION UPDATE check.accounts SET n += 1 WHERE id = 1; COMMIT TRANSACTION",
	} {
		tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
			s.must(consistency.One, createAccounts)
			s.must(consistency.Quorum, "INSERT INTO check.accounts (id, n) VALUES (1, 1)")
			s.bootWithClock(8*time.Hour, 1)
			s.must(consistency.Serial, read)
			s.must(consistency.Quorum, beginSQL+"SELECT n FROM check.accounts")
			s.must(consistency.Quorum, beginSQL+"SELECT n FROM check.accounts WHERE id IN (1, 2)")
			s.must(consistency.Quorum, "UPDATE check.accounts SET n = 9 WHERE id = 1 IF n = 9")
			s.correctClock(1, true)
			s.wantTimelyWrite(1)

			s.bootWithClock(8*time.Hour, 1)
			s.must(consistency.Quorum, write)
			s.correctClock(1, true)
			s.must(consistency.Quorum, insertPlain)
			stamps := slices.Concat(s.must(consistency.Quorum, "SELECT writetime(n) FROM check.accounts WHERE id = 1"),
				s.must(consistency.Quorum, "SELECT writetime(v) FROM check.t WHERE p = 1"))
			if len(stamps) != 2 || !slices.IsSorted(stamps) {
				t.Errorf("after %s, the timestamps are %q", write, stamps)
			}
		})
	}
}

// The node stops before it has filled the history, or published the last write.
func TestUnfinishedHistoryWaitsForAFastClock(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} {
		tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
			s.must(consistency.One, "CREATE TABLE check.kept (p int PRIMARY KEY)")
			s.must(consistency.One, "ALTER TABLE check.kept WITH history = '1d'")
			time.Sleep(pause)
			s.must(consistency.Quorum, "INSERT INTO check.kept (p) VALUES (1)")
			s.bootWithClock(8*time.Hour, 1)
			s.want("SELECT p FROM check.kept", "1")
			time.Sleep(time.Minute)
			s.correctClock(1, true)
			s.wantTimelyWrite(1)
		})
	}
}
