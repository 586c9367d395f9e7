package sim

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// An old copy of a directory is refused, each time; and where nobody is there to tell at its start, as soon as somebody is.
func TestAnOldCopyIsRefused(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		m := s.machines[2]
		s.kill(3)
		old := m.disk.mu.mem
		m.disk.crash(disk.Cut{Keep: 100}) // it goes on with a clone
		s.allOn()
		s.kill(3)
		m.disk.mu.mem = old
		start := func(want error) *life {
			m.turnOn()
			l := m.alive()
			m.expect(l, disk.Cut{Keep: 100})
			if <-l.started; !errors.Is(l.mu.err, want) {
				s.t.Errorf("start %d: %v, want %v", l.number, l.mu.err, want)
			}
			time.Sleep(5 * time.Second)
			return l
		}
		start(node.ErrOldCopy)
		start(node.ErrOldCopy)
		s.kill(1)
		s.kill(2)
		l := start(nil)
		s.machines[0].turnOn()
		if time.Sleep(2 * time.Minute); l.deadBy() == nil {
			s.t.Error("it goes on beside a witness")
		}
		start(node.ErrOldCopy)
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
