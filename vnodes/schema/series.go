package schema

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxAhead is how far in the future the time of a point may be. It catches senders with a wrong clock or unit, whose
// points retention would never reach.
const MaxAhead = 366 * day

// Series describes a table that was created WITH series. The first clustering column of such a table is the time of
// its rows, which are called points. A tick is one unit of that column, counted from 1970. Immutable.
type Series struct {
	Keep       time.Duration // how long points are kept; 0: forever
	Window     time.Duration // points are stored, and expire, in windows of this length
	Rollup     time.Duration // the step of the rollups, which divides Window; 0: there are none
	KeepRollup time.Duration // how long rollups are kept after their points have expired; 0: they go with the points
	Unit       time.Duration // the length of a tick
	Log        bool          // the table was declared without a key

	// Oldest is the oldest window that is kept: math.MinInt64 until one expires. It rises by an Expiry, and only
	// TRUNCATE takes it back, because replicas drop their files at different moments.
	Oldest int64
	// Closed, if not nil, is what Oldest is about to be. The windows before it may have rollups already, so they expire
	// even if Keep is lengthened.
	Closed *int64
}

// Ticks converts a duration to ticks.
func (s *Series) Ticks(d time.Duration) int64 { return int64(d / s.Unit) }

// WindowOf returns the window that has a tick. Windows before 1970 are negative.
func (s *Series) WindowOf(tick int64) int64 { return types.FloorDiv(tick, s.Ticks(s.Window)) }

// WindowStart returns the first tick of a window, or the nearest number that an int64 has.
func (s *Series) WindowStart(window int64) int64 {
	return saturatedProduct(window, s.Ticks(s.Window))
}

// Cutoff is the first tick that is kept. Replicas hide older points, and accept them from nobody.
func (s *Series) Cutoff() int64 { return s.WindowStart(s.Oldest) }

// TickOf returns the tick that has a moment, or the nearest number that an int64 has.
func (s *Series) TickOf(at time.Time) int64 {
	whole := saturatedProduct(at.Unix(), s.Ticks(time.Second))
	part := s.Ticks(time.Duration(at.Nanosecond()))
	return min(whole, math.MaxInt64-part) + part
}

// TimeOf returns the moment at which a tick begins.
func (s *Series) TimeOf(tick int64) time.Time {
	perSecond := s.Ticks(time.Second)
	return time.Unix(tick/perSecond, tick%perSecond*int64(s.Unit)).UTC()
}

// Due is what Oldest should be at a moment: a window expires when all of it is older than Keep.
func (s *Series) Due(now time.Time) int64 {
	if s.Keep == 0 {
		return s.FirstOpen()
	}
	return max(s.FirstOpen(), s.WindowOf(s.TickOf(now.Add(-s.Keep))))
}

// FirstOpen returns the oldest window that a longer Keep would keep.
func (s *Series) FirstOpen() int64 { return *cmp.Or(s.Closed, &s.Oldest) }

// ClosedFor is how long coordinators have refused a window's points before it is summarised. It covers writes that are
// under way, and the difference between clocks.
const ClosedFor = time.Minute

// DueAt returns the series as it is once the windows that are due at a moment have expired. Those windows may be
// summarised already, so a DELETE treats them as expired.
func (s *Series) DueAt(now time.Time) *Series {
	expired := *s
	expired.Oldest = s.Due(now)
	return &expired
}

// PointRange returns the first and the last tick that a client may write at a moment.
func (s *Series) PointRange(now time.Time) (first, last int64) {
	return s.WindowStart(s.Due(now)), s.TickOf(now.Add(MaxAhead))
}

// CheckPoint refuses the time of a point that is outside PointRange. REQUIRES: t is a series table.
func (t *Table) CheckPoint(tick int64, now time.Time) error {
	s := t.Series
	first, last := s.PointRange(now)
	switch {
	case tick > last:
		return invalid("Cannot write a point at %s to series table %s: it is more than %d days in the future. "+
			"Check the sender's clock and the unit of its times", s.show(tick), t.FullName(), MaxAhead/day)
	case tick >= first:
		return nil
	case tick < s.WindowStart(s.FirstOpen()):
		return invalid("Cannot write a point at %s to series table %s: its points before %s have expired, "+
			"and a longer 'keep' does not reopen that time", s.show(tick), t.FullName(), s.show(s.WindowStart(s.FirstOpen())))
	}
	return invalid("Cannot write a point at %s to series table %s: it is older than the table's 'keep' of %s",
		s.show(tick), t.FullName(), formatSpan(s.Keep))
}

func (s *Series) show(tick int64) string { return s.TimeOf(tick).Format(time.RFC3339Nano) }

// PointTime returns the tick of an encoded clustering key, or of a prefix that has its first column. It reports false
// if the time is the empty value. REQUIRES: t is a series table.
func (t *Table) PointTime(clustering []byte) (tick int64, ok bool) {
	const (
		hasValue       = 0x20               // the first byte of a key's component, unless it is empty
		ticksUntil1970 = 0x01b21dd213814000 // of a timeuuid, which counts 100 ns from 1582
		ticksPerMilli  = 10_000
		uuidTimeBits   = 1<<60 - 1
	)
	if len(clustering) < 9 {
		return 0, false
	}
	column := t.Clustering[0]
	marker, bits := clustering[0], binary.BigEndian.Uint64(clustering[1:])
	if column.Desc {
		marker, bits = ^marker, ^bits
	}
	if column.Type.Kind == types.Timeuuid {
		return types.FloorDiv(int64(bits&uuidTimeBits)-ticksUntil1970, ticksPerMilli), marker == hasValue
	}
	return int64(bits ^ 1<<63), marker == hasValue
}

// NanosColumn may follow the timestamp in the key of a series table. It has the nanoseconds within the millisecond.
const NanosColumn = "time_nanos"

// HasNanos reports whether the table is a series table whose clustering columns are a timestamp and NanosColumn.
func (t *Table) HasNanos() bool {
	return t.Series != nil && len(t.Clustering) == 2 && t.Clustering[0].Type.Kind == types.Timestamp &&
		t.Clustering[1].Name == NanosColumn && t.Clustering[1].Type.Kind == types.Int
}

// IsLog reports whether the table is a log table.
func (t *Table) IsLog() bool { return t.Series != nil && t.Series.Log }

// saturatedProduct multiplies without overflow. REQUIRES: by > 0.
func saturatedProduct(n, by int64) int64 {
	switch {
	case n > math.MaxInt64/by:
		return math.MaxInt64
	case n < math.MinInt64/by:
		return math.MinInt64
	}
	return n * by
}
