package exec

import (
	"fmt"
	"slices"
	"time"
)

// aheadClock is a Cluster whose timestamps can be ahead of its wall clock (clock.HLC.AheadUntil).
type aheadClock interface{ TimestampsAheadUntil() int64 }

// uncheckedClock is a Cluster whose first write may have to wait (clock.HLC.AdmitWrite).
type uncheckedClock interface{ ClockUnchecked() bool }

// ownStampMargin tells a client's timestamp from one that the node gave a moment ago. While the node's timestamps are
// ahead, they advance by only a microsecond each.
const ownStampMargin = time.Second

// warnIfBehindNode warns a client, once a request, whose timestamp is below the node's because a clock was set back.
//
// Rejected: replacing the client's timestamp. Drivers rely on it to order their writes through different coordinators,
// and to keep a late retry from overwriting a newer write.
func (r *request) warnIfBehindNode(stamp int64) {
	clock, ok := r.x.node.(aheadClock)
	if !ok {
		return
	}
	until := clock.TimestampsAheadUntil()
	if until == 0 || stamp >= until-ownStampMargin.Microseconds() {
		return
	}
	warning := fmt.Sprintf("This write may have no effect: a clock was set back, so the timestamps that nodes assign are "+
		"ahead of the client's until %s, and data with such a timestamp wins. Until then, turn off the driver's "+
		"client-side timestamps and omit USING TIMESTAMP", time.UnixMicro(until).UTC().Format(time.RFC3339))
	if !slices.Contains(r.warnings, warning) {
		r.warnings = append(r.warnings, warning)
	}
}
