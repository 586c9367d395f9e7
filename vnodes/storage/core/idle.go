package core

import (
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

const (
	// idleAfter is how long the log has to stay as it is, but for idleBytes, until what it holds is flushed.
	idleAfter = 5 * time.Second
	idleBytes = 1 << 20
	idleLook  = 2 * time.Second // between two looks at the log's size, at least
	// restWorth is how many times what a table has in L0 may be rewritten to bring it down. So a large table, of which L0 has little, is left to Pebble.
	restWorth = 4
)

// idleFlushBytes of the log are worth a flush: replaying less at a start takes no time that anybody notices.
var idleFlushBytes = sizes.Vary[uint64]("core.idleFlushBytes", 8<<20, 4<<10)

// idleFlush flushes a log that has come to rest. A process that is killed while nobody writes then starts as after a clean stop, rather than replay up to a memtable first. Then the tables
// are compacted that were loaded last.
type idleFlush struct {
	size    uint64 // bytes of the log, at since
	since   time.Time
	looked  time.Time
	settled bool // what was written until since has been compacted
}

// due reports whether to flush a log of so many bytes.
func (i *idleFlush) due(size uint64, now time.Time) bool {
	if i.since.IsZero() || size < i.size || size-i.size > idleBytes { // at the first look nothing is known to rest
		i.size, i.since, i.settled = size, now, false
		return false
	}
	if size < idleFlushBytes || now.Sub(i.since) < idleAfter {
		return false
	}
	i.size, i.since, i.settled = 0, now, false
	return true
}

// dueCompact reports whether to compact, which is once, and a while behind the flush.
func (i *idleFlush) dueCompact(now time.Time) bool {
	if i.settled || now.Sub(i.since) < idleAfter {
		return false
	}
	i.settled = true
	return true
}

// look is called about once a second.
func (i *idleFlush) look(e *Store) {
	now := time.Now()
	if now.Sub(i.looked) < idleLook || e.Failed.Load() != nil || e.Space.Full.Load() {
		return
	}
	i.looked = now
	m := e.DB.Metrics()
	if i.due(m.WAL.Size, now) {
		_, _ = e.DB.AsyncFlush() // it is a courtesy
	} else if i.dueCompact(now) {
		e.Jobs.Go(e.compactRested)
	}
}

// compactRested brings down what lies in L0 of tables that have a good part of their bytes there, as one that was just loaded has. Pebble leaves it: its L0 is compacted once it is several levels
// deep. There each row is a merge operand, which a scan merges and copies, and a point read looks for in every file: a scan of such a table takes half as long again.
func (e *Store) compactRested() {
	levels, err := e.DB.SSTables()
	if err != nil || len(levels[0]) == 0 {
		return
	}
	for id := range e.Tables.Load().All {
		fresh := BytesOf(id, levels[0])
		if fresh == 0 {
			continue
		}
		lower, upper := keys.TableSpan(id)
		if total, err := e.DB.EstimateDiskUsage(lower, upper); err != nil || total > restWorth*fresh {
			continue
		}
		if e.CompactSpan(e.Jobs.Context(), lower, upper) != nil {
			return // the engine closes, or the disk fails; it is a courtesy
		}
	}
}

// BytesOf is what those files take that hold nothing but a table.
func BytesOf(id row.StorageID, files []pebble.SSTableInfo) (n uint64) {
	for i := range files {
		if f := &files[i]; keys.TableOf(f.Smallest.UserKey) == id && keys.TableOf(f.Largest.UserKey) == id {
			n += f.Size
		}
	}
	return n
}
