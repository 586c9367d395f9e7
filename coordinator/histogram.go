package coordinator

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/trie"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// TableTimes holds the latencies of a table's writes and single-partition reads that this node has coordinated since it
// started, or since the table's last TRUNCATE.
type TableTimes struct {
	Reads, Writes metrics.Latency
	Scans         atomic.Int64 // pages of token ranges, which are not timed
	MoreWrites    atomic.Int64 // also not timed: LWTs, and the partitions of a batch after its first

	table  row.StorageID
	active atomic.Bool // it is in activeTables
	taken  TableUse    // the counts at the last take
}

// TableUse counts a table's single-partition reads, and its writes.
type TableUse struct {
	Table         row.StorageID
	Reads, Writes int64
}

// activeTables lists the tables that were used lately, so that sampling them costs nothing for the idle ones.
type activeTables struct {
	mu   sync.Mutex
	list []*TableTimes
}

func (a *activeTables) add(t *TableTimes) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !t.active.Swap(true) {
		a.list = append(a.list, t)
	}
}

// take returns the use since its last call, and unlists the tables that had none. A request that is counted just as its
// table is unlisted shows with the table's next use. It has one caller at a time.
func (a *activeTables) take() (uses []TableUse) {
	a.mu.Lock()
	list := a.list
	a.list = nil
	a.mu.Unlock()
	list = slices.DeleteFunc(list, func(t *TableTimes) bool {
		last := t.taken
		t.taken.Reads = new(t.Reads.Snapshot()).Count()
		t.taken.Writes = new(t.Writes.Snapshot()).Count() + t.MoreWrites.Load()
		if t.taken == last {
			t.active.Store(false)
			return true
		}
		uses = append(uses, TableUse{t.table, t.taken.Reads - last.Reads, t.taken.Writes - last.Writes})
		return false
	})
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list = append(list, a.list...)
	return uses
}

// TakeUse returns the tables that were used since its last call, and how much. It has one caller at a time.
func (c *Coordinator) TakeUse() []TableUse { return c.active.take() }

// usedTables is immutable, so that requests take no lock.
type usedTables struct {
	times   trie.Map[row.StorageID, *TableTimes]
	catalog *schema.Catalog // tables that were dropped before it are not in times
}

// TimesOfUsed returns the times of the tables that have been used.
func (c *Coordinator) TimesOfUsed() map[row.StorageID]*TableTimes {
	used := c.used.Load().times
	all := make(map[row.StorageID]*TableTimes, trie.Len(used))
	for t := range trie.Values(used) {
		all[t.table] = t
	}
	return all
}

// TimesOf gives a table's.
func (c *Coordinator) TimesOf(table row.StorageID) *TableTimes {
	t := c.timesOf(table)
	if !t.active.Load() {
		c.active.add(t)
	}
	return t
}

// timesOf forgets the tables that are gone whenever another is first used.
func (c *Coordinator) timesOf(table row.StorageID) *TableTimes {
	for {
		old := c.used.Load()
		if t := trie.Get(old.times, table); t != nil {
			return t
		}
		t, next := &TableTimes{table: table}, &usedTables{old.times, c.Cluster.View().Catalog}
		if _, exists := next.catalog.TableByStorage(table); !exists {
			return t // it is gone, and no later catalog would tell of that
		}
		for was, is := range next.catalog.ChangesSince(old.catalog) {
			if is == nil {
				next.times = trie.Without(next.times, was.Storage)
			}
		}
		if next.times = trie.With(next.times, table, t, 0); c.used.CompareAndSwap(old, next) {
			return t
		}
	}
}
