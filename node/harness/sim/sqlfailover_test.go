package sim

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func (c *sqlSession) tryAdvisory(key int) error {
	r := locks.Request{Locks: []locks.Lock{locks.Advisory(fmt.Sprint(key))}, Mode: locks.Exclusive, Policy: locks.NoWait}
	_, err := c.session.Locks.Acquire(c.s.t.Context(), r)
	return err
}

func TestAdvisoryLockHasOneHolderThroughAFailover(t *testing.T) {
	tellTopology(t, "east east west west", 0, "'east': 2, 'west': 2", func(s topologyStory) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.t (k int PRIMARY KEY)")
		time.Sleep(aMove)
		var holders []*sqlSession
		for key := range 16 {
			c := s.begin(2, "read committed")
			defer c.close()
			s.ok(c.tryAdvisory(key))
			c.want(fmt.Sprintf("INSERT INTO pg.t VALUES (%d)", key), "1")
			holders = append(holders, c)
		}
		s.failOverTo(1, "west", 3, 4)
		inEast, inWest := s.begin(0, "read committed"), s.begin(3, "read committed")
		defer inEast.close()
		for key := range holders {
			s.ok(inEast.tryAdvisory(key))
			if err := inWest.tryAdvisory(100 + key); !errors.Is(err, locks.ErrNoQuorum) {
				t.Errorf("the side that is cut off answers %v for a new lock", err)
			}
		}
		wantLost := func(sessions []*sqlSession, statement string) {
			for _, c := range sessions {
				if got := c.outcomeOf(statement); got != "55000" {
					t.Errorf("%s of a former holder ends with %s", statement, got)
				}
			}
		}
		wantLost(holders[:8], "SELECT 1")
		inEast.session.Locks.Close()
		s.ok(inEast.tryAdvisory(200))
		s.sever(false, 3, 4)
		standbyStory{s}.awaitWest(vnodes.Active)
		time.Sleep(aMove)
		wantLost(holders[8:], "COMMIT") // although their locks are free again
		inEast.want("SELECT 1", "1")
	})
}

func TestDatacenterThatIsBehindGivesSQLNoOldRows(t *testing.T) {
	tellTopology(t, "east west", 0, "'east': 1, 'west': 1", func(s topologyStory) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.t (k int PRIMARY KEY, v int)\nSQL: INSERT INTO pg.t VALUES (1, 10), (2, 10), (3, 10)")
		time.Sleep(aMove)
		s.mustPost(1, "/v1/failover?from=west")
		standbyStory{s}.awaitWest(vnodes.Standby)
		s.kill(1)
		s.start(1, func(c *config.Config) { c.MaxHintWindow = config.Duration(time.Millisecond) })
		s.sever(true, 2)
		time.Sleep(noticed)
		if got := s.begin(0, "read committed").outcomeOf("UPDATE pg.t SET v = 20; COMMIT"); got != "ok" {
			t.Fatalf("the UPDATE ends with %s", got)
		}
		c := s.begin(1, "read committed")
		defer c.close()
		c.want("SELECT v FROM pg.t WHERE k = 1", "10, "+exec.NoSnapshot)
		s.sever(false, 2)
		time.Sleep(noticed)
		s.wantOn(2, consistency.LocalOne, "SELECT v FROM pg.t WHERE k = 1", "10")
		c.want("SELECT v FROM pg.t WHERE k = 1", "20")
		c.want("INSERT INTO pg.t SELECT 4, v FROM pg.t WHERE k = 2 RETURNING v", "20")
		c.want("INSERT INTO pg.t VALUES (3, 0) ON CONFLICT (k) DO UPDATE SET v = t.v + 1 RETURNING v", "21")
		c.want("COMMIT", "")
	})
}

// Only one survivor has the UPDATE, and the survivors cannot merge yet.
func TestSurvivorsOfAFailoverGiveSQLNoOldRows(t *testing.T) {
	tellTopology(t, "east east east west west west", 0, "'east': 3, 'west': 3", func(s topologyStory) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.t (k int PRIMARY KEY, v int)\n" +
			"SQL: INSERT INTO pg.t SELECT k, 10 FROM generate_series(1, 8) k")
		time.Sleep(aMove)
		for machine := 1; machine <= 3; machine++ {
			s.net.Deafen(ip(machine), rpc.VerbRepair)
		}
		s.sever(true, 1, 2)
		time.Sleep(noticed)
		if got := s.begin(3, "read committed").outcomeOf("UPDATE pg.t SET v = 20; COMMIT"); got != "ok" {
			t.Fatalf("the UPDATE ends with %s", got)
		}
		s.sever(false, 1, 2)
		s.failOverTo(1, "west", 4, 5, 6)
		time.Sleep(time.Second) // all survivors learn of it
		if status := s.node(2).MetadataState().Ring.Status("west"); status != vnodes.Withdrawing {
			t.Fatalf("west is %s", status)
		}
		for k := 1; k <= 8; k++ {
			c := s.begin(k%2, "read committed")
			c.want(fmt.Sprint("SELECT v FROM pg.t WHERE k = ", k), "20")
			c.close()
		}
	})
}

func TestTemporaryTablesGoWithTheirNode(t *testing.T) {
	tellTopology(t, "dc1 dc1 dc1", 0, "'dc1': 2", func(s topologyStory) {
		var names []string
		for machine := 1; machine <= 2; machine++ {
			c := s.begin(machine, "read committed")
			name, _ := c.engine.Drafts().NewTemporary()
			c.session.Settings.Temporary, names = name, append(names, name)
			if got := c.outcomeOf("CREATE TEMPORARY TABLE scratch (k int PRIMARY KEY); COMMIT"); got != "ok" {
				t.Fatalf("CREATE ends with %s", got)
			}
		}
		id, _ := memberAt(s.node(1), ip(3))
		s.kill(3)
		time.Sleep(aMove)
		s.ok(s.node(1).Remove(s.t.Context(), id))
		time.Sleep(2 * aMove)
		if all := s.node(1).MetadataState().Catalog.Keyspaces; all[names[0]] == nil || all[names[1]] != nil {
			t.Errorf("the live session has tables: %t; the lost one: %t", all[names[0]] != nil, all[names[1]] != nil)
		}
	})
}

func TestAcceptedLossIsAGapInFeeds(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east west west", 0, "'east': 1, 'west': 2", func(s topologyStory) {
		s.play(`ALTER TABLE check.t ADD w int
			ALTER TABLE check.t WITH cdc = true
			CREATE KEYSPACE safe WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 2}
			CREATE TABLE safe.t (p int PRIMARY KEY) WITH cdc = true`)
		time.Sleep(aMove)
		c, safe := &consumer{s: s.story, table: "check.t", position: "earliest"}, &consumer{s: s.story, table: "safe.t", position: "earliest"}
		c.mustCatchUp(1)
		safe.mustCatchUp(1)
		wantGap := func() {
			s.wantFeedStatus("check.t?to=now&from="+c.position, http.StatusGone, "has a gap")
			c.position = "snapshot"
			c.mustCatchUp(1)
			s.ok(s.on(1, consistency.Quorum, "INSERT INTO check.t (p, c, v) VALUES (1, 2, 3)").Err)
			time.Sleep(time.Second)
			c.mustCatchUp(1)
			safe.mustCatchUp(1)
		}
		s.sever(true, 3, 4)
		time.Sleep(noticed)
		s.ok(s.on(3, consistency.Quorum, "INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)").Err)
		s.failOverTo(1, "west&accept_data_loss=true", 3, 4)
		standbyStory{s}.awaitWest(vnodes.Standby)
		wantGap()
		s.sever(false, 3, 4)
		time.Sleep(noticed)
		s.mustPost(1, "/v1/failback")
		standbyStory{s}.rejoinWest()
		wantGap() // the lost write is back in the table
		c.wantCopy()
	})
}

func TestRestartedHostsGiveAnAdvisoryLockNoSecondHolder(t *testing.T) {
	tellTopology(t, "a a a", 0, "'a': 3", func(s topologyStory) {
		holder := s.begin(0, "read committed")
		defer holder.close()
		s.setLinks([]int{1}, []int{3}, false)
		s.ok(holder.tryAdvisory(1))
		s.sever(true, 1)
		s.machines[1].crash(disk.Cut{Keep: 100})
		s.machines[1].turnOn()
		contender := s.begin(2, "read committed")
		defer contender.close()
		s.await(time.Minute, "no lock", func() string {
			if err := contender.tryAdvisory(1); err != nil {
				return err.Error()
			}
			return ""
		})
		if holder.session.Locks.Check() == nil {
			t.Error("the lock has two holders")
		}
	})
}

func TestAdvisoryLocksOutliveAMinorityOfTheVoters(t *testing.T) {
	tellTopology(t, "east east east west west", 0, "'east': 3, 'west': 2", func(s topologyStory) {
		time.Sleep(aMove)
		holder, other := s.begin(0, "read committed"), s.begin(1, "read committed")
		defer holder.close()
		defer other.close()
		for key := range 16 {
			s.ok(holder.tryAdvisory(key))
		}
		s.sever(true, 4, 5)
		time.Sleep(noticed)
		s.ok(holder.session.Locks.Check())
		for key := range 16 {
			s.ok(other.tryAdvisory(100 + key))
			if err := other.tryAdvisory(key); !errors.Is(err, locks.ErrTaken) {
				t.Errorf("a lock that is held answers %v", err)
			}
		}
	})
}
