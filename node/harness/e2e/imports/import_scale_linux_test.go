package imports

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

type importCost struct {
	wall, cpu time.Duration
	bytes     int64 // the most resident memory
}

func measureImport(t *testing.T, rows int, args ...string) importCost {
	t.Helper()
	cmd, began := exec.CommandContext(t.Context(), e2e.Binary(), append([]string{"import"}, args...)...), time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), fmt.Sprintf(" %d rows ", rows)) {
		t.Fatalf("import %s of %d rows: %v\n%s", args, rows, err, out)
	}
	state := cmd.ProcessState
	cost := importCost{time.Since(began), state.UserTime() + state.SystemTime(), int64(state.SysUsage().(*syscall.Rusage).Maxrss) << 10}
	t.Logf("%d rows %s: %s, %s of CPU, %d MB", rows, args[2:], cost.wall, cost.cpu, cost.bytes/1e6)
	return cost
}

// TestImportScale shows that memory does not grow with a partition, and time no faster than its rows and ranges.
func TestImportScale(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	t.Run("memory", func(t *testing.T) {
		const rows = 1_000_000
		dir, to := t.TempDir(), e2e.StartCluster(t, 1).Nodes[0]
		putSchema(t, dir, "scale.large", "v blob")
		value := withLength(nil, strings.Repeat("0123456789", 100))
		handmade{dir: dir, columns: []string{"v", marshalPackage + "BytesType"}}.write(t, func(h *handmade) {
			for c := range rows {
				h.row(c, writtenAt, 0, value)
			}
		})
		for _, args := range [][]string{{dir, to.Address}, {dir, to.Address, "--verify"}} {
			if cost := measureImport(t, rows, args...); cost.bytes >= 300e6 {
				t.Errorf("a partition of 1 GB took %d MB", cost.bytes/1e6)
			}
		}
	})
	t.Run("time", func(t *testing.T) {
		cost := func(rows int) importCost {
			dir, to := t.TempDir(), e2e.StartCluster(t, 1).Nodes[0]
			putSchema(t, dir, "scale.ranges", "v int")
			handmade{dir: dir}.write(t, func(h *handmade) {
				for i := range 2 * rows {
					h.row(2*i, writtenAt, 0, intValue(i))
				}
			})
			handmade{dir: dir, generation: "2"}.write(t, func(h *handmade) { // deletes every other row
				for i := range rows {
					h.deleteRange(4*i+1, 4*i+2, writtenAt+1)
				}
			})
			return measureImport(t, rows, dir, to.Address)
		}
		if small, large := cost(40_000), cost(400_000); large.wall > 12*small.wall {
			t.Errorf("ten times the rows and range deletions took %s, after %s", large.wall, small.wall)
		}
	})
}
