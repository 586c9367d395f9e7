package backup

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func niceOf(t *testing.T, pid int) int {
	t.Helper()
	priority, err := unix.Getpriority(unix.PRIO_PROCESS, pid)
	if err != nil {
		t.Fatal(err)
	}
	return 20 - priority // the system call returns no negative number
}

// A command at nice 19 got under 1% of a core beside four busy processes.
func TestOnlyScheduledBackupsYield(t *testing.T) {
	before := niceOf(t, os.Getpid())
	if before >= niceness {
		t.Skipf("the test itself runs at nice %d", before)
	}
	missing := filepath.Join(t.TempDir(), "missing")
	if err := RunCommand(t.Context(), io.Discard, []string{"nodedb", "restore", "--host", "127.0.0.1:1", missing}); err == nil {
		t.Fatal("a restore without a node succeeded")
	}
	child := exec.CommandContext(t.Context(), "cat")
	input, err := child.StdinPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = input.Close(), child.Wait() }()
	yield(child.Process.Pid)
	if own, its := niceOf(t, os.Getpid()), niceOf(t, child.Process.Pid); own != before || its != niceness {
		t.Errorf("a command runs at nice %d, and a scheduled backup at %d; want %d and %d", own, its, before, niceness)
	}
}
