package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// closePast has check.t purge a tombstone of just now, so that all older timestamps are below its horizon.
func (s story) closePast() {
	s.t.Helper()
	s.must(consistency.All, "DELETE FROM check.t WHERE p = -1")
	s.purged()
	if got := s.status(); got.Purged == nil {
		s.t.Fatalf("nothing is purged: %+v", got)
	}
}

func (s story) insertAt(level consistency.Level, p int, timestamp int64) {
	s.t.Helper()
	s.must(level, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1) USING TIMESTAMP %d", p, timestamp))
}

func TestReopeningTakesFewEntriesForAStreamOfOldWrites(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.closePast()
		before := s.machines[0].epoch()
		for p := range 60 { // a backfill that goes backwards in time, with a tombstone in each row
			s.must(consistency.All, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, null) USING TIMESTAMP %d", p, int64(100-p)*1e9))
			<-time.After(100 * time.Millisecond)
		}
		if entries := s.machines[0].epoch() - before; entries != 4 { // three tokens, and then the table
			s.t.Errorf("%d metadata entries, want 4", entries)
		}
		s.purged()
		s.wantRows(60)
	})
}

func TestReopeningForEachKindOfWrite(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "CREATE INDEX ON check.t (w)")
		const rows = "INSERT INTO check.t (p, c, w) VALUES (%d, 0, 7); INSERT INTO check.t (p, c, w) VALUES (%d, 0, 7)"
		for i, batch := range []string{"BATCH", "UNLOGGED BATCH"} {
			s.closePast()
			s.must(consistency.All, fmt.Sprintf("BEGIN %s USING TIMESTAMP 9 "+rows+" APPLY BATCH", batch, 2*i, 2*i+1))
		}
		s.closePast()
		s.must(consistency.All, "DELETE FROM check.t USING TIMESTAMP 9 WHERE p = 0")
		s.must(consistency.All, "DELETE FROM check.t USING TIMESTAMP 8 WHERE p = 1") // older than the row
		if got := s.must(consistency.All, "SELECT p FROM check.t WHERE w = 7"); !slices.Equal(slices.Sorted(slices.Values(got)), []string{"1", "2", "3"}) {
			s.t.Errorf("by the index: %v", got)
		}
	})
}

// The replica that is down holds up neither the reopening nor the write. It gets the old delete before that is purged, without a hint.
func TestOldDeleteReachesAReplicaThatWasDown(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.insertAt(consistency.All, 1, 5)
		s.closePast()
		s.kill(3)
		s.must(consistency.Quorum, "DELETE FROM check.t USING TIMESTAMP 6 WHERE p = 1")
		s.insertAt(consistency.Quorum, 2, 5)
		<-time.After(10 * time.Second)
		s.allOn()
		s.purged()
		s.kill(2)
		if got := s.clients()[2].Run(s.t.Context(), &history.Statement{CQL: "SELECT p FROM check.t", Level: consistency.One}); !slices.Equal(got.Rows, []string{"2"}) {
			s.t.Errorf("the replica has %v, %v; want the row 2", got.Rows, got.Err)
		}
	})
}

func TestHintsOfOldWritesAreDelivered(t *testing.T) {
	tell(t, 1, 1<<20, func(s story) {
		s.closePast()
		s.kill(3)
		for p := range 20 {
			s.insertAt(consistency.Any, p, 5)
		}
		s.allOn()
		s.await(quietBound, "quiet", s.unquiet)
		s.wantRows(20)
	})
}

func TestOldLoggedBatchIsWrittenAgain(t *testing.T) {
	tell(t, 1, 1, func(s story) {
		s.closePast()
		s.net.Deafen(ip(3), rpc.VerbWrite)
		batch := "BEGIN BATCH USING TIMESTAMP 5 "
		for p := range 20 {
			batch += fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1); ", p)
		}
		if r := s.try(consistency.One, batch+"APPLY BATCH"); r.Err == nil {
			s.t.Error("the batch succeeds without one of its replicas")
		}
		s.net.HealAll()
		<-time.After(30 * time.Second)
		s.wantRows(20)
	})
}

func TestOldWriteWithoutAMajorityOfVotersCanBeRetried(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.closePast()
		s.kill(2)
		s.kill(3)
		s.must(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1)")
		r := s.try(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (2, 0, 1) USING TIMESTAMP 5")
		if r.Err == nil || !strings.Contains(r.Err.Error(), "Nothing was written; retry") {
			s.t.Errorf("without a majority: %v", r.Err)
		}
		s.allOn()
		s.wantRows(1)
		s.insertAt(consistency.All, 2, 5)
		s.wantRows(2)
	})
}

func TestOutdatedDirectoryIsAcceptedOnce(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		m := s.machines[2]
		s.kill(3)
		old := m.disk.mu.mem
		m.disk.crash(disk.Cut{Keep: 100}) // it goes on with a clone
		s.allOn()
		s.closePast()
		s.kill(3)
		m.disk.mu.mem = old
		s.configure = func(_ *machine, c *config.Config) { c.AcceptOutdatedData = true }
		s.allOn()
		<-time.After(5 * time.Second)
		s.kill(3)
		s.configure = nil
		s.allOn()
		s.insertAt(consistency.All, 1, 5)
	})
}
