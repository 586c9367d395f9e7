package core

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/zones"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Statistics saves the tables' zones (package zones), and reports on dead data.
type Statistics struct {
	*storeState
	seals  *seals
	loaded map[row.StorageID]*zones.Saved // of the tables that ChangeTables has not named yet; Store.mu guards it
}

// Of returns a table's statistics at a timestamp, without reading from disk. An unknown table has the zero value.
func (st *Statistics) Of(id row.StorageID, now int64) (s storeapi.TableStatistics) {
	t := st.Table(id)
	if t == nil {
		return s
	}
	s = t.Zones.Statistics(now)
	s.Tombstones = t.tombstones.summary(time.UnixMicro(now).Unix())
	return s
}

// MuchExpired reports whether a third of a table is values that have expired at a time, in unix seconds.
func (st *Statistics) MuchExpired(id row.StorageID, now int64) bool {
	t := st.Table(id)
	return t != nil && t.Zones.MuchExpired(now)
}

// Forget makes the next sweep of a table read all of it.
func (st *Statistics) Forget(id row.StorageID) {
	if t := st.Table(id); t != nil {
		t.Zones.Forget(AllTokens)
	}
}

const (
	tombstoneWindowSeconds = 300
	tombstoneBuckets       = 24
)

// tombstoneCounts counts without locks, so a few reads may be missed when a window begins.
type tombstoneCounts struct {
	reads, total atomic.Int64
	windows      [2]tombstoneWindow
}

type tombstoneWindow struct {
	number, sum, most atomic.Int64
	reads             [tombstoneBuckets]atomic.Int64 // by the bit length of their tombstones
}

// observe counts a page. It leaves out the scans of repair, streaming and backups, which request everything.
func (c *tombstoneCounts) observe(spec *storeapi.ReadSpec, tombstones int64) {
	everything := spec.Key == nil && spec.RowLimit == 0 && !spec.Count && spec.Match == nil && !spec.Clips()
	if spec.Now <= 0 || everything {
		return
	}
	number := spec.Now / tombstoneWindowSeconds
	w := &c.windows[number%2]
	if was := w.number.Load(); was != number && w.number.CompareAndSwap(was, number) {
		w.sum.Store(0)
		w.most.Store(0)
		for i := range w.reads {
			w.reads[i].Store(0)
		}
	}
	c.reads.Add(1)
	w.reads[min(bits.Len64(uint64(tombstones)), tombstoneBuckets-1)].Add(1)
	if tombstones == 0 {
		return
	}
	c.total.Add(tombstones)
	w.sum.Add(tombstones)
	for most := w.most.Load(); most < tombstones && !w.most.CompareAndSwap(most, tombstones); {
		most = w.most.Load()
	}
}

func (c *tombstoneCounts) summary(now int64) storeapi.TombstonesPerRead {
	s := storeapi.TombstonesPerRead{Reads: c.reads.Load(), Total: c.total.Load()}
	var reads [tombstoneBuckets]int64
	var sum int64
	for i := range c.windows {
		w := &c.windows[i]
		if age := now/tombstoneWindowSeconds - w.number.Load(); max(age, -age) > 1 {
			continue
		}
		sum, s.Max = sum+w.sum.Load(), max(s.Max, w.most.Load())
		for length := range reads {
			n := w.reads[length].Load()
			reads[length], s.RecentReads = reads[length]+n, s.RecentReads+n
		}
	}
	percentile := func(percent int64) int64 {
		length := 0
		for seen := reads[0]; seen*100 < s.RecentReads*percent; seen += reads[length] {
			length++
		}
		return min(s.Max, 1<<length-1)
	}
	s.P50, s.P99, s.Mean = percentile(50), percentile(99), float64(sum)/float64(max(1, s.RecentReads))
	return s
}
