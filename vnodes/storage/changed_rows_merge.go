package storage

import (
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxChangedBytes bounds the changed rows of all tables on the largest machines.
var maxChangedBytes = sizes.Vary("storage.maxChangedBytes", 256<<20, 1024)

const (
	// The changed rows of all tables take at most the columnar cache's share of the memory, divided by changedDivisor.
	changedDivisor = 24
	// changesIdle is how long a table's writes are noted although nobody asks for them.
	changesIdle = time.Hour
)

// changeMerger is the goroutine that sorts and merges the changed rows of all tables, and bounds their memory. It has to
// keep up with the writers, so it does not wait for the scheduler.
type changeMerger struct {
	seals *seals
	limit int // in bytes
	wake  chan struct{}

	mu  sync.Mutex // taken after a log's
	due []*table
}

func (m *changeMerger) init(s *seals) {
	m.seals, m.wake = s, make(chan struct{}, 1)
	m.limit = int(min(s.shares.ColumnarCache/changedDivisor, int64(maxChangedBytes)))
}

func (m *changeMerger) show(r *metrics.Registry) {
	r.GaugeFunc("nodedb_storage_changed_rows_bytes",
		"Memory that records which rows have changed, for the columnar cache and vector searches.", func() float64 {
			_, _, total := m.measure()
			return float64(total)
		})
}

func (m *changeMerger) enqueue(t *table) {
	m.mu.Lock()
	m.due = append(m.due, t)
	m.mu.Unlock()
	background.Signal(m.wake)
}

func (m *changeMerger) run() {
	for grown := 0; ; {
		select {
		case <-m.seals.stop:
			return
		case <-m.wake:
		}
		m.mu.Lock()
		due := m.due
		m.due = nil
		m.mu.Unlock()
		for _, t := range due {
			if c := t.changed.Load(); c != nil && (!c.isIdle() || !m.seals.dropLog(t)) {
				grown += c.mergePending()
			}
			if grown > m.limit/32 { // Measuring visits all tables.
				grown = 0
				m.enforceLimit()
			}
		}
	}
}

// measure returns all logs, and their bytes.
func (m *changeMerger) measure() (logs []*changedRows, each []int, total int) {
	for _, t := range m.seals.tables.Load().kinds.all {
		if c := t.changed.Load(); c != nil {
			size := c.snapshot().bytes()
			logs, each, total = append(logs, c), append(each, size), total+size
		}
	}
	return logs, each, total
}

// enforceLimit frees a quarter of the limit once that is reached. The largest logs shrink to the same size.
func (m *changeMerger) enforceLimit() {
	logs, each, total := m.measure()
	if total <= m.limit {
		return
	}
	room, large := m.limit/4*3, slices.Sorted(slices.Values(each))
	for large[0] <= room/len(large) {
		room, large = room-large[0], large[1:]
	}
	for i, c := range logs {
		if most := room / len(large); each[i] > most {
			now := c.snapshot()
			c.install(now.shrunk(most), now.end)
		}
	}
}

// isIdle reports whether the merger has seen nobody ask for changesIdle.
func (c *changedRows) isIdle() bool {
	c.Lock()
	defer c.Unlock()
	if c.asked || c.lastAsked.IsZero() {
		c.asked, c.lastAsked = false, time.Now()
	}
	return time.Since(c.lastAsked) >= changesIdle
}

// mergePending makes a run of the pending changes, and returns the bytes that they had. Each exact run stays more than
// twice as large as the next.
func (c *changedRows) mergePending() int {
	c.Lock()
	now := c.changeState
	c.queued = false
	c.Unlock()
	list, n := now.pending.sorted(), len(now.runs)
	for ; n > 1 && now.runs[n-1].bytes() <= 2*list.bytes(); n-- {
		list = overlayChanges(now.runs[n-1].changeList, list)
	}
	c.install(append(now.runs[:n:n], newChangeRun(list)), now.end)
	return now.pending.bytes()
}

// install replaces all changes up to a position. Only the merger may call it.
func (c *changedRows) install(runs []*changeRun, upTo uint64) {
	rest := newChangeList(pendingChangeBytes, pendingChangeBytes/2/changeEntryBytes)
	c.Lock()
	defer c.Unlock()
	rest.addAfter(&c.pending, upTo)
	c.runs, c.pending = runs, rest
}

// shrunk returns all changes as a coarse run and an exact one, of at most some bytes or of one entry.
func (s changeState) shrunk(most int) []*changeRun {
	exact := s.pending.sorted()
	for _, r := range slices.Backward(s.runs[1:]) {
		exact = overlayChanges(r.changeList, exact)
	}
	if s.runs[0].bytes()+exact.bytes() <= most {
		return []*changeRun{s.runs[0], newChangeRun(exact)}
	}
	old, recent := exact.splitByAge(s.end, most/3*2)
	old = overlayChanges(s.runs[0].changeList, old)
	for room := most - recent.bytes(); old.bytes() > room && len(old.entries) > 1; {
		fitting := room / (old.bytes()/len(old.entries) + 1)
		old = old.joined(max(1, fitting*3/4)) // A joined entry is larger than that of a row.
	}
	return []*changeRun{newChangeRun(old), newChangeRun(recent)}
}
