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
func TestAFirstNodeThatLostItsDiskSaysSo(t *testing.T) {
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
	e2e.Launch(t, first)
	e2e.AwaitLog(t, ctx, first, "--replace "+first.Address)

	e2e.Kill(t, first)
	first.Flags = map[string]string{"join": second.Address, "replace": first.Address}
	if err := first.Start(ctx); err == nil || !strings.Contains(e2e.ReadLog(t, first), "cannot replace a member") {
		t.Errorf("a replacement with the new cluster's directory gets %v, and logs: %s", err, e2e.ReadLog(t, first))
	}
}
