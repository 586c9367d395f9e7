package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	faultpoint "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// noHints is a limit on hints that none fits into.
const noHints = 1

// follow gives check.t a log of one stream and a history, and returns a consumer.
func (s story) follow() *consumer {
	s.play("ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 1} AND history = '1h' AND gc_grace_seconds = 864000")
	s.play("ALTER TABLE check.t ADD filler text")
	return &consumer{s: s, table: "check.t", position: "earliest"}
}

func (s story) isolateFirst() {
	s.net.Partition([]string{ip(1)}, []string{ip(2), ip(3)})
	time.Sleep(noticed)
}

// wantEvents checks how many events the consumer has had, and how many of them were late.
func (c *consumer) wantEvents(all, late int) {
	c.s.t.Helper()
	onTime := slices.DeleteFunc(slices.Clone(c.events), func(e changefeed.Event) bool { return e.Source.Late })
	if len(c.events) != all || len(c.events)-len(onTime) != late {
		c.s.t.Errorf("%d events, %d of them late; want %d and %d", len(c.events), len(c.events)-len(onTime), all, late)
	}
}

// The watermark passes a write that only an isolated node has. Its hints reach the other replicas at different times.
func TestALateWriteAppearsOnce(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		c := s.follow()
		s.isolateFirst()
		s.must(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		time.Sleep(time.Second)
		before := time.Now()
		for range 2 { // whole pages of the log lie between the write's time and its place
			s.via(1, "UPDATE check.t SET filler = '"+strings.Repeat("x", 300_000)+"' WHERE p = 2 AND c = 0")
			c.mustCatchUp(2)
		}
		c.wantEvents(2, 0)
		s.net.HealAll()
		s.net.Deafen(ip(3), rpc.VerbWrite)
		time.Sleep(30 * time.Second)
		c.mustCatchUp(3)
		c.wantEvents(3, 1)
		s.net.HealAll()
		s.await(quietBound, "quiet", s.unquiet)
		time.Sleep(5 * time.Second)
		c.mustCatchUp(1)
		c.wantEvents(3, 1)
		c.wantPast(before)
	})
}

func TestAWriteThatWasOnlyAHintIsLogged(t *testing.T) {
	tell(t, 1, 1<<20, func(s story) {
		c := s.follow()
		s.kill(2)
		for p := range 12 {
			s.must(consistency.Any, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 0)", p))
		}
		s.allOn()
		s.await(quietBound, "quiet", s.unquiet)
		time.Sleep(5 * time.Second)
		c.mustCatchUp(1)
		c.wantCopy()
	})
}

func TestAPublishedWriteCanBeReadAtQuorum(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, noHints, func(s story) {
		c := s.follow()
		s.net.Deafen(ip(2), rpc.VerbWrite)
		s.net.Deafen(ip(3), rpc.VerbWrite)
		s.must(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		time.Sleep(10 * time.Millisecond)
		s.net.HealAll()
		c.mustCatchUp(2)
		c.wantEvents(1, 0)
		s.kill(1)
		read := history.Statement{CQL: "SELECT v FROM check.t WHERE p = 1", Level: consistency.Quorum}
		if r := s.clients()[1].Run(s.t.Context(), &read); len(r.Rows) != 1 {
			s.t.Errorf("the other replicas have %q (%v)", r.Rows, r.Err)
		}
	})
}

// Each node in turn is the only replica of some writes, and dies before they are published.
func TestTheWatermarkWaitsForEveryRange(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 1, noHints, func(s story) {
		c := s.follow()
		for victim := 1; victim <= 3; victim++ {
			s.fill(consistency.One, 10)
			s.kill(victim)
			s.allOn()
			time.Sleep(10 * time.Second)
		}
		c.mustCatchUp(1)
		c.wantEvents(3*10*2, 0)
	})
}

func TestALateWriteDoesNotOutliveATruncate(t *testing.T) {
	tell(t, 3, noHints, func(s story) {
		c := s.follow()
		s.isolateFirst()
		s.must(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		if r := s.via(1, "TRUNCATE check.t"); r.Err != nil {
			s.t.Fatal(r.Err)
		}
		c.mustCatchUp(2)
		c.wantEvents(1, 0)
		s.net.HealAll()
		time.Sleep(30 * time.Second)
		c.mustCatchUp(2)
		c.wantCopy()
	})
}

// More waits than fits into a batch or a page: first on time, then late while other writes are on time.
func TestABacklogIsPublishedInBatches(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, noHints, func(s story) {
		c := s.follow()
		written := 0
		write := func(level consistency.Level, count, size int, pause time.Duration) {
			for range count {
				written++
				s.must(level, fmt.Sprintf("UPDATE check.t SET filler = '%s' WHERE p = %d AND c = 0", strings.Repeat("x", size), written))
				time.Sleep(pause)
			}
		}
		write(consistency.Quorum, 20, 100_000, 0)
		c.mustCatchUp(2)
		c.wantEvents(20, 0)
		s.isolateFirst()
		write(consistency.One, 20, 100_000, 0)
		c.mustCatchUp(2)
		s.net.HealAll()
		write(consistency.One, 80, 20_000, 100*time.Millisecond)
		time.Sleep(10 * time.Second)
		c.mustCatchUp(3)
		again := &consumer{s: s, table: c.table, position: "earliest"}
		if again.mustCatchUp(1); len(c.events) != written || len(again.events) != written {
			s.t.Errorf("%d writes gave %d events, and %d when they were read again", written, len(c.events), len(again.events))
		}
	})
}

// The log stands still, because two nodes do not answer its publisher. Meanwhile the only replica of some writes
// is told to leave.
func TestUnpublishedWritesLeaveWithTheirRange(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "dc1 dc1 dc1 dc1", 0, "'dc1': 1", func(s topologyStory) {
		s.play("ALTER TABLE check.t ADD w int\nTRUNCATE check.t")
		c := s.follow()
		s.net.Deafen(ip(2), rpc.VerbChanges)
		s.net.Deafen(ip(3), rpc.VerbChanges)
		for p := range 30 {
			s.must(consistency.One, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 0)", p))
		}
		s.ok(s.decommission(1, 4))
		time.Sleep(aMove)
		s.net.HealAll()
		time.Sleep(2 * aMove)
		s.wantGone(4, true)
		c.mustCatchUp(1)
		c.wantEvents(30, 0)
	})
}

const firstLWT = "UPDATE check.t SET v = 1 WHERE p = 1 AND c = 1 IF v = null"

// A coordinator whose clock is behind begins an LWT with a ballot that the watermark has passed.
func TestAnLWTOfASlowClockIsNotLate(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		c := s.follow()
		s.machines[0].skew.Store(int64(-4 * time.Second))
		time.Sleep(5 * time.Second)
		// Each of these would raise its clock.
		s.net.Deafen(ip(1), rpc.VerbChanges, rpc.VerbRead, rpc.VerbWrite, rpc.VerbPaxosPrepare, rpc.VerbPaxosAccept, rpc.VerbPaxosCommit)
		c.mustCatchUp(2)
		s.net.HealAll()
		s.net.Deafen(ip(1), rpc.VerbChanges)
		s.must(consistency.Quorum, firstLWT)
		s.net.HealAll()
		c.mustCatchUp(2)
		c.wantEvents(1, 0)
	})
}

// Each prepare of a transaction takes longer to arrive than the watermark lags behind the clock.
func TestASlowTransactionOfALoggedTableCommits(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("ALTER TABLE check.t WITH transactional_mode = 'mixed_reads'")
		c, attempts := s.follow(), 0
		disable, err := faultpoint.Enable("txn/ballot-chosen", func() error {
			attempts++
			for range 8 { // These keep the publisher busy, which raises the floor.
				s.via(1, "UPDATE check.t SET v = 1 WHERE p = 9 AND c = 9 IF v != 2")
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		})
		s.succeed(err)
		defer disable()
		s.must(consistency.Quorum, "BEGIN TRANSACTION UPDATE check.t SET v = 2 WHERE p = 2 AND c = 1; "+
			"UPDATE check.t SET v = 3 WHERE p = 3 AND c = 1; COMMIT TRANSACTION")
		if c.mustCatchUp(2); attempts != 2 {
			t.Errorf("%d attempts, want one that is refused and one that commits", attempts)
		}
		c.wantEvents(8*attempts+2, 0)
	})
}

// Only one replica has accepted an LWT when all nodes lose power. It is finished or dropped before the watermark
// passes it, and not by a later read.
func TestAnLWTThatARestartInterruptsIsNotLate(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		c := s.follow()
		s.net.Deafen(ip(2), rpc.VerbPaxosAccept)
		s.net.Deafen(ip(3), rpc.VerbPaxosAccept)
		var client sync.WaitGroup
		client.Go(func() { s.via(0, firstLWT) })
		time.Sleep(100 * time.Millisecond)
		for _, m := range s.machines {
			m.crash(disk.Cut{})
		}
		client.Wait()
		s.net.HealAll()
		s.allOn()
		c.mustCatchUp(2)
		rows := s.must(consistency.Serial, "SELECT v FROM check.t WHERE p = 1")
		time.Sleep(10 * time.Second)
		c.mustCatchUp(2)
		c.wantEvents(len(rows), 0)
	})
}
