package operations

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The first node of a cluster that has grown has no other node in its join list.
func TestAFirstNodeThatLostItsDiskStops(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, ctx := e2e.StartCluster(t, 1), e2e.Deadline(t, 2*time.Minute)
	first, second := c.Nodes[0], c.Plan()
	e2e.Start(t, c, second)
	e2e.AllUp(t, ctx, second, 2)
	e2e.Kill(t, first)
	if err := os.RemoveAll(filepath.Join(first.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	for range 2 { // as a supervisor would
		out, status := e2e.Run(t, nil, "start", "--listen", first.Address, "--data", filepath.Join(first.Dir, "data"))
		if status == 0 || !strings.Contains(out, "--join "+second.Address) {
			t.Errorf("status %d: %s", status, out)
		}
	}
}
