package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// story is three machines to which one thing happens after the other. They have the table check.t, without a grace, and nothing compares it but purging.
type story struct {
	*world
	t *testing.T
}

func tell(t *testing.T, rf int, hints int64, events func(story)) {
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(scenario{seed: 1, short: true, family: &family{name: "story", faults: func(*rand.Rand, *conf) []*fault { return nil }, shape: func(_ *rand.Rand, c *conf) {
			onlyReads(c)
			c.nodes, c.hints, c.purge = 3, hints, time.Second
		}}}, false)
		w.conf.rf, w.conf.sync, w.conf.window = rf, "batch", time.Hour
		defer func() {
			w.end()
			for _, why := range w.mu.failures {
				t.Error(why)
			}
		}()
		s := story{w, t}
		s.found()
		events(s)
	})
}

func (s story) found() {
	s.allOn()
	s.must(consistency.All, fmt.Sprintf("CREATE KEYSPACE check WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", s.conf.rf))
	s.must(consistency.All, "CREATE TABLE check.t (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0")
}

func (s story) allOn() {
	for _, m := range s.machines {
		time.Sleep(time.Millisecond)
		m.turnOn()
	}
	if !s.ready(s.machines, startBound) {
		s.t.FailNow()
	}
}

func (s story) kill(i int) {
	s.machines[i-1].crash(disk.Cut{Keep: 100})
	time.Sleep(noticed)
}

func (s story) try(level consistency.Level, cql string) history.Result {
	return s.clients()[0].Run(s.t.Context(), &history.Statement{CQL: cql, Level: level})
}

func (s story) must(level consistency.Level, cql string) []string {
	s.t.Helper()
	r := s.try(level, cql)
	if r.Err != nil {
		s.t.Fatalf("%s: %v", cql, r.Err)
	}
	return r.Rows
}

// fill writes partitions of two rows.
func (s story) fill(level consistency.Level, partitions int) {
	for i := range 2 * partitions {
		s.must(level, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, %d, 1)", i/2, i%2))
	}
}

func (s story) status() purge.TableSpace {
	return s.machines[0].alive().running().Space(s.t.Context()).Tables[0]
}

func (s story) wantRows(n int) {
	s.t.Helper()
	if rows := s.must(consistency.All, "SELECT * FROM check.t"); len(rows) != n {
		s.t.Errorf("%d rows, want %d: %v", len(rows), n, rows)
	}
}

func TestPurgeWaitsForWhoMissedDeletions(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 30)
		s.kill(3)
		for p := range 30 {
			s.must(consistency.Quorum, fmt.Sprintf("DELETE FROM check.t WHERE p = %d%s", p, []string{"", " AND c >= 0", " AND c IN (0, 1)"}[p%3]))
		}
		time.Sleep(30 * time.Second)
		if got := s.status(); got.Purged != nil || got.WaitsFor != ip(3) || got.Nodes[0].WaitingRows != 40 {
			s.t.Errorf("while a replica is down: %+v", got)
		}
		s.allOn()
		s.purged()
		s.wantRows(0)
		if got := s.status(); slices.ContainsFunc(got.Nodes, func(n purge.NodeSpace) bool { return n.LiveBytes > 0 }) {
			s.t.Errorf("something is left: %+v", got)
		}
	})
}

func TestPurgeOfWhatExpiredOrWasDropped(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.must(consistency.All, "INSERT INTO check.t (p, c, v) VALUES (0, 0, 1) USING TTL 1000")
		s.purged()
		before := s.status()
		if before.Closed != nil {
			s.t.Errorf("closed with nothing to purge: %+v", before)
		}
		s.must(consistency.All, "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1) USING TTL 2")
		s.must(consistency.All, "UPDATE check.t SET w = 1 WHERE p = 0 AND c = 0")
		s.must(consistency.All, "ALTER TABLE check.t DROP w")
		s.purged()
		s.wantRows(1)
		if after := s.status(); after.Nodes[0].LiveBytes != before.Nodes[0].LiveBytes {
			s.t.Errorf("%+v, and before %+v", after, before)
		}
	})
}

func TestPurgeAndOldTimestamps(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		for i := range 40 { // a program that counts its own, or an import
			s.must(consistency.All, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (0, %d, null) USING TIMESTAMP %d", i, 100-i))
			time.Sleep(300 * time.Millisecond)
		}
		if got := s.status(); !strings.Contains(got.WaitsFor, "old timestamps") {
			s.t.Errorf("%+v", got)
		}
		s.purged()
		if got := s.status().Closed; got == nil || got.UnixMicro() != 100 {
			s.t.Errorf("the horizon is %v, want the newest tombstone's timestamp, 100", got)
		}
		s.must(consistency.All, "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1) USING TIMESTAMP 77")
		s.wantRows(41)
	})
}

func TestPurgeWaitsForHintsThatAreTheOnlyCopy(t *testing.T) {
	tell(t, 1, 1<<20, func(s story) {
		s.must(consistency.All, "DELETE FROM check.t WHERE p = -1")
		s.kill(3)
		s.fill(consistency.Any, 20)
		s.lives.Go(func() { s.unwritten(&fault{kind: kindUnwritten, who: []int{3}, last: 30 * time.Second}) })
		s.allOn()
		s.await(quietBound, "quiet", s.unquiet)
		s.purged()
		s.wantRows(40)
	})
}

func TestPurgeRefusesAnOldCopyOfADirectory(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 1)
		m := s.machines[2]
		s.kill(3)
		old := m.disk.mu.mem
		m.disk.crash(disk.Cut{Keep: 100}) // it goes on with a clone
		s.allOn()
		s.must(consistency.All, "DELETE FROM check.t WHERE p = 0")
		s.purged()
		s.kill(3)
		m.disk.mu.mem = old
		for i := range 2 {
			s.net.Deafen(ip(i+1), rpc.VerbWitness) // who would refuse it first
		}
		m.turnOn()
		l := m.alive()
		m.expect(l, disk.Cut{Keep: 100})
		if <-l.started; !errors.Is(l.mu.err, purge.ErrOutdated) {
			s.t.Errorf("it starts with %v", l.mu.err)
		}
	})
}
