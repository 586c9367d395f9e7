package sim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/damage"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
)

const (
	diskReserve = 256 << 20
	onlyCopy    = "INSERT INTO check.t (p, c, v) VALUES (100, 0, 1)"
	onlyCopyRow = "SELECT v FROM check.t WHERE p = 100"
)

// damageWithOnlyCopies runs statements that only machine 1 gets, kills it, damages a file there, and starts the others.
// REQUIRES: the story keeps no hints.
func (s story) damageWithOnlyCopies(kind damage.Kind, statements ...string) {
	m := s.machines[0]
	s.kill(2)
	s.kill(3)
	for _, cql := range statements {
		s.must(consistency.One, cql)
	}
	s.succeed(m.off()) // which writes them to SSTables
	m.turnOn()
	time.Sleep(healedIn)
	for range 20 { // these fill the commit log, and the damage may take them
		s.must(consistency.One, "DELETE FROM check.t WHERE p = 101")
	}
	s.kill(1)
	for _, f := range m.files(kind) {
		s.succeed(disk.FlipBit(m.disk.mu.mem, f.Path, 0.5))
	}
	s.machines[1].turnOn()
	s.machines[2].turnOn()
	time.Sleep(noticed)
}

// leaveFree sets the free space of a disk that has a set-aside store. It takes effect at the next start.
func (s story) leaveFree(bytes uint64) {
	for _, m := range s.machines {
		m.disk.besideOldStore.Store(bytes)
	}
}

func (s story) wantOldStore(kept bool) {
	s.t.Helper()
	if files := s.machines[0].files(damage.SetAside); (len(files) > 0) != kept {
		s.t.Errorf("the old store has %d files; want it kept: %t", len(files), kept)
	}
}

func TestSelfReplacementKeepsOnlyCopies(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, c := range map[string]struct {
		kind damage.Kind
		free uint64
		kept bool
	}{
		"with room":         {damage.Manifest, diskReserve + 1<<20, true},
		"without room":      {damage.WAL, diskReserve + 1000, false},
		"below the reserve": {damage.WAL, diskReserve - 1000, false},
	} {
		t.Run(name, func(t *testing.T) {
			tell(t, 3, 1, func(s story) {
				s.fill(consistency.All, 5)
				s.closePast()
				s.fillCold()
				s.leaveFree(c.free)
				s.reconfigure(withoutRepair)
				s.damageWithOnlyCopies(c.kind, onlyCopy, "DELETE FROM check.t WHERE p = 1")
				s.machines[0].turnOn()
				time.Sleep(healedIn)
				s.wantOldStore(c.kept)
				s.wantFinding(2, "The other replicas have all of its readable rows")
				s.aloneHas(1, "SELECT * FROM check.t", 9)
			})
		})
	}
}

// An earlier checkpoint stands for the files that damage has uncovered.
func TestSelfReplacementBringsNoPurgedRowBack(t *testing.T) {
	for _, reopened := range []bool{false, true} {
		tell(t, 3, 1, func(s story) {
			s.fill(consistency.All, 10)
			s.kill(1)
			m := s.machines[0]
			e, err := storage.OpenToScrub(core.Options{FS: m.disk.mu.mem, Dir: "/data/store"})
			s.succeed(err)
			s.succeed(errors.Join(e.Flush(s.t.Context()), e.Checkpoint("/data/earlier", []row.StorageID{1}), e.Close()))
			s.allOn()
			s.must(consistency.All, "DELETE FROM check.t WHERE p IN (1, 2, 3)")
			s.purged()
			s.kill(1)
			finding := "The other replicas have all of its readable rows"
			if reopened {
				s.wantThrough(2, consistency.Quorum, "DELETE FROM check.t USING TIMESTAMP 5 WHERE p = 1")
				finding = "rows of check.t with timestamps before its last tombstone purge"
			}
			s.flipLargest(1, damage.Manifest, 0.5)
			s.succeed(disk.MakeDir(m.disk.mu.mem, "/data/snapshots"))
			s.succeed(m.disk.mu.mem.Rename("/data/earlier", "/data/snapshots/"+integrity.SalvagePrefix+"1"))
			m.turnOn()
			time.Sleep(healedIn)
			s.wantFinding(2, finding)
			s.wantRows(14)
		})
	}
}

// The other replicas refuse the rows, because their disks are full. The node restarts meanwhile, with an encryption key.
func TestSelfReplacementWaitsForItsHandover(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		for _, m := range s.machines {
			s.succeed(disk.MakeDir(m.disk.mu.mem, "/cold"))
		}
		withTablespace := func(c *config.Config) {
			withoutRepair(c)
			c.Tablespaces = []string{"cold=/cold"}
		}
		s.leaveFree(diskReserve - 1000)
		s.reconfigure(withTablespace)
		s.must(consistency.All, "ALTER TABLE check.t WITH tablespace = 'cold'")
		s.damageWithOnlyCopies(damage.WAL, onlyCopy)
		m := s.machines[0]
		if files, err := m.disk.mu.mem.List("/cold/store"); len(files) == 0 {
			s.t.Fatal("the tablespace is empty:", err)
		}
		s.wantThrough(2, consistency.Quorum, "DELETE FROM check.t WHERE p = 1") // a purge would pass the only copy
		s.machines[1].disk.full.Store(true)
		s.machines[2].disk.full.Store(true)
		time.Sleep(noticed)
		m.turnOn()
		time.Sleep(healedIn)
		s.wantFinding(2, "Keep that folder")
		s.kill(1)
		s.kill(3)
		s.configure = func(_ *machine, c *config.Config) {
			withTablespace(c)
			c.EncryptionKeyFile = "testdata/key.txt"
		}
		s.machines[1].disk.full.Store(false)
		s.machines[2].disk.full.Store(false)
		m.turnOn()
		time.Sleep(3 * healedIn)
		s.wantThrough(2, consistency.One, onlyCopyRow, "1")
		s.wantOldStore(true) // machine 3 is down
		s.machines[2].turnOn()
		time.Sleep(2 * healedIn)
		s.wantOldStore(false)
		if left, _ := m.disk.mu.mem.List("/cold/damaged"); len(left) > 0 {
			s.t.Error("the tablespace still has", left)
		}
		s.aloneHas(1, onlyCopyRow, 1)
	})
}

func TestSelfReplacementSurvivesPowerLoss(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for n := range testscale.Count(1, 4, 16) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			tell(t, 3, 1, func(s story) {
				s.leaveFree(diskReserve - 1000)
				s.reconfigure(withoutRepair)
				s.damageWithOnlyCopies(damage.WAL, onlyCopy)
				m := s.machines[0]
				m.turnOn()
				for begun := time.Now(); len(m.files(damage.SetAside)) == 0 && time.Since(begun) < healedIn; {
					time.Sleep(5 * time.Millisecond)
				}
				time.Sleep(time.Duration(n*n) * 10 * time.Millisecond)
				m.crash(disk.Cut{})
				time.Sleep(noticed)
				m.turnOn()
				time.Sleep(healedIn)
				s.wantOldStore(false)
				s.wantFinding(2, "has deleted its damaged store")
				s.wantThrough(2, consistency.All, onlyCopyRow, "1")
			})
		})
	}
}
