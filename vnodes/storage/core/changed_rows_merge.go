package core

import (
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
)

// maxChangedBytes bounds the changed rows of all tables on the largest machines.
var maxChangedBytes = sizes.Vary("core.maxChangedBytes", 256<<20, 1024)

// The changed rows of all tables take at most the columnar cache's share of the memory, divided by changedDivisor.
const changedDivisor = 24

// changeMerger is the goroutine that sorts and merges the changed rows of all tables, and bounds their memory. It has to
// keep up with the writers, so it does not wait for the scheduler.
type changeMerger struct {
	seals *seals
	limit int // in bytes
	wake  chan struct{}

	mu  sync.Mutex
	due []*Table
}

func (m *changeMerger) init(s *seals) {
	m.seals, m.wake = s, make(chan struct{}, 1)
	m.limit = int(min(s.Shares.ColumnarCache/changedDivisor, int64(maxChangedBytes)))
}

func (m *changeMerger) show(r *metrics.Registry) {
	r.GaugeFunc("nodedb_storage_changed_rows_bytes",
		"Memory that records which rows have changed, for the columnar cache and vector searches.", func() float64 {
			return float64(m.bytes())
		})
}

func (m *changeMerger) enqueue(t *Table) {
	m.mu.Lock()
	m.due = append(m.due, t)
	m.mu.Unlock()
	background.Signal(m.wake)
}

func (m *changeMerger) run() {
	for grown := 0; ; {
		select {
		case <-m.seals.Stopping:
			return
		case <-m.wake:
		}
		m.mu.Lock()
		due := m.due
		m.due = nil
		m.mu.Unlock()
		for _, t := range due {
			if c := t.changed.Load(); c != nil && (!c.IsIdle() || !m.seals.dropLog(t)) {
				grown += c.MergePending()
			}
			if grown > m.limit/32 { // Measuring visits all tables.
				grown = 0
				changed.Shrink(m.logs(), m.limit)
			}
		}
	}
}

// logs returns the logs of all tables.
func (m *changeMerger) logs() (logs []*changed.Log) {
	for _, t := range m.seals.Tables.Load().All {
		if c := t.changed.Load(); c != nil {
			logs = append(logs, c)
		}
	}
	return logs
}

func (m *changeMerger) bytes() (total int) {
	for _, c := range m.logs() {
		total += c.Snapshot().Bytes()
	}
	return total
}
