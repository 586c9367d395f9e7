package sim

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// copyDisk returns a copy of a machine's disk. The machine goes on with a clone.
func (s story) copyDisk(i int) *disk.MemFS {
	m := s.machines[i-1]
	s.kill(i)
	old := m.disk.mu.mem
	m.disk.crash(disk.Cut{Keep: 100})
	s.allOn()
	time.Sleep(time.Second)
	return old
}

// startDoomed starts a machine whose node may stop by itself, and checks how the start ends.
func (s story) startDoomed(i int, want error) *life {
	s.t.Helper()
	m := s.machines[i-1]
	m.turnOn()
	l := m.alive()
	m.expect(l, disk.Cut{Keep: 100})
	if <-l.started; !errors.Is(l.mu.err, want) {
		s.t.Errorf("start %d of machine %d: %v, want %v", l.number, i, l.mu.err, want)
	}
	time.Sleep(5 * time.Second)
	return l
}

// An old copy of a directory is refused, each time, also when the nodes that recognized it are down.
func TestAnOldCopyIsRefused(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		old := s.copyDisk(3)
		s.kill(3)
		s.machines[2].disk.mu.mem = old
		s.startDoomed(3, peers.ErrOldCopy)
		s.startDoomed(3, peers.ErrOldCopy)
		s.kill(1)
		s.kill(2)
		s.startDoomed(3, peers.ErrOldCopy)
	})
}

func TestACopyFromJustBeforeAStopIsRefused(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		m := s.machines[2]
		old, err := disk.Cut{Keep: 100}.Clone(m.disk.mu.mem)
		s.succeed(err)
		s.succeed(m.off())
		m.disk.mu.mem = old
		s.startDoomed(3, peers.ErrOldCopy)
	})
}

// An old copy that starts before its peers, once or twice, is in no quorum of data or metadata with a peer that knows better.
func TestAnOldCopyThatStartsFirstCountsForNoQuorum(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const claim = "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1) IF NOT EXISTS"
	for starts := 1; starts <= 2; starts++ {
		tell(t, 3, 1, func(s story) {
			old := s.copyDisk(2)
			s.kill(3)
			s.must(consistency.Quorum, claim)
			s.must(consistency.Quorum, "CREATE TABLE check.u (p int PRIMARY KEY)")
			s.kill(1)
			s.kill(2)
			s.machines[1].disk.mu.mem = old
			l := s.startDoomed(2, nil)
			if starts == 2 {
				s.kill(2)
				l = s.startDoomed(2, nil)
			}
			s.startDoomed(3, nil)
			for _, cql := range []string{claim, "SELECT * FROM check.t", "CREATE TABLE check.u (other text PRIMARY KEY)"} {
				if r := s.via(2, cql); r.Err == nil {
					s.t.Errorf("after %d starts, %s gave %q", starts, cql, r.Rows)
				}
			}
			if l.deadBy() == nil {
				s.t.Fatalf("after %d starts, the old copy goes on beside a witness", starts)
			}
			s.startDoomed(2, peers.ErrOldCopy)
		})
	}
}

// Any one member recognizes an old copy, however many there are.
func TestAnyMemberRecognizesAnOldCopy(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for witness := 2; witness <= 5; witness++ {
		tellTopology(t, "a a a a a", 0, "'a': 3", func(s topologyStory) {
			old := s.copyDisk(1)
			for _, m := range s.machines {
				if m.i != witness {
					m.crash(disk.Cut{Keep: 100})
				}
			}
			time.Sleep(noticed)
			s.machines[0].disk.mu.mem = old
			s.startDoomed(1, peers.ErrOldCopy)
		})
	}
}

// Nodes on their own disks serve at once: alone, and with a member that never returns.
func TestNodesRestartWithoutTheirWitnesses(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		for _, m := range s.machines {
			m.crash(disk.Cut{})
		}
		time.Sleep(noticed)
		s.startDoomed(1, nil)
		s.must(consistency.One, "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1)")
		s.startDoomed(3, nil)
		s.must(consistency.Quorum, "INSERT INTO check.t (p, c, v) VALUES (2, 0, 1) IF NOT EXISTS")
		s.must(consistency.Quorum, "CREATE TABLE check.u (p int PRIMARY KEY)")
	})
}

// refused starts a machine, whose node must not run, and has to say why.
func (s story) refused(m *machine, reason string) {
	s.logs = true
	m.turnOn()
	l := m.alive()
	m.expect(l, disk.Cut{Keep: 100})
	time.Sleep(time.Minute)
	path := filepath.Join(s.t.TempDir(), "story")
	saved := s.history.save(path)
	said, err := os.ReadFile(path)
	if runs := l.running() != nil && l.deadBy() == nil; runs || !strings.Contains(string(said), reason) {
		s.t.Errorf("machine %d runs: %t, %v: %s", m.i, runs, errors.Join(saved, err), regexp.MustCompile(`machine.*\n`).FindAll(said, 40))
	}
}

// Row 9.
func TestAWipedDirectoryIsRefused(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		m := s.machines[2]
		s.kill(3)
		m.disk.mu.mem = newDisk(m).mu.mem
		s.refused(m, "--replace")
	})
}

// Row 23.
func TestARemovedNodeIsRefused(t *testing.T) {
	tell(t, 2, 1, func(s story) {
		m := s.machines[2]
		s.destroy(&fault{kind: kindDestroy, who: []int{3}})
		time.Sleep(time.Minute)
		m.mu.closed = false
		s.refused(m, "removed from the cluster")
	})
}

// After one start with a fast clock, the marks are ahead of time. The copy must still not repeat those of its original.
func TestAnOldCopyIsRecognizedAfterAFastBoot(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		s.kill(1)
		s.kill(3)
		s.bootWithClock(2*time.Hour, 2)
		s.bootWithClock(0, 2, 1, 3)
		old := s.copyDisk(2)
		for _, m := range s.machines {
			m.crash(disk.Cut{Keep: 100})
		}
		time.Sleep(noticed)
		s.machines[1].disk.mu.mem = old
		l := s.startDoomed(2, nil)
		if s.startDoomed(3, nil); l.deadBy() == nil {
			t.Error("the old copy goes on beside a witness")
		}
	})
}
