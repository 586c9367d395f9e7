// Package resources divides what the process gets from the machine: memory, garbage collection and open files. Start
// reading at BoundGarbage for memory, and at Files for open files.
package resources

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/hardware"
)

// How much garbage a node makes before it is collected: garbagePercent of what is alive and of the slack together, so 30 MB beside a small heap, and a sixth of
// a large one. A node's live heap is small at first, so without the slack the collector would run every few MB: twenty times a second at 20,000 requests a second.
// What makes it large are the row cache and pages, whose bytes the collector marks but does not look into: to let those double, as Go does, saves hardly a cycle,
// and costs as much memory again as the caches have.
const (
	garbagePercent = 16
	slackBytes     = 192 << 20
	slackShare     = 2 // of the memory that there is, at most
)

// Heap profiles sample one allocation in heapProfileRate bytes. Go's default would cost a SQL scan 2% of its time.
const defaultProfileRate, heapProfileRate = 512 << 10, 8 << 20

// slack is never touched: it takes address space, no memory. The collector counts it.
var slack []byte

// slackFor returns the size of the slack. GOMEMLIMIT counts the slack and is never raised, so the slack then takes only
// what the node would otherwise leave to the kernel.
func slackFor(machine hardware.Machine, fixedLimit bool) int64 {
	if fixedLimit {
		return min(slackBytes, machine.Memory-machine.Shares().Process)
	}
	return min(slackBytes, machine.Memory/slackShare)
}

// BoundGarbage is called once, by a process that is a node: before Start, which fills the heap.
// GOGC and GOMEMLIMIT override what it sets.
func BoundGarbage() {
	if runtime.MemProfileRate == defaultProfileRate { // GODEBUG may have set another
		runtime.MemProfileRate = heapProfileRate
	}
	machine := hardware.Local()
	slack = make([]byte, slackFor(machine, os.Getenv("GOMEMLIMIT") != ""))
	processLimit.start(machine.Shares().Process + int64(len(slack)))
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(garbagePercent)
		queryGarbage.own.Store(true)
	}
}

// Queries make garbage a hundred times as fast as requests, and a cycle of the collector takes all cores for some milliseconds. So while they run beside
// requests, a part of their memory is for garbage, and cycles stay too rare for the 99th percentile to feel them.
const (
	queryGarbageShare = 2 // of sql_memory
	maxQueryGarbage   = 1 << 30
	queryGarbageFor   = 5 * time.Second
)

// Without requests, scans get a smaller part. They would otherwise spend over a tenth of their time on collections.
const (
	scanGarbageShare = 16 // of sql_memory
	maxScanGarbage   = 192 << 20
)

var queryGarbage moreGarbage

// moreGarbage puts cycles off for a while.
type moreGarbage struct {
	own atomic.Bool // the process is a node, and nobody has set GOGC
	mu  struct {
		sync.Mutex
		percent int
		end     *time.Timer
	}
}

// allow lets so many more bytes of garbage lie, until queryGarbageFor after the last call.
func (g *moreGarbage) allow(bytes int64) {
	if !g.own.Load() {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	g.set(garbagePercent + int(100*min(bytes, maxQueryGarbage)/max(int64(live[0].Value.Uint64()), slackBytes)))
}

func (g *moreGarbage) set(percent int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if percent != g.mu.percent { // it stops the world
		g.mu.percent = percent
		debug.SetGCPercent(percent)
	}
	if g.mu.end != nil {
		g.mu.end.Stop()
	}
	if percent != garbagePercent {
		g.mu.end = time.AfterFunc(queryGarbageFor, func() { g.set(garbagePercent) })
	}
}

// After a load the heap's free memory goes back to the system. Go alone would keep most of it: it gives back what lies above its next goal, and at rest no cycle
// comes that would lower that. Caches stay as they are.
const (
	restLook  = 2 * time.Second
	restAfter = 6 * time.Second
	restBytes = 1 << 20 // allocated from one look to the next: more is a load. A node at rest has a tenth of that
	// restWorth is what giving back is worth a cycle for. A node at rest takes many minutes to make as much garbage.
	restWorth = 16 << 20
)

// heapRest knows when a heap has come to rest.
type heapRest struct {
	allocated uint64 // bytes since the process began, at the last look
	since     time.Time
}

// due is asked at each look: whether a heap of which so many bytes could go back, and which has allocated so many so far, is at rest and worth the work.
func (r *heapRest) due(allocated, spare uint64, now time.Time) bool {
	loaded := allocated-r.allocated > restBytes
	r.allocated = allocated
	if loaded || r.since.IsZero() {
		r.since = now
	}
	return now.Sub(r.since) >= restAfter && spare >= restWorth
}

// RestAfterLoad gives back what a load leaves, until ctx ends; then the channel is closed. A process that is a node calls it once, beside Start.
func RestAfterLoad(ctx context.Context) <-chan struct{} {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		look := time.NewTicker(restLook)
		defer look.Stop()
		var rest heapRest
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-look.C:
				if allocated, spare := heapFigures(); rest.due(allocated, spare, now) {
					giveBack()
				}
			}
		}
	}()
	return ended
}

// giveBack collects twice, since pools let go of what they hold in the second cycle, and returns what is free to the system.
func giveBack() {
	runtime.GC()
	debug.FreeOSMemory()
}

// heapFigures gives the bytes that were allocated since the process began, and those that could go back to the system: free, or garbage.
func heapFigures() (allocated, spare uint64) {
	figures := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"},
	}
	metrics.Read(figures)
	value := func(i int) uint64 { return figures[i].Value.Uint64() }
	return value(0), worthACycle(value(1)+value(2)-min(value(2), value(3)), value(4))
}

// worthACycle returns spare, or 0 if it is little beside the bytes that a cycle has to scan. With thousands of tables, the
// garbage of each minute's jobs would otherwise cost two cycles over a large heap.
func worthACycle(spare, scanned uint64) uint64 {
	if spare < scanned/2 {
		return 0
	}
	return spare
}

// AllowQueryGarbage puts collections off while SQL queries run, which may use so many bytes together.
func AllowQueryGarbage(sqlMemory int64, besideRequests bool) {
	if besideRequests {
		queryGarbage.allow(sqlMemory / queryGarbageShare)
	} else {
		queryGarbage.allow(min(sqlMemory/scanGarbageShare, maxScanGarbage))
	}
}
