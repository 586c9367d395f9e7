package core

import (
	"context"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// overtakesPerUrgency is how many of Pebble's own compactions overtake a manual one for each step of urgency.
const overtakesPerUrgency = 2

// manualCompactions keeps the compactions that the engine asks for from starving. Pebble begins one only when no level
// is above its target, and on a busy node the scheduler keeps some level there for good. So compactions gain urgency
// while they overtake a manual one, until the backlog is gone. It is safe for concurrent use.
type manualCompactions struct {
	wanted    atomic.Int32 // calls of CompactSpan
	running   atomic.Int32
	overtakes atomic.Int32 // Pebble's own compactions that began while a call waited, since a manual one began
}

// CompactSpan compacts the keys between two bounds, level by level.
func (e *storeState) CompactSpan(ctx context.Context, lower, upper []byte) error {
	e.manual.wanted.Add(1)
	defer e.manual.wanted.Add(-1)
	return e.DB.Compact(ctx, lower, upper, false)
}

// isManual reports whether Pebble had no reason of its own for a compaction, such as a level's score.
func isManual(info pebble.CompactionInfo) bool {
	return (info.Reason == "default" || info.Reason == "move") && info.Input[0].Score == 0
}

func (m *manualCompactions) waits() bool { return m.wanted.Load() > m.running.Load() }

// begin is called when any compaction begins.
func (m *manualCompactions) begin(info pebble.CompactionInfo) {
	switch {
	case isManual(info):
		m.running.Add(1)
		m.overtakes.Store(0)
	case m.waits():
		m.overtakes.Add(1)
	default:
		m.overtakes.Store(0)
	}
}

// end is called when any compaction has ended.
func (m *manualCompactions) end(info pebble.CompactionInfo) {
	if isManual(info) {
		m.running.Add(-1)
	}
}

// urgency returns the least urgency of compactions.
func (m *manualCompactions) urgency() int {
	if !m.waits() {
		return 0
	}
	most := overdue
	if m.running.Load() > 0 { // it may wait for that one, which can be long
		most = sched.MaxUrgency
	}
	return min(int(m.overtakes.Load())/overtakesPerUrgency, most)
}
