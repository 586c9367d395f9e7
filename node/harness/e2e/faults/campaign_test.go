package faults

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// count is how often a row does what it does: so often in the short form, or the campaign's share of the full count.
func count(short, full int) int { return testscale.Count(short, short, full) }

// byTier returns long in a campaign of any scale, and otherwise short.
func byTier[T any](short, long T) T {
	if testscale.AtLeast(testscale.Campaign) {
		return long
	}
	return short
}

// begins is when a row began, to be given to its report.
func begins() time.Time { return time.Now() }

// report says a row's figures in the line that .ci/campaign gathers: row, test, figures, verdict.
func report(t *testing.T, row int, began time.Time, format string, args ...any) {
	t.Helper()
	verdict := "ok"
	if t.Failed() {
		verdict = "FAILED"
	}
	t.Logf("row %d: e2e/%s: %s, %.1f s: %s", row, t.Name(), fmt.Sprintf(format, args...), time.Since(began).Seconds(), verdict)
}

// isolated runs the calling test in a network namespace of its own, where it may drop packets: true inside, where the test goes on; false outside, where
// it has run when this returns.
func isolated(t *testing.T) bool {
	t.Helper()
	if os.Getenv(e2e.InNamespace) != "" {
		return true
	}
	e2e.NeedsFirewall(t)
	for line := range strings.Lines(e2e.RunInNamespace(t)) {
		if _, figures, ok := strings.Cut(line, ": row "); ok {
			t.Logf("row %s", strings.TrimSpace(figures))
		}
	}
	return false
}

// nft changes what the namespace's firewall drops.
func nft(t *testing.T, commands ...string) {
	t.Helper()
	for _, c := range commands {
		if out, err := exec.Command("nft", c).CombinedOutput(); err != nil {
			t.Fatalf("nft %s: %v: %s", c, err, out)
		}
	}
}
