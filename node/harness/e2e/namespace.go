package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// InNamespace is the variable that tells a test binary that it runs in a network namespace of its own, and with which nodedb.
const InNamespace = "NODEDB_E2E_BINARY"

// RunInNamespace runs the calling test once more, in a network namespace of its own and with more flags, and gives what it writes.
func RunInNamespace(t *testing.T, flags ...string) string {
	t.Helper()
	Needs(t, "unshare", "util-linux")
	Needs(t, "ip", "iproute2")
	NeedsRight(t, "a network namespace", "unshare", "-n", "ip", "link", "set", "lo", "up")
	cmd := exec.Command("unshare", append([]string{"-n", "sh", "-c", `ip link set lo up && exec "$0" "$@"`, os.Args[0], "-test.run=^" + t.Name() + "$", "-test.v",
		"-test.timeout=0"}, flags...)...)
	cmd.Env = append(os.Environ(), InNamespace+"="+Binary())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("in its namespace: %v\n%s", err, out)
	} else if !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Skipf("it did not run in its namespace: %q", out)
	}
	return string(out)
}

// Needs skips a test unless a program is installed. .ci/results.py knows the first words of the reason.
func Needs(t *testing.T, tool, debian string) {
	t.Helper()
	if _, err := exec.LookPath(tool); err != nil {
		t.Skipf("this machine lacks %s: install Debian's package %s", tool, debian)
	}
}

// NeedsRight skips a test unless a harmless command succeeds. Even root lacks many rights in a container.
// .ci/results.py knows the first words of the reason.
func NeedsRight(t *testing.T, what, program string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Skipf("this machine refuses %s: %v: %s", what, err, out)
	}
}

// NeedsFirewall skips a test unless it can use nftables in a network namespace of its own.
func NeedsFirewall(t *testing.T) {
	t.Helper()
	Needs(t, "unshare", "util-linux")
	Needs(t, "nft", "nftables")
	NeedsRight(t, "nftables in a network namespace", "unshare", "-n", "nft", "add", "table", "ip", "probe")
}
