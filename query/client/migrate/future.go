package migrate

import (
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
)

// FuturePolicy says what becomes of a row with a timestamp far in the future, such as one in nanoseconds. Nothing
// could overwrite or delete such a cell, so the cluster refuses it unless it is asked to keep it.
type FuturePolicy string

// The policies. The zero value is ReportFuture.
const (
	ReportFuture FuturePolicy = "report" // leave the row out, and report it
	ClampFuture  FuturePolicy = "clamp"  // import the row with a lower timestamp: see clamped
	KeepFuture   FuturePolicy = "keep"   // import the row as it is, which only a superuser may do
)

// futureLimit is how far ahead of its clock the cluster accepts a timestamp.
const futureLimit = 24 * time.Hour

// clamped divides a timestamp by 1,000 until the cluster accepts it, which turns nanoseconds into the time of the
// write. The current time would not do: a repeated import would then overwrite what the application has written.
func clamped(timestamp int64, now time.Time) int64 {
	for limit := now.Add(futureLimit).UnixMicro(); timestamp > limit; {
		timestamp /= 1000
	}
	return timestamp
}

// stamp returns the timestamp that a cell or a tombstone of the source gets in this cluster.
func (m *migration) stamp(t *cells.Table, timestamp int64) int64 {
	if m.o.Future != ClampFuture {
		return timestamp
	}
	lower := clamped(timestamp, time.Now())
	if lower != timestamp {
		m.note("%s: timestamps more than %.0f hours ahead were clamped", t, futureLimit.Hours())
	}
	return lower
}

func (m *migration) clampRow(t *cells.Table, r *cells.Row) {
	r.Marker.Time = m.stamp(t, r.Marker.Time)
	for i := range r.Cells {
		r.Cells[i].Time = m.stamp(t, r.Cells[i].Time)
	}
}

// futureHint is the way out of a refusal, if that is about a timestamp in the future.
func (m *migration) futureHint(refusal error) string {
	if !strings.Contains(refusal.Error(), "ahead of now") {
		return ""
	}
	if m.o.Future == KeepFuture {
		return ". --future-timestamps keep needs a superuser and a timestamp up to 2^62; " +
			"clamp imports the row with a lower timestamp"
	}
	return ". nodedb import --future-timestamps clamp imports the row with a lower timestamp; keep imports it unchanged"
}
