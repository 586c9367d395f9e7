package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// The only copy of some rows moves as files, slowly, to machines that lose power again and again, while rows are deleted. No life is long enough to copy all: it
// ends only if each goes on where the last one stopped.
func TestFilesOutlastPowerLosses(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 1, 1<<20, func(s story) {
		const partitions = 400
		s.fill(consistency.All, partitions)
		leaving := s.machines[2]
		s.conf.stream = 256
		s.kill(3)
		s.allOn()
		id, _ := memberAt(leaving.alive().running(), ip(3))
		if err := leaving.alive().running().Decommission(s.t.Context(), id, false); err != nil {
			s.t.Fatal(err)
		}
		lives := 0
		for ; len(s.machines[0].alive().running().Status().Nodes) == 3; lives++ {
			if lives == 20 {
				s.t.Fatal("the move doesn't end")
			}
			for _, m := range s.machines[:2] {
				m.crash(disk.Cut{})
				m.turnOn()
				time.Sleep(time.Millisecond)
			}
			time.Sleep(20 * time.Second)
			s.must(consistency.All, fmt.Sprintf("DELETE FROM check.t WHERE p = %d", lives))
		}
		if s.t.Log(lives, "lives"); lives < 3 {
			s.t.Error("the throttle did not hold")
		}
		s.wantRows(2 * (partitions - lives))
	})
}
