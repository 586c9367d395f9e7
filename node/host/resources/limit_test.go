package resources

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/hardware"
)

// withoutLimit runs the rest of a test as a process that nobody has given a limit, and stops l afterwards.
func withoutLimit(t *testing.T, l *memoryLimit) {
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(math.MaxInt64)
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.current = -1
		debug.SetMemoryLimit(before)
	})
}

func TestTheLimitDoesNotShrinkTheMachine(t *testing.T) {
	withoutLimit(t, &processLimit)
	t.Setenv("GOGC", "100")
	defer func() { slack = nil }()
	BoundGarbage()
	if got, want := debug.SetMemoryLimit(-1), hardware.Local().Shares().Process+int64(len(slack)); got != want {
		t.Errorf("the limit is %d, want %d", got, want)
	}
}

func TestAChosenLimitStays(t *testing.T) {
	var l memoryLimit
	withoutLimit(t, &l)
	t.Setenv("GOMEMLIMIT", "off")
	if l.start(1 << 30); debug.SetMemoryLimit(-1) != math.MaxInt64 {
		t.Error("GOMEMLIMIT=off was overridden")
	}
	t.Setenv("GOMEMLIMIT", "")
	debug.SetMemoryLimit(3 << 30)
	if l.start(1 << 30); debug.SetMemoryLimit(-1) != 3<<30 {
		t.Error("the program's limit was overridden")
	}
}

func TestTheLimitStaysAboveLiveMemory(t *testing.T) {
	const target, outside, live = 96 << 20, 32 << 20, 128 << 20
	var l memoryLimit
	withoutLimit(t, &l)
	collectUntil := func(reached func(limit int64) bool) {
		t.Helper()
		for begun := time.Now(); !reached(debug.SetMemoryLimit(-1)); runtime.GC() { // Cleanups run on their own goroutine.
			if time.Since(begun) > time.Minute {
				t.Fatalf("the limit stays at %d MiB", debug.SetMemoryLimit(-1)>>20)
			}
		}
	}
	runtime.GC()
	l.outside.Store(outside)
	l.start(target)
	table := make([]byte, live)
	collectUntil(func(limit int64) bool { return limit > live+live/leastGarbageShare })
	runtime.KeepAlive(table)
	collectUntil(func(limit int64) bool { return limit == target-outside })
}

func TestTheSlackLeavesAFixedLimitToTheNode(t *testing.T) {
	for _, memory := range []int64{256 << 20, 512 << 20, 1 << 30, 8 << 30} {
		machine := hardware.Machine{Memory: memory, Cores: 2}
		if left := memory - slackFor(machine, true); left < machine.Shares().Process || left == memory {
			t.Errorf("GOMEMLIMIT=%d leaves %d bytes, and the node's parts are sized for %d", memory, left, machine.Shares().Process)
		}
	}
}
