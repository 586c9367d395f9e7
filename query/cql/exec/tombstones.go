package exec

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// raisedRowLimits are the lowest row limits of a read, by the number of empty reads before it.
var raisedRowLimits = [...]int{1, 1, 16, 256, 4096, 16384}

// raiseRowLimit requests more rows after empty reads. A replica that has missed deletions fills its page with rows that
// the merge drops, so LIMIT 1 would need one read for each of them.
func (w *walk) raiseRowLimit(spec *storeapi.ReadSpec) {
	least := raisedRowLimits[min(w.emptyReads, len(raisedRowLimits)-1)]
	if spec.RowLimit > 0 && spec.RowLimit < least {
		spec.RowLimit, spec.Local.Columns = least, nil // picked rows can't be cut at the end of the client's page
	}
}

// liveOnly reports whether the walk's pages need no tombstones. A read of the past merges them with a history.
func (w *walk) liveOnly() bool { return w.sel.Table.AsOf == 0 }

// buried counts tombstones and expired rows that were read one by one. A count of rows on the replicas has no warning.
func (w *walk) buried(n int) {
	if !w.sel.Counts {
		w.tombstones += n
	}
}

// warnOfTombstones warns of many that the walk has met.
func (w *walk) warnOfTombstones() {
	if most := w.r.x.guards.Load().TombstonesWarn; most > 0 && w.tombstones > most {
		w.r.warnings = append(w.r.warnings, fmt.Sprintf("Read %d live rows and %d tombstone cells for query on %s (see tombstone_warn_threshold)",
			w.o.count, w.tombstones, w.sel.Table.FullName()))
	}
}
