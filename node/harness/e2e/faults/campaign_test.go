package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// count is how often a row does what it does: so often in the short form, or the campaign's share of the full count.
func count(short, full int) int { return testscale.Count(short, short, full) }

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

// inNamespace is the variable that tells a test binary that it runs in a network namespace of its own, and with which nodedb.
const inNamespace = "NODEDB_E2E_BINARY"

// isolated runs the calling test in a network namespace of its own, where it may drop packets: true inside, where the test goes on; false outside, where
// it has run when this returns.
func isolated(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inNamespace) != "" {
		return true
	}
	needs(t, "nft", "nftables")
	for line := range strings.Lines(runInNamespace(t)) {
		if _, figures, ok := strings.Cut(line, ": row "); ok {
			t.Logf("row %s", strings.TrimSpace(figures))
		}
	}
	return false
}

// runInNamespace runs the calling test once more, in a network namespace of its own and with more flags, and gives what it writes.
func runInNamespace(t *testing.T, flags ...string) string {
	t.Helper()
	needs(t, "unshare", "util-linux")
	needs(t, "ip", "iproute2")
	if os.Getuid() != 0 {
		t.Skip("runs in a network of its own, which takes root")
	}
	cmd := exec.Command("unshare", append([]string{"-n", "sh", "-c", `ip link set lo up && exec "$0" "$@"`, os.Args[0], "-test.run=^" + t.Name() + "$", "-test.v",
		"-test.timeout=0"}, flags...)...)
	cmd.Env = append(os.Environ(), inNamespace+"="+binary)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("in its namespace: %v\n%s", err, out)
	}
	return string(out)
}

func needs(t *testing.T, tool, debian string) {
	t.Helper()
	if _, err := exec.LookPath(tool); err != nil {
		t.Skipf("runs in a network of its own with %s, which isn't there: install Debian's package %s", tool, debian)
	}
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

// pass lets time go by while a fault lasts: there is nothing else to wait for.
func pass(long time.Duration) { <-time.After(long) }
