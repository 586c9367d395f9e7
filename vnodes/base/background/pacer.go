package background

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/throttle"
)

const (
	// RestFactor is the usual rest beside requests, as a multiple of the work before it. It leaves the work a twentieth
	// of one CPU.
	RestFactor = 19
	// MaxRest bounds a rest: a disk that hung says nothing about what the work costs.
	MaxRest = time.Second
	// RequestsLast is how long a replica counts as busy after a request.
	RequestsLast = 100 * time.Millisecond
)

// Rest returns how long to rest on a busy node after some work.
func Rest(worked time.Duration, factor int) time.Duration {
	return min(time.Duration(factor)*worked, MaxRest)
}

// Source is a place where requests are counted. Work yields to a source that does not count the work's own requests.
type Source int

// The sources, from the disk up.
const (
	Stored        Source = iota // reads and writes of the store; builds of indexes yield to them
	Queued                      // writes that wait for the replica's writer now; see Pacer.Requested
	Coordinated                 // writes and reads of one partition, with their latency; hints yield to them
	ShortRequests               // clients' reads, writes and LWTs; SQL queries yield to them
	AllRequests                 // clients' requests of all protocols but S3; S3's transfers yield to them
	sources
)

// Load is a number of requests, and how long they took together if the source knows that.
type Load struct {
	Requests int64
	Took     time.Duration
}

// Since returns how many requests came after an earlier look, and their mean latency.
func (l Load) Since(before Load) (n int64, each time.Duration) {
	if n = l.Requests - before.Requests; n <= 0 {
		return 0, 0
	}
	return n, (l.Took - before.Took) / time.Duration(n)
}

// Pacer tells background work whether its node is busy, and how fast the operator lets it go. The zero value is an
// idle node without limits. It is safe for concurrent use.
type Pacer struct {
	// The throttles, in bytes per second.
	Repair    throttle.Limit // anti_entropy_throttle; also of purges and scrubs
	Streaming throttle.Limit // stream_throughput_outbound
	Hints     throttle.Limit // hinted_handoff_throttle, for each peer
	BatchLog  throttle.Limit // batchlog_replay_throttle

	counters    [sources]atomic.Pointer[func() Load]
	lastRequest atomic.Int64 // Unix nanoseconds
}

// Connect sets the function that reads a source. Until then the source has no requests.
func (p *Pacer) Connect(s Source, count func() Load) { p.counters[s].Store(&count) }

// Load reads a source.
func (p *Pacer) Load(s Source) Load {
	if count := p.counters[s].Load(); count != nil {
		return (*count)()
	}
	return Load{}
}

// Touch notes that the replica has received a request, from any coordinator.
func (p *Pacer) Touch() { p.lastRequest.Store(time.Now().UnixNano()) }

// Requested reports whether the replica had a request a moment ago, or one waits. Repair, and the writes of hints and
// repair, yield to that.
func (p *Pacer) Requested() bool {
	return time.Now().UnixNano()-p.lastRequest.Load() < int64(RequestsLast) || p.Load(Queued).Requests > 0
}

// Watch starts to watch a source. The node is busy if the last window had a request, and at least perSecond of them
// in a second. A window lasts from one look to the next, and at least as long as given.
func (p *Pacer) Watch(s Source, window time.Duration, perSecond int64) *Watch {
	return &Watch{pacer: p, source: s, window: window, perSecond: perSecond, looked: time.Now(), seen: p.Load(s)}
}

// Watch is one job's view of a source. It is safe for concurrent use.
type Watch struct {
	pacer     *Pacer
	source    Source
	window    time.Duration
	perSecond int64

	mu     sync.Mutex
	looked time.Time
	seen   Load
	busy   bool
}

// Busy reports whether there are requests to yield to.
func (w *Watch) Busy(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if passed := now.Sub(w.looked); passed >= w.window {
		load := w.pacer.Load(w.source)
		n, _ := load.Since(w.seen)
		w.busy = n >= max(1, int64(float64(w.perSecond)*passed.Seconds()))
		w.looked, w.seen = now, load
	}
	return w.busy
}

// Rest returns how long to rest after work that began at some time: not at all unless the node is busy.
func (w *Watch) Rest(began time.Time, factor int) time.Duration {
	if now := time.Now(); w.Busy(now) {
		return Rest(now.Sub(began), factor)
	}
	return 0
}
