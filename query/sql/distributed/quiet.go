package distributed

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// On a sole node, reads see whole transactions as long as nobody writes their tables. A small query then needs neither a
// snapshot nor a second read. See "Quiet tables" in coordinator/txn/SNAPSHOTS.md.

// cautiousRuns is how many runs of a statement do without a quietWatch after one with a watch had to start again.
const cautiousRuns = 32

// quietRows bounds the rows that a query reads by index without a snapshot, and so the work that a restart wastes.
var quietRows = sizes.Vary("distributed.quietRows", 256, 2)

// WriteCounter reports the writes to transactional tables on this node's replica. acceptor.Acceptor implements it.
type WriteCounter interface {
	Quiet(tables []row.StorageID) (writes uint64, quiet bool)
	Writes(tables []row.StorageID) uint64
}

// quietWatch notices whether the tables of a query have changed since it began. Safe for concurrent use.
type quietWatch struct {
	runner *Runner
	tables []row.StorageID
	writes uint64
	epoch  uint64 // of the metadata, which changes with the ring, and before a large transaction writes a table

	broken   atomic.Bool // a read may have seen a change
	required atomic.Bool // the query reads by index, so a second read cannot confirm it
}

// watchTables returns a watch over the tables of a query, or nil. REQUIRES: the query may start again.
func (q *query) watchTables(tables []*schema.Table) *quietWatch {
	v := q.Cluster.View()
	if q.Written == nil || len(v.Ring.Nodes()) > 1 || q.Writes() || q.Locks || q.Explain || q.private {
		return nil
	}
	// A transaction would remember the rows that a join has looked up in a failed attempt.
	if q.buffer != nil && (q.buffer.Repeatable() || len(q.Scans) > 1) {
		return nil
	}
	// A kept row may be older than the watch. And only a snapshot can be read at a level that one node cannot meet.
	if q.buffer != nil && q.buffer.KeepsRows() || q.terms.Level == consistency.Two || q.terms.Level == consistency.Three {
		return nil
	}
	if q.Cautious.Load() > 0 {
		q.Cautious.Add(-1)
		return nil
	}
	ids := make([]row.StorageID, len(tables))
	for i, t := range tables {
		now, exists := v.Catalog.TableByStorage(t.Storage)
		if !exists || now.Epoch != t.Epoch || v.Catalog.LockOf(t.Storage) != "" || q.whole.hasReservedRows(t) {
			return nil
		}
		ids[i] = t.Storage
	}
	writes, quiet := q.Written.Quiet(ids)
	if !quiet || !fault.QuietTables.Take() {
		return nil
	}
	return &quietWatch{runner: q.Runner, tables: ids, writes: writes, epoch: v.Epoch}
}

// check follows each read. w may be nil.
func (w *quietWatch) check() {
	if w != nil && (w.runner.Written.Writes(w.tables) != w.writes || w.runner.Cluster.View().Epoch != w.epoch) {
		w.broken.Store(true)
	}
}

// holds reports whether all reads so far have seen the tables as they were when the query began. w may be nil.
func (w *quietWatch) holds() bool { return w != nil && !w.broken.Load() }

// isRequired reports whether the query has to start again unless the watch holds. w may be nil.
func (w *quietWatch) isRequired() bool { return w != nil && w.required.Load() }

// covers reports whether the watch takes the place of a snapshot for some reads. It is then required. w may be nil.
func (w *quietWatch) covers(keys *sql.Keys) bool {
	if !w.holds() {
		return false
	}
	if keys.Terms == nil {
		return w.isRequired() && keys.WholeKeys && len(keys.Values) <= quietRows
	}
	if keys.Few == 0 && keys.MayBeLarge(quietRows) {
		return false
	}
	w.required.Store(true)
	return true
}
