package coordinator

import (
	"maps"
	"math"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Histogram counts times in whole µs: exactly below 16, then in 8 buckets to each power of two, up to 71 minutes. Safe for concurrent use.
type Histogram struct{ buckets [240]atomic.Int64 }

func (h *Histogram) add(took time.Duration) {
	us := uint32(min(max(took.Microseconds(), 0), math.MaxUint32))
	shift := max(0, bits.Len32(us)-4)
	h.buckets[8*shift+int(us>>shift)].Add(1)
}

// Count is how many times were counted.
func (h *Histogram) Count() (n int64) {
	for i := range h.buckets {
		n += h.buckets[i].Load()
	}
	return n
}

// AtRank gives the µs of the shortest time for 1, and of the longest for Count; up to an eighth too much.
func (h *Histogram) AtRank(rank int64) int64 {
	for i := range h.buckets {
		if rank -= h.buckets[i].Load(); rank <= 0 {
			shift := max(0, i/8-1)
			return int64(i-8*shift+1)<<shift - 1
		}
	}
	return 0
}

// TableTimes are those of a table's writes, and reads of one partition, that this node coordinated since its start or the table's last TRUNCATE.
type TableTimes struct{ Reads, Writes Histogram }

// TimesOfAll returns the sum of the times of all tables.
func (c *Coordinator) TimesOfAll() *TableTimes {
	sum := new(TableTimes)
	for _, t := range *c.times.Load() {
		for i := range t.Reads.buckets {
			sum.Reads.buckets[i].Add(t.Reads.buckets[i].Load())
			sum.Writes.buckets[i].Add(t.Writes.buckets[i].Load())
		}
	}
	return sum
}

// TimesOf gives a table's. The map is copied when a table is first used, and then loses those that are gone, so that requests take no lock.
func (c *Coordinator) TimesOf(table row.StorageID) *TableTimes {
	for {
		old := c.times.Load()
		if t := (*old)[table]; t != nil {
			return t
		}
		next, catalog := maps.Clone(*old), c.Cluster.View().Catalog
		maps.DeleteFunc(next, func(id row.StorageID, _ *TableTimes) bool {
			_, exists := catalog.TableByStorage(id)
			return !exists
		})
		if next[table] = new(TableTimes); c.times.CompareAndSwap(old, &next) {
			return next[table]
		}
	}
}
