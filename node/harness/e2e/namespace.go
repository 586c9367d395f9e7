package e2e

import (
	"os"
	"os/exec"
	"testing"
)

// InNamespace is the variable that tells a test binary that it runs in a network namespace of its own, and with which nodedb.
const InNamespace = "NODEDB_E2E_BINARY"

// RunInNamespace runs the calling test once more, in a network namespace of its own and with more flags, and gives what it writes.
func RunInNamespace(t *testing.T, flags ...string) string {
	t.Helper()
	Needs(t, "unshare", "util-linux")
	Needs(t, "ip", "iproute2")
	if os.Getuid() != 0 {
		t.Skip("runs in a network of its own, which takes root")
	}
	cmd := exec.Command("unshare", append([]string{"-n", "sh", "-c", `ip link set lo up && exec "$0" "$@"`, os.Args[0], "-test.run=^" + t.Name() + "$", "-test.v",
		"-test.timeout=0"}, flags...)...)
	cmd.Env = append(os.Environ(), InNamespace+"="+Binary)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("in its namespace: %v\n%s", err, out)
	}
	return string(out)
}

func Needs(t *testing.T, tool, debian string) {
	t.Helper()
	if _, err := exec.LookPath(tool); err != nil {
		t.Skipf("runs in a network of its own with %s, which isn't there: install Debian's package %s", tool, debian)
	}
}
