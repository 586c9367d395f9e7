package exec

import "fmt"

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
		w.r.warnings = append(w.r.warnings, fmt.Sprintf("Read %d live rows and %d tombstone cells for query on %s.%s (see tombstone_warn_threshold)",
			w.o.count, w.tombstones, w.sel.Table.Keyspace, w.sel.Table.Name))
	}
}
