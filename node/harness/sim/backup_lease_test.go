package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// backupSnapshots returns the snapshots that backups have left on a node.
func (s story) backupSnapshots(m *machine) (names []string) {
	all, _ := m.alive().fs.List("/data/snapshots") // there is no folder before the first snapshot
	for _, name := range all {
		if strings.HasPrefix(name, "backup-") {
			names = append(names, name)
		}
	}
	return names
}

func TestASlowBackupKeepsItsSnapshots(t *testing.T) {
	testscale.Require(t, testscale.CI)
	destination := t.TempDir()
	tell(t, 3, 1<<20, func(s story) {
		noise := make([]byte, 1<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
		s.must(consistency.All, "CREATE TABLE check.large (k int PRIMARY KEY, v blob)")
		s.must(consistency.All, fmt.Sprintf("INSERT INTO check.large (k, v) VALUES (1, 0x%x)", noise))
		began := time.Now()
		out := s.mustOperate("backup", "--throttle", "4KiB", destination)
		if took := time.Since(began); took < 10*time.Minute || took > 15*time.Minute {
			t.Fatalf("the backup took %s: it needed no renewal, or it began again", took)
		}
		if strings.Contains(out, "left out") {
			t.Errorf("the backup reports %s", out)
		}
	})
}

func TestANodeDeletesTheSnapshotOfABackupThatHasEnded(t *testing.T) {
	testscale.Require(t, testscale.CI)
	destination := t.TempDir()
	tell(t, 3, 1<<20, func(s story) {
		s.play("INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		m, ended := s.machines[2], make(chan error)
		go func() {
			_, err := s.operate("backup", "--throttle", "4KiB", "--exclude-down", destination)
			ended <- err
		}()
		time.Sleep(2 * time.Second)
		m.crash(disk.Cut{Keep: 100})
		s.succeed(<-ended)
		s.allOn()
		if len(s.backupSnapshots(m)) == 0 {
			t.Fatal("the node had no snapshot when it crashed")
		}
		time.Sleep(2 * time.Minute)
		if left := s.backupSnapshots(m); len(left) > 0 {
			t.Errorf("the node still has %v", left)
		}
	})
}

func TestABackupBeginsAgainIfASnapshotIsGone(t *testing.T) {
	testscale.Require(t, testscale.CI)
	destination := t.TempDir()
	tell(t, 3, 1<<20, func(s story) {
		s.play("INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		var expiry sync.WaitGroup
		expiry.Go(func() {
			time.Sleep(2 * time.Second)
			m := s.machines[2]
			names := s.backupSnapshots(m)
			if len(names) != 1 {
				t.Errorf("the node has the snapshots %v", names)
				return
			}
			if err := m.alive().fs.RemoveAll("/data/snapshots/" + names[0]); err != nil {
				t.Error(err)
			}
		})
		out, err := s.operate("backup", "--throttle", "4KiB", destination)
		expiry.Wait()
		if err != nil || strings.Contains(out, "left out") || strings.Contains(out, "damaged") {
			t.Errorf("the backup reports %s; the error is %v", out, err)
		}
	})
}
