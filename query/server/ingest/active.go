package ingest

import (
	"maps"
	"sync"
	"time"
)

const (
	// A series is active for activePeriods whole periods after the period of its last point.
	activePeriod  = 10 * time.Minute
	activePeriods = 6
)

// activeSeries limits the series that are written through a node. A limit on their number, unlike one on the rate of
// new series, rejects nothing when a node starts and meets all series at once.
type activeSeries struct {
	limit int // 0: none

	mu     sync.Mutex
	last   map[uint64]uint32 // the period of each series' last point, by a hash
	period uint32
}

// advance forgets the series that have become inactive. REQUIRES: mu is held.
func (a *activeSeries) advance(now time.Time) {
	period := uint32(now.Unix() / int64(activePeriod/time.Second))
	if period == a.period && a.last != nil {
		return
	}
	kept := map[uint64]uint32{} // a map never shrinks
	maps.DeleteFunc(a.last, func(_ uint64, last uint32) bool { return max(last, period)-min(last, period) > activePeriods })
	maps.Copy(kept, a.last)
	a.last, a.period = kept, period
}

func (a *activeSeries) count(now time.Time) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	return len(a.last)
}

// admit makes a table's series active. It empties those that are beyond the limit, and returns their number of points.
func (a *activeSeries) admit(now time.Time, t *Table) (refused int) {
	const spread = 0x9E3779B97F4A7C15
	table := uint64(t.schema.Storage) * spread
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	for _, i := range t.series {
		s := &t.w.series[i]
		hash := table ^ uint64(s.token)
		switch last, known := a.last[hash]; {
		case s.points == 0 || known && last == a.period:
		case known || a.limit == 0 || len(a.last) < a.limit:
			a.last[hash] = a.period
		default:
			refused += int(s.points)
			s.points = 0
		}
	}
	return refused
}
