package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestBackupWhileADatacenterIsDown(t *testing.T) {
	testscale.Require(t, testscale.CI)
	destination := t.TempDir()
	tellTopology(t, "a a b", 0, "'a': 2, 'b': 1", func(s topologyStory) {
		s.play(`
			CREATE KEYSPACE far WITH replication = {'class': 'NetworkTopologyStrategy', 'b': 1}
			CREATE TABLE far.t (k int PRIMARY KEY)
			INSERT INTO far.t (k) VALUES (1)
			CREATE TABLE check.u (k int PRIMARY KEY)`)
		s.mustOperate("backup", destination)
		s.machines[2].crash(disk.Cut{Keep: 100})
		time.Sleep(time.Minute)
		s.play("INSERT INTO check.u (k) VALUES (2)")
		refused := func(want string, flags ...string) {
			if _, err := s.operate("backup", append(flags, destination)...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("a backup with %s: %v, want %q", flags, err, want)
			}
		}
		refused("pass --exclude-datacenter b", "--exclude-node", ip(3))
		refused(ip(3) + " is down")
		refused(`no datacenter "c"`, "--exclude-datacenter", "c")
		if out := s.mustOperate("backup", "--exclude-datacenter", "b", "--keep", "1", destination); !strings.Contains(out, "not backed up: far.t") {
			t.Errorf("the backup reports %s", out)
		}
		s.allOn()
		time.Sleep(time.Minute)
		s.play("DROP KEYSPACE far\nDROP KEYSPACE check")
		s.mustOperate("restore", destination)
		s.play("SELECT k FROM far.t => 1\nSELECT k FROM check.u => 2")
	})
}
