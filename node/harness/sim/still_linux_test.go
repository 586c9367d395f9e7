//go:build amd64 || arm64

package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// The Go runtime has a thread of its own, sysmon, that takes the processor from a goroutine which has run for 10 ms of real time. On a busy machine that
// is any goroutine, since its thread may have been put aside meanwhile; others then run first, and a seed tells another story. Nothing turns that off, so
// the test runs in a child whose sysmon is stopped: with one processor and no sysmon, goroutines run until they wait.

// The runtime also draws random numbers: for the order of maps, select, timers of one instant, math/rand and maphash. It
// derives them all from 16 bytes that the kernel gives each process. The child always gets the same bytes.

// childEnv marks the child.
const childEnv = "NODEDB_SIM_CHILD"

// startStill runs this test binary again, with the arguments given, in such a child, and waits. Where stopping is not allowed it says so and goes on without.
func startStill(ctx context.Context, args []string, out io.Writer) error {
	runtime.LockOSThread() // a tracer is a thread
	defer runtime.UnlockOSThread()
	c, output, err := startChild(ctx, args, true)
	if errors.Is(err, os.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
		fmt.Fprintln(os.Stderr, "sim: ptrace is not allowed here, so not every seed repeats itself:", err)
		c, output, err = startChild(ctx, args, false)
	}
	if err != nil {
		return err
	}
	sysmon := 0
	if c.SysProcAttr.Ptrace {
		if sysmon, err = makeStill(c.Process.Pid); err != nil {
			return errors.Join(fmt.Errorf("ptrace: %w", err), c.Process.Kill())
		}
	}
	// The caller may be such a child itself. A long system call would then hold its only processor, but a pipe does not.
	_, err = io.Copy(out, output)
	if sysmon != 0 { // a thread's end is its tracer's to see, before its process ends
		_, _ = awaitThread(sysmon)
	}
	return errors.Join(err, c.Wait())
}

// startChild starts the process. A traced one waits before its first instruction.
func startChild(ctx context.Context, args []string, traced bool) (c *exec.Cmd, output io.Reader, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, nil, err
	}
	c = exec.CommandContext(ctx, self, args...)
	if output, err = c.StdoutPipe(); err != nil {
		return nil, nil, err
	}
	c.Stderr = c.Stdout
	// world.settle collects the garbage.
	c.Env = append(os.Environ(), fmt.Sprint(childEnv, "=", traced), "GOMAXPROCS=1", "GOGC=off",
		"GODEBUG=asyncpreemptoff=1,memprofilerate=0")
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Ptrace: traced}
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGQUIT) } // it prints where it hangs
	return c, output, c.Start()
}

// makeStill fixes the random bytes of a traced process, and lets it run without the first thread that it starts, which is
// sysmon.
func makeStill(pid int) (sysmon int, err error) {
	status, err := awaitThread(pid)
	if err == nil {
		err = errors.Join(fixRandomBytes(pid), unix.PtraceSetOptions(pid, unix.PTRACE_O_TRACECLONE))
	}
	for err == nil && status.TrapCause() != unix.PTRACE_EVENT_CLONE {
		if err = unix.PtraceCont(pid, 0); err == nil {
			status, err = awaitThread(pid)
		}
	}
	if err != nil {
		return 0, err
	}
	thread, err := unix.PtraceGetEventMsg(pid)
	if err == nil {
		_, err = awaitThread(int(thread)) // a new thread of a traced process begins stopped
	}
	return int(thread), errors.Join(err, unix.PtraceDetach(pid))
}

func awaitThread(id int) (status unix.WaitStatus, err error) {
	for {
		if _, err = unix.Wait4(id, &status, unix.WALL, nil); !errors.Is(err, unix.EINTR) {
			return status, err
		}
	}
}

// fixRandomBytes overwrites the bytes that AT_RANDOM of the auxiliary vector points to; see getauxval(3).
func fixRandomBytes(pid int) error {
	const atRandom = 25
	vector, err := os.ReadFile(fmt.Sprintf("/proc/%d/auxv", pid))
	for pair := range slices.Chunk(vector, 16) {
		if binary.NativeEndian.Uint64(pair) == atRandom {
			_, err = unix.PtracePokeData(pid, uintptr(binary.NativeEndian.Uint64(pair[8:])), []byte("nodedb simulated"))
		}
	}
	return err
}
