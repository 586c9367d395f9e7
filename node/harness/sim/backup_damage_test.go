package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
)

// A node cannot finish healing while another replica is down.
func TestBackupWhileANodeIsDownAndAnotherHeals(t *testing.T) {
	destination := t.TempDir()
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 20)
		s.play("CREATE TABLE check.u (k int PRIMARY KEY)")
		s.kill(3)
		time.Sleep(noticed)
		if out := s.mustOperate("backup", "--exclude-down", destination); !strings.Contains(out, ip(3)+" is left out") {
			t.Errorf("the backup reports %s", out)
		}
		s.cutOut(2, 0, vnodes.MaxToken)
		s.machines[1].turnOn()
		time.Sleep(2 * noticed)
		s.play("INSERT INTO check.u (k) VALUES (1)")
		_, err := s.operate("backup", "--exclude-down", "--keep", "1", destination)
		if err == nil || !strings.Contains(err.Error(), "lacks:\n  table check.t,") {
			t.Errorf("a backup with one sound replica of check.t: %v", err)
		}
		s.allOn()
		time.Sleep(noticed)
		s.play("DROP KEYSPACE check")
		s.mustOperate("restore", destination)
		s.play("SELECT k FROM check.u => 1")
		s.wantRows(40)
	})
}
