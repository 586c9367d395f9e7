package peers

import (
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

const (
	// minPause is the shortest pause that matters: the margin between a hot partition's copy and its lease.
	minPause = 50 * time.Millisecond
	// driftDivisor bounds how far two running clocks drift apart: NTP slews each by at most one part in 2,000.
	driftDivisor = 1000
	// pauseWitnesses is how many members must have gained time. A single member's clock may have been set.
	pauseWitnesses = 2
)

// pauseDetector notices that this machine was paused with its clocks stopped. No local clock shows that, but all other
// members' clocks gain the same time on this node's monotonic clock.
type pauseDetector struct {
	mu   sync.Mutex
	last map[vnodes.HostID]wallReading
}

// wallReading is a member's wall clock, at some moment between sent and received.
type wallReading struct {
	member         vnodes.HostID
	wall           int64 // µs
	sent, received time.Time
}

// observe takes one round of readings. It returns a lower bound of the pause since the previous readings, or 0.
func (d *pauseDetector) observe(readings []wallReading) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last = map[vnodes.HostID]wallReading{}
	}
	var gains []time.Duration
	for _, r := range readings {
		if last, ok := d.last[r.member]; ok {
			elapsed := r.received.Sub(last.sent)
			gains = append(gains, time.Duration(r.wall-last.wall)*time.Microsecond-elapsed-elapsed/driftDivisor)
		}
		d.last[r.member] = r
	}
	if len(gains) < pauseWitnesses || slices.Min(gains) < minPause {
		return 0
	}
	return slices.Min(gains)
}

// warnOfPause logs a pause if this node has answered reads from copies, whose leases rely on a running clock.
func (w *ClockWatcher) warnOfPause(readings []wallReading) {
	if pause := w.pauses.observe(readings); pause > 0 && w.CopiedReads != nil && w.CopiedReads.Load() > 0 {
		w.logger.Warn("this machine seems to have been paused with its clocks stopped; reads of hot partitions can be "+
			"stale for 200 ms after such a pause. To prevent that, set hot_partition_copy_rate to 0", "pause", pause)
	}
}
