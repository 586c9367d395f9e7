package hints

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Stats counts since Open.
type Stats struct {
	Added     int64 // synced
	Delivered int64
	Expired   int64 // dropped at MaxAge
	Obsolete  int64 // dropped because Deliver said so
	Full      int64 // refused with ErrFull
	Busy      int64 // refused with ErrBusy
	Unwritten int64 // that the disk did not take
	Dropped   int64 // refused for good, or the peer was forgotten
	Failures  int64 // deliveries that failed
	Shed      int64 // hints that their replica had no room for, sent again later
	Corrupt   int64 // segments with a damaged record, set aside
	Torn      int64 // segments whose tail was cut
}

type stats struct {
	added, delivered, expired, obsolete, full, busy, unwritten, dropped, failures, shed, corrupt, torn, freed atomic.Int64
}

// Stats gives the counters.
func (s *Store) Stats() Stats {
	c := &s.stats
	return Stats{
		Added: c.added.Load(), Delivered: c.delivered.Load(), Expired: c.expired.Load(), Obsolete: c.obsolete.Load(),
		Full: c.full.Load(), Busy: c.busy.Load(), Unwritten: c.unwritten.Load(), Dropped: c.dropped.Load(), Failures: c.failures.Load(), Shed: c.shed.Load(),
		Corrupt: c.corrupt.Load(), Torn: c.torn.Load(),
	}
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
