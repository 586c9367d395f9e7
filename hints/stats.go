package hints

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// stats counts since Open.
type stats struct {
	added     atomic.Int64 // synced
	delivered atomic.Int64
	expired   atomic.Int64 // dropped at MaxAge
	obsolete  atomic.Int64 // dropped because Deliver said so
	full      atomic.Int64 // refused with ErrFull
	busy      atomic.Int64 // refused with ErrBusy
	unwritten atomic.Int64 // that the disk did not take
	dropped   atomic.Int64 // refused for good
	failures  atomic.Int64 // deliveries that failed
	shed      atomic.Int64 // hints that their replica had no room for, sent again later
	corrupt   atomic.Int64 // segments with a damaged record, set aside
	torn      atomic.Int64 // segments whose tail was cut
	freed     atomic.Int64 // bytes of expired values
}

func (s *Store) show(r *metrics.Registry) {
	if r == nil {
		return
	}
	for _, m := range []struct {
		name, help string
		value      *atomic.Int64
	}{
		{"nodedb_hints_added_total", "Hints stored and synced to disk.", &s.stats.added},
		{"nodedb_hints_delivered_total", "Hints that their replica applied.", &s.stats.delivered},
		{"nodedb_hints_expired_total", "Hints dropped because they were older than max_hint_window. Repair delivers their writes.", &s.stats.expired},
		{"nodedb_hints_freed_bytes_total", "Bytes of expired values removed from waiting hints.", &s.stats.freed},
		{"nodedb_hints_obsolete_total", "Hints dropped because their table no longer exists.", &s.stats.obsolete},
		{"nodedb_hints_full_total", "Hints refused because their replica had reached max_hints_size_per_host. Repair delivers their writes.", &s.stats.full},
		{"nodedb_hints_busy_total", "Hints refused because too many were waiting for the disk. Repair delivers their writes.", &s.stats.busy},
		{"nodedb_hints_unwritten_total", "Hints lost because the disk was full or failed. Repair delivers their writes.", &s.stats.unwritten},
		{"nodedb_hints_dropped_total", "Hints dropped because their replica kept refusing them or was removed.", &s.stats.dropped},
		{"nodedb_hints_failures_total", "Failed attempts to deliver hints.", &s.stats.failures},
		{"nodedb_hints_shed_total", "Hints that an overloaded replica refused. They are sent again later.", &s.stats.shed},
		{"nodedb_hints_corrupt_segments_total", "Hint files with damaged records that were set aside.", &s.stats.corrupt},
		{"nodedb_hints_torn_segments_total", "Hint files whose last record was incomplete after a crash.", &s.stats.torn},
	} {
		r.CounterFunc(m.name, m.help, func() float64 { return float64(m.value.Load()) })
	}
}
