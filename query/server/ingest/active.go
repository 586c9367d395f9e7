package ingest

import (
	"context"
	"hash/maphash"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// A series is active for activePeriods whole periods after the period of its last point.
	activePeriod  = 10 * time.Minute
	activePeriods = 6
	// ageBits of an entry hold the series' age: 1 in the period of its last point, 2 in the next one, and so on.
	ageBits = 1<<16 - 1
	// admitAtOnce series are looked up together, so that their cache misses overlap.
	admitAtOnce = 32
	// clockSlack is by how much a deletion may arrive after its timestamp.
	clockSlack = time.Minute
)

// activeSeries limits the series that are written through a node. A limit on their number, unlike one on the rate of
// new series, rejects nothing when a node starts and meets all series at once.
type activeSeries struct {
	limit int // 0: none

	mu     sync.Mutex
	tables map[row.StorageID]*index // of ages, by a hash of the token
	used   int                      // of all
	period int64

	looking sync.Mutex // held while deleted series are sought
	looked  time.Time  // when that began, the last time that it succeeded
	rests   time.Time  // until when it is not repeated
}

func hashOfSeries(token vnodes.Token) uint64 { return maphash.Comparable(hashSeed, token) }

func anyValue(uint64) bool { return true }

// advance forgets the series that have become inactive. REQUIRES: mu is held.
func (a *activeSeries) advance(now time.Time) {
	period := now.Unix() / int64(activePeriod/time.Second)
	passed := uint64(max(period-a.period, a.period-period))
	if passed == 0 || period == a.period-1 { // a request that began a moment earlier
		return
	}
	a.period = period
	for id := range a.tables {
		a.rebuild(id, func(entry uint64) uint64 {
			if entry&ageBits+passed > 1+activePeriods {
				return 0
			}
			return entry + passed
		})
	}
}

// rebuild changes the entries of a table, and leaves out those that become 0. REQUIRES: mu is held.
func (a *activeSeries) rebuild(id row.StorageID, change func(entry uint64) uint64) {
	old, ages := a.tables[id], new(index)
	if old == nil {
		return
	}
	kept := old.slots[:0]
	for _, entry := range old.slots {
		if entry != 0 {
			if entry = change(entry); entry != 0 {
				kept = append(kept, entry)
			}
		}
	}
	ages.reserve(len(kept))
	for _, entry := range kept {
		ages.fill(ages.find(entry, ageBits, anyValue), entry, ageBits, entry&ageBits)
	}
	if a.tables[id], a.used = ages, a.used-old.used+ages.used; ages.used == 0 {
		delete(a.tables, id)
	}
}

// liveTables forgets the series of tables that were dropped or truncated, and returns the others.
func (a *activeSeries) liveTables(c *schema.Catalog) (list []*schema.Table) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(a.tables)) {
		if t, ok := c.TableByStorage(id); ok {
			list = append(list, t)
		} else if id <= c.Highest {
			a.used -= a.tables[id].used
			delete(a.tables, id)
		}
	}
	return list
}

func (a *activeSeries) count(now time.Time, c *schema.Catalog) int {
	a.liveTables(c)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	return a.used
}

// lacksRoom reports whether so many new series would exceed the limit.
func (a *activeSeries) lacksRoom(now time.Time, series int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	return a.limit > 0 && a.used+series > a.limit
}

// freeDeleted forgets the series that were deleted, through whichever node. It goes through their deletions, so it runs
// only near the limit, and for at most a twentieth of the time.
func (s *Service) freeDeleted(ctx context.Context, now time.Time) {
	a := &s.active
	tables := a.liveTables(s.exec.Catalog())
	if !a.looking.TryLock() {
		return
	}
	defer a.looking.Unlock()
	if now.Before(a.rests) {
		return
	}
	since, failed := a.looked.Add(-clockSlack).UnixMicro(), false
	for _, t := range tables {
		deleted, err := s.deletedSeries(ctx, t, since)
		if failed = failed || err != nil; len(deleted) == 0 {
			continue
		}
		a.mu.Lock()
		a.rebuild(t.Storage, func(entry uint64) uint64 {
			if deleted[entry&^ageBits] {
				return 0
			}
			return entry
		})
		a.mu.Unlock()
	}
	if a.rests = now.Add(20 * s.now().Sub(now)); !failed {
		a.looked = now
	}
}

// deletedSeries returns the hashes of a table's series that were deleted whole since a write time.
func (s *Service) deletedSeries(ctx context.Context, t *schema.Table, since int64) (map[uint64]bool, error) {
	deleted := map[uint64]bool{}
	onlyHeaders := storeapi.ReadSpec{Slices: []storeapi.Slice{{Start: []byte{0xFF}, End: []byte{0xFF}}}} // so no rows are sought
	var page row.PageReader
	err := s.exec.ReadPages(ctx, consistency.LocalQuorum, t, onlyHeaders, func(b []byte) (*row.Position, error) {
		for page.Reset(b); ; {
			switch event, err := page.Next(); {
			case err != nil || event == row.PageEnd:
				return page.Stop(), err
			case event == row.PagePartition && page.Header.Deletion > since:
				deleted[hashOfSeries(page.Token)&^ageBits] = true
			}
		}
	})
	return deleted, err
}

// admit makes a table's series active. It empties those that are beyond the limit, and returns their number of points.
func (a *activeSeries) admit(now time.Time, t *Table) (refused int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	ages := a.tables[t.schema.Storage]
	if ages == nil {
		ages = new(index)
		a.tables[t.schema.Storage] = ages
	}
	var hashes [admitAtOnce]uint64
	for some := range slices.Chunk(t.series, admitAtOnce) {
		ages.reserve(len(some))
		for k, i := range some {
			hashes[k] = hashOfSeries(t.w.series[i].token)
		}
		loaded := uint64(0)
		for _, hash := range hashes[:len(some)] {
			loaded += ages.slots[ages.first(hash)]
		}
		runtime.KeepAlive(loaded)
		for k, i := range some {
			switch s, slot := &t.w.series[i], ages.find(hashes[k], ageBits, anyValue); {
			case s.points == 0:
			case *slot != 0:
				*slot = *slot&^ageBits | 1
			case a.limit == 0 || a.used < a.limit:
				ages.fill(slot, hashes[k], ageBits, 1)
				a.used++
			default:
				refused += int(s.points)
				s.points = 0
			}
		}
	}
	return refused
}
