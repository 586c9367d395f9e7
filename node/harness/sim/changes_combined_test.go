package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The node that should fill a history is down, and returns while another one is filling it. A second copy of the table
// would go on after the history has begun, and bring later changes into its past.
func TestOnlyOneNodeFillsAHistory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		const rows = 40
		s.play("CREATE TABLE check.f (p int PRIMARY KEY, v text) WITH cdc = {'enabled': true, 'streams': 1}")
		var keys []string
		for p := range rows {
			s.must(consistency.All, fmt.Sprintf("INSERT INTO check.f (p, v) VALUES (%d, '%s')", p, strings.Repeat("x", 270_000)))
			keys = append(keys, fmt.Sprint(p))
		}
		time.Sleep(10 * time.Second)
		s.kill(3)
		s.net.SetFaults(simnet.Faults{MinDelay: 100 * time.Millisecond, MaxDelay: 100 * time.Millisecond})
		var alter sync.WaitGroup
		alter.Go(func() { s.via(0, "ALTER TABLE check.f WITH history = '1h'") })
		time.Sleep(10 * time.Second)
		s.allOn()
		s.await(quietBound, "a history", func() string {
			table, _ := s.machines[0].alive().running().MetadataState().Catalog.Table("check", "f")
			return map[bool]string{true: "it is being filled"}[table.Log.Keep == 0 || table.Log.Filling() != nil]
		})
		time.Sleep(time.Second)
		query := "SELECT p FROM check.f AS OF SYSTEM TIME '" + time.Now().Format(time.RFC3339Nano) + "'"
		time.Sleep(time.Second)
		s.must(consistency.Quorum, "DELETE FROM check.f WHERE p IN ("+strings.Join(keys, ",")+")")
		s.net.SetFaults(s.conf.net)
		time.Sleep(time.Minute)
		alter.Wait()
		if got := s.must(consistency.Quorum, query); len(got) != rows {
			s.t.Errorf("a second before the DELETE the table had %d rows, but AS OF returns %d", rows, len(got))
		}
	})
}

func TestAPositionSurvivesADroppedColumn(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		c := s.follow()
		s.play("BEGIN BATCH UPDATE check.t SET v = 1 WHERE p = 1 AND c = 1; UPDATE check.t SET w = 2 WHERE p = 1 AND c = 2; APPLY BATCH")
		c.mustCatchUp(1)
		s.play("ALTER TABLE check.t DROP v")
		resumed := &consumer{s: s, table: c.table, position: c.events[0].Position}
		if resumed.mustCatchUp(2); !slices.Equal(resumed.brief(0), c.brief(1)) {
			s.t.Errorf("after the first event come %q, want %q", resumed.brief(0), c.brief(1))
		}
	})
}

func TestAFeedFollowsARenamedTable(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.follow()
		var reading sync.WaitGroup
		reading.Go(func() {
			s.wantFeedStatus("check.t?to="+time.Now().Add(20*time.Second).UTC().Format(time.RFC3339), 200, `"end":true`)
		})
		for _, names := range []string{"t u", "u v", "v w", "w x", "x y", "y z"} {
			time.Sleep(1030 * time.Millisecond)
			s.must(consistency.Quorum, chooseSQL+`ALTER TABLE "check".`+strings.Replace(names, " ", " RENAME TO ", 1))
		}
		reading.Wait()
	})
}

// A reader passes over changes that are larger than a batch until it is their turn.
func TestLargeChangesComeInOrder(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE TABLE check.f (p int PRIMARY KEY, v text) WITH cdc = {'enabled': true, 'streams': 3}")
		const writes = 15
		for p := range writes {
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.f (p, v) VALUES (%d, '%s')", p, strings.Repeat("x", p%3/2*530_000)))
			time.Sleep(100 * time.Millisecond)
		}
		c := &consumer{s: s, table: "check.f", position: "earliest"}
		c.mustCatchUp(2)
		c.wantEvents(writes, 0)
	})
}

func TestChangeLogWaitsWithoutAQuorum(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE KEYSPACE wide WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 7}
			CREATE TABLE wide.t (p int PRIMARY KEY) WITH cdc = true`)
		s.wantFeedStatus("wide.t", 503, "Cannot achieve consistency level QUORUM")
	})
}
