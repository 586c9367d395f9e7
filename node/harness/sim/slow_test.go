package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
)

// slowFirstNode gives all calls from and to the first node a duration, except heartbeats. It raises the timeouts as an
// operator would.
func (s story) slowFirstNode(roundTrip time.Duration) {
	s.reconfigure(func(c *config.Config) {
		c.WriteRequestTimeout, c.ReadRequestTimeout = config.Duration(time.Minute), config.Duration(time.Minute)
		c.RangeRequestTimeout = config.Duration(time.Minute)
	})
	s.must(consistency.All, "SELECT v FROM check.t") // after a start, nodes meet with their first request
	s.net.SetWork(func(host string, verb rpc.Verb, _ int) time.Duration {
		if host != ip(1) || verb == verbBeat {
			return 0
		}
		return roundTrip / 2
	})
}

// Some ballots are too old when they arrive, and each vote stays open for longer than acceptor.VoteAge.
func TestSlowRoundsCommitWithoutConflicts(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("ALTER TABLE check.t WITH transactional_mode = 'mixed_reads'")
		c := s.follow()
		s.slowFirstNode(1600 * time.Millisecond)
		var others sync.WaitGroup
		var done atomic.Bool
		others.Go(func() { // This keeps the publisher busy, which raises the floor.
			for ; !done.Load(); time.Sleep(200 * time.Millisecond) {
				for p := 10; p < 14; p++ {
					s.via(1, fmt.Sprintf("UPDATE check.t SET v = 1 WHERE p = %d AND c = 9 IF v != 2", p))
				}
			}
		})
		stop := func() {
			done.Store(true)
			others.Wait()
		}
		defer stop()
		s.must(consistency.Quorum, firstLWT)
		s.must(consistency.Quorum, "BEGIN TRANSACTION UPDATE check.t SET v = 2 WHERE p = 2 AND c = 1; "+
			"UPDATE check.t SET v = 3 WHERE p = 3 AND c = 1; COMMIT TRANSACTION")
		if s.metric(1, "transactions_retries_total") == 0 {
			t.Error("no ballot was too old, so the test proves nothing")
		}
		if n := s.metric(1, "transactions_conflicts_total"); n > 0 {
			t.Errorf("%d conflicts, although no other client writes these rows", n)
		}
		for i := 1; i <= 3; i++ {
			if s.metric(i, "transactions_recovered_commits_total")+s.metric(i, "transactions_recovered_aborts_total") > 0 {
				t.Errorf("node %d has recovered a transaction whose coordinator was still working", i)
			}
		}
		stop()
		c.mustCatchUp(2)
		c.wantEvents(len(c.events), 0)
	})
}

// Each prepare of an LWT leaves its coordinator after the floor has passed the time at which its ballot was chosen.
func TestASlowLWTOfALoggedTableCommits(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		const key = "slow"
		p, prepares := binary.BigEndian.Uint32([]byte(key)), 0
		s.tap = func(from *simnet.Node, call *rpc.Call) {
			if call.Verb != rpc.VerbPaxosPrepare || from.Addr() != address(1) || !bytes.Contains(call.Body, []byte(key)) {
				return
			}
			prepares++
			for range 8 { // These keep the publisher busy, which raises the floor.
				s.via(1, fmt.Sprintf("UPDATE check.t SET v = 1 WHERE p = %d AND c = 9", p))
				time.Sleep(100 * time.Millisecond)
			}
		}
		s.reconfigure(func(c *config.Config) { c.WriteRequestTimeout = config.Duration(20 * time.Second) })
		c := s.follow()
		c.mustCatchUp(2)
		const lost = "coordinator_contended_total"
		before := s.metric(1, lost)
		s.must(consistency.Quorum, fmt.Sprintf("UPDATE check.t SET v = 1 WHERE p = %d AND c = 1 IF v = null", p))
		if n := s.metric(1, lost) - before; prepares < 3 || prepares > 4 || n > 0 {
			t.Errorf("%d prepares and %d lost rounds, want two attempts and no conflict", prepares, n)
		}
		c.mustCatchUp(2)
		c.wantEvents(8*prepares+1, 0)
	})
}

// The scan requires a snapshot, and COMMIT waits for the open writes of all replicas. Each first gives a call a second or two.
func TestASlowSerializableScanCommits(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("ALTER TABLE check.t WITH transactional_mode = 'full'\nINSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		s.slowFirstNode(2400 * time.Millisecond)
		s.commit(0, "serializable", "SELECT count(*) FROM check.t", "UPDATE check.t SET v = 2 WHERE p = 1 AND c = 1")
		s.play("SELECT v FROM check.t WHERE p = 1 => 2")
	})
}
