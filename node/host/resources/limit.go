package resources

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
)

const (
	// leastGarbageShare is the part of the live heap that the limit always leaves for garbage.
	leastGarbageShare = 10
	// limitStep is the unit of a raised limit. Each change stops the world, so changes should be rare.
	limitStep = 8 << 20
)

var processLimit memoryLimit

// memoryLimit maintains Go's soft memory limit. Near the limit, Go collects earlier and returns free memory at once.
//
// A fixed limit would have the collector run without pause once large caches or memory tables keep more than that
// alive. So after each cycle the limit is set to the target or to a little above the live memory, whichever is more.
type memoryLimit struct {
	outside atomic.Int64 // bytes that Go does not count

	mu      sync.Mutex
	target  int64
	current int64 // the limit as it was last set here
}

// SetStoreBytes reports the size of the store's block cache and memtables. It has no effect without BoundGarbage.
func SetStoreBytes(bytes int64) {
	if storeOutsideHeap {
		processLimit.outside.Store(bytes)
	}
}

// start sets the limit, unless the operator or the program has chosen one. GOMEMLIMIT=off is such a choice.
func (l *memoryLimit) start(target int64) {
	if os.Getenv("GOMEMLIMIT") != "" || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return
	}
	l.mu.Lock()
	l.target, l.current = target, math.MaxInt64
	l.mu.Unlock()
	l.follow()
}

// follow adjusts the limit now and after each cycle of the collector, until other code sets a limit.
func (l *memoryLimit) follow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if debug.SetMemoryLimit(-1) != l.current {
		return
	}
	if limit := max(l.target-l.outside.Load(), leastLimit()); limit != l.current {
		l.current = limit
		debug.SetMemoryLimit(limit)
	}
	runtime.AddCleanup(new(*byte), (*memoryLimit).follow, l) // The next cycle frees this object.
}

// leastLimit returns the memory that no collection can free, and some room for garbage.
func leastLimit() int64 {
	figures := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(figures)
	value := func(i int) int64 { return int64(figures[i].Value.Uint64()) }
	live, overhead := value(0), value(1)-value(2)-value(3)-value(4)
	return ((live+live/leastGarbageShare+overhead)/limitStep + 1) * limitStep
}
