package operations

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// supervised is a process in a session of its own, as under a supervisor.
type supervised struct {
	*testing.T
	cmd *exec.Cmd
	log string
}

// supervise starts a command. terminal becomes its controlling terminal, unless it is nil.
func supervise(t *testing.T, terminal *os.File, args ...string) *supervised {
	t.Helper()
	s := &supervised{t, exec.CommandContext(e2e.Deadline(t, 2*time.Minute), args[0], args[1:]...), filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(s.log)
	s.ok(err)
	s.cmd.Stdout, s.cmd.Stderr, s.cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setsid: true, Setctty: terminal != nil}
	if terminal != nil {
		s.cmd.Stdin = terminal
	}
	s.ok(errors.Join(s.cmd.Start(), log.Close()))
	t.Cleanup(func() { _, _ = s.cmd.Process.Kill(), s.cmd.Wait() })
	return s
}

func (s *supervised) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *supervised) await(text string) {
	s.Helper()
	e2e.Eventually(s.T, func() string {
		log, _ := os.ReadFile(s.log)
		return e2e.Not(strings.Contains(string(log), text), text+" in: "+string(log))
	})
}

func (s *supervised) wantExit(status int, says string) {
	s.Helper()
	if err := s.cmd.Wait(); s.cmd.ProcessState.ExitCode() != status {
		s.Errorf("the process ended with %v, want status %d", err, status)
	}
	s.await(says)
}

func startArguments(data string) []string {
	return []string{e2e.Binary(), "start", "--listen", e2e.NewPrefix() + ".1", "--data", data}
}

func TestHangUp(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	if signal.Ignored(syscall.SIGHUP) { // the tests run under nohup: children inherit what is ignored, and not what is caught
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	t.Run("a service goes on", func(t *testing.T) {
		s := supervise(t, nil, startArguments(t.TempDir())...)
		s.await("node is up")
		s.ok(s.cmd.Process.Signal(syscall.SIGHUP))
		s.await("ignoring SIGHUP")
		s.ok(s.cmd.Process.Signal(syscall.SIGTERM))
		s.wantExit(0, "the drain has ended")
	})
	t.Run("a closed terminal drains the node", func(t *testing.T) {
		master, slave := openTerminal(t)
		s := supervise(t, slave, startArguments(t.TempDir())...)
		s.await("node is up")
		s.ok(master.Close())
		s.wantExit(1, "the drain has ended")
	})
	t.Run("under nohup it goes on", func(t *testing.T) {
		master, slave := openTerminal(t)
		args := startArguments(t.TempDir())
		s := supervise(t, slave, append([]string{"nohup"}, args...)...)
		s.await("node is up")
		s.ok(master.Close())
		e2e.Operate(t, 0, "", "status", args[3])
		s.ok(s.cmd.Process.Signal(syscall.SIGTERM))
		s.wantExit(0, "the drain has ended")
	})
	t.Run("nobody reads the log", func(t *testing.T) {
		args := startArguments(t.TempDir())
		s := supervise(t, nil, append([]string{"bash", "-c", `exec 2> >(:); wait $!; exec "$@"`, "bash"}, args...)...)
		e2e.Eventually(t, func() string {
			out, status := e2e.Run(t, nil, "health", "--host", args[3])
			return e2e.Not(status == 0, out)
		})
		e2e.Operate(t, 0, "", "nodetool", "-h", args[3], "drain")
		s.wantExit(0, "")
	})
}

// inMounts prefixes a command with a script that runs in a mount namespace of its own. There, $0 is dir.
func inMounts(t *testing.T, dir, script string, command []string) []string {
	t.Helper()
	e2e.NeedsRight(t, "a mount namespace", "unshare", "--map-root-user", "--mount", "true")
	return append([]string{"unshare", "--map-root-user", "--mount", "sh", "-c", script + `; exec "$@"`, dir}, command...)
}

func TestAStartOnAFullDisk(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	for name, stop := range map[string]os.Signal{"new": nil, "drained": syscall.SIGTERM, "killed": syscall.SIGKILL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			before, disk := t.TempDir(), t.TempDir()
			if stop != nil {
				s := supervise(t, nil, startArguments(before)...)
				s.await("node is up")
				s.ok(s.cmd.Process.Signal(stop))
				_ = s.cmd.Wait() // by either signal
			}
			fill := `mount -t tmpfs -o size=32m none "$0" && cp -r ` + before + `/. "$0" && cat /dev/zero >"$0/fill" 2>/dev/null`
			s := supervise(t, nil, inMounts(t, disk, fill, startArguments(disk))...)
			s.await("the disk is full")
			begun := time.Now()
			s.ok(s.cmd.Process.Signal(syscall.SIGTERM))
			s.wantExit(1, "stopped before the node was up")
			if took := time.Since(begun); took > 30*time.Second { // the store waits for a minute
				t.Errorf("the stop took %s", took)
			}
		})
	}
}

// The systemd unit restarts a node after status 1, and not after 64.
func TestWhatIsLateGetsARestart(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	late := filepath.Join(t.TempDir(), "late")
	for says, flags := range map[string][]string{
		"no such file":           {"--client-encryption", "required", "--tls-cert", late, "--tls-key", late},
		"encryption_key_file":    {"--encryption-key-file", late},
		"encryption_key_command": {"--encryption-key-command", "false"},
		"tablespace cold":        {"--tablespaces", "cold=" + late},
	} {
		supervise(t, nil, append(startArguments(t.TempDir()), flags...)...).wantExit(1, says)
	}
	dir := t.TempDir()
	readOnly := `mount -t tmpfs -o ro none "$0"`
	supervise(t, nil, inMounts(t, dir, readOnly, append(startArguments(dir), "--secure"))...).wantExit(1, "read-only")
	fstab := `mount -t tmpfs none /etc && echo "UUID=1 $0 xfs nofail" >/etc/fstab`
	supervise(t, nil, inMounts(t, dir, fstab, startArguments(dir))...).wantExit(1, "not mounted")
}

// The hook waits for 30 seconds. Its host name is no pod's, so it calls no API server.
func TestThePreStopHookEndsAFrozenNode(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	t.Parallel()
	e2e.NeedsRight(t, "a PID namespace", "unshare", "--pid", "--fork", "--mount-proc", "true")
	args := startArguments(t.TempDir())
	s := supervise(t, nil, append([]string{"unshare", "--pid", "--kill-child", "--mount-proc"}, args...)...)
	s.await("node is up")
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", s.cmd.Process.Pid))
	s.ok(err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(children)))
	s.ok(err)
	hook := []string{
		"nsenter", "-t", strconv.Itoa(pid), "--pid", "--mount", "unshare", "--uts", "sh", "-c", `hostname nopod && exec "$@"`, "sh",
		"env", "KUBERNETES_SERVICE_HOST=127.0.0.1", "NODEDB_LISTEN=" + args[3], e2e.Binary(), "decommission", "--if-scaled-down",
	}
	supervise(t, nil, hook...).wantExit(1, "StatefulSet")
	e2e.Operate(t, 0, "", "status", args[3])
	s.ok(syscall.Kill(pid, syscall.SIGSTOP))
	supervise(t, nil, hook...).wantExit(1, "the node was ended")
	s.wantExit(2, "SIGQUIT")
}
