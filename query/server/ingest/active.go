package ingest

import (
	"hash/maphash"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// A series is active for activePeriods whole periods after the period of its last point.
	activePeriod  = 10 * time.Minute
	activePeriods = 6
	// ageBits of an entry hold the series' age: 1 in the period of its last point, 2 in the next one, and so on.
	ageBits = 1<<16 - 1
	// admitAtOnce series are looked up together, so that their cache misses overlap.
	admitAtOnce = 32
)

// activeSeries limits the series that are written through a node. A limit on their number, unlike one on the rate of
// new series, rejects nothing when a node starts and meets all series at once.
type activeSeries struct {
	limit int // 0: none

	mu     sync.Mutex
	ages   index // by a hash of table and token
	period int64
}

func anyValue(uint64) bool { return true }

// advance forgets the series that have become inactive. REQUIRES: mu is held.
func (a *activeSeries) advance(now time.Time) {
	period := now.Unix() / int64(activePeriod/time.Second)
	passed := uint64(max(period-a.period, a.period-period))
	if passed == 0 || period == a.period-1 { // a request that began a moment earlier
		return
	}
	old := a.ages.slots
	a.ages, a.period = index{}, period
	old = slices.DeleteFunc(old, func(entry uint64) bool { return entry == 0 || entry&ageBits+passed > 1+activePeriods })
	a.ages.reserve(len(old))
	for _, entry := range old {
		a.ages.fill(a.ages.find(entry, ageBits, anyValue), entry, ageBits, entry&ageBits+passed)
	}
}

func (a *activeSeries) count(now time.Time) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	return a.ages.used
}

// admit makes a table's series active. It empties those that are beyond the limit, and returns their number of points.
func (a *activeSeries) admit(now time.Time, t *Table) (refused int) {
	const spread = 0x9E3779B97F4A7C15
	table := uint64(t.schema.Storage) * spread
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	var hashes [admitAtOnce]uint64
	for some := range slices.Chunk(t.series, admitAtOnce) {
		a.ages.reserve(len(some))
		for k, i := range some {
			hashes[k] = maphash.Comparable(hashSeed, table^uint64(t.w.series[i].token))
		}
		loaded := uint64(0)
		for _, hash := range hashes[:len(some)] {
			loaded += a.ages.slots[a.ages.first(hash)]
		}
		runtime.KeepAlive(loaded)
		for k, i := range some {
			switch s, slot := &t.w.series[i], a.ages.find(hashes[k], ageBits, anyValue); {
			case s.points == 0:
			case *slot != 0:
				*slot = *slot&^ageBits | 1
			case a.limit == 0 || a.ages.used < a.limit:
				a.ages.fill(slot, hashes[k], ageBits, 1)
			default:
				refused += int(s.points)
				s.points = 0
			}
		}
	}
	return refused
}
