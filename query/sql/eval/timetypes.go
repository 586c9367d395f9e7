package eval

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The SQL-only types of time. The timestamps count microseconds since 1970, and a stored timestamp milliseconds. The
// parts of an interval may differ in sign, and those of a stored duration may not.
var (
	Timestamptz = SQLType("timestamptz", types.TimestampType)
	Timestamp   = SQLType("timestamp", types.TimestampType) // without time zone
	Interval    = SQLType("interval", types.DurationType)
)

// WallColumn is the type of a column declared as timestamp without time zone. It holds its wall clock's milliseconds,
// as if they were in UTC.
var WallColumn = SQLType("timestamp(3)", types.TimestampType)

var longTypeNames = map[string]string{
	"timestamptz":  "timestamp with time zone",
	"timestamp":    "timestamp without time zone",
	"timestamp(3)": "timestamp without time zone",
}

func init() {
	of := func(f func(int64) int64) func([]byte) []byte {
		return func(value []byte) []byte { return types.AppendInt64(nil, f(types.Integer(value))) }
	}
	recodings[Timestamptz.Name] = recoding{of(floorMillis), of(microsOf)}
	recodings[Timestamp.Name] = recodings[Timestamptz.Name]
	recodings[Interval.Name] = recoding{
		toStored:   func(value []byte) []byte { return []byte(durationOf(duration, intervalOf(string(value)))) },
		fromStored: func(value []byte) []byte { return []byte(intervalValue(intervalOfDuration(string(value)))) },
	}
}

// IsTime reports whether t is a date, a time of day, a timestamp or a length of time.
func IsTime(t *types.Type) bool {
	return t.Kind == types.Date || t.Kind == types.Time || t.Kind == types.Timestamp || t.Kind == types.Duration
}

// hasIntervals reports whether Type.Validate may refuse some values of t. Intervals are checked when they are read.
func hasIntervals(t *types.Type) bool {
	return t.Kind == types.Duration || slices.ContainsFunc(t.Elems, hasIntervals)
}

func floorDiv(a, b int64) int64 { return a/b - Truth(a%b < 0) }

// InMillis reports whether a type of timestamp is a column's.
func InMillis(t *types.Type) bool { return t.Name == "" || t.Name == WallColumn.Name }

// IsWallClock reports whether t is a timestamp without time zone.
func IsWallClock(t *types.Type) bool { return t.Equal(Timestamp) || t.Equal(WallColumn) }

// fitsMicros reports whether expressions can calculate with a stored timestamp.
func fitsMicros(ms int64) bool {
	return ms > math.MinInt64/1000 && ms < math.MaxInt64/1000 && datetime.InRange(ms*1000)
}

// microsOf converts a stored timestamp. The largest and the smallest are infinity and -infinity in both units.
func microsOf(ms int64) int64 {
	if fitsMicros(ms) {
		return ms * 1000
	}
	if datetime.IsFinite(ms) {
		FailAs(sqlstate.DatetimeFieldOverflow, "timestamp out of range: %d milliseconds from 1970", ms)
	}
	return ms
}

// floorMillis is the latest stored timestamp that is not after a time.
func floorMillis(us int64) int64 {
	if !datetime.IsFinite(us) {
		return us
	}
	return floorDiv(us, 1000)
}

// intervalValue returns the bytes of an Interval: | months vint | days vint | microseconds vint |
func intervalValue(v datetime.Interval) string {
	var room [27]byte
	return string(types.AppendVint(types.AppendVint(types.AppendVint(room[:0], v.Months), v.Days), v.Micros))
}

// intervalOf reads the bytes of an Interval. Of a duration it gives nanoseconds in place of the microseconds.
func intervalOf(value string) datetime.Interval {
	var parts [3]int64
	rest := []byte(value)
	for i := range parts {
		part, size := types.Vint(rest)
		if size == 0 {
			Failf("an interval's value is damaged")
		}
		parts[i], rest = part, rest[size:]
	}
	return datetime.Interval{Months: parts[0], Days: parts[1], Micros: parts[2]}
}

func intervalOfDuration(value string) datetime.Interval {
	v := intervalOf(value)
	v.Micros /= 1000
	return v
}

// durationOf converts an interval to a stored duration. Unless t is types.IntervalType, days and time of different
// signs are netted at 24 hours a day: Python sends minus one hour as -1 day +23 hours.
func durationOf(t *types.Type, v datetime.Interval) string {
	if t.IsInterval() && !productFits(v.Micros, 1000) {
		FailAs(sqlstate.DatetimeFieldOverflow, "the interval '%s' has more than the 2,562,047 hours that a column "+
			"can hold; use justify_hours()", v.Append(nil))
	}
	mixed := func() bool {
		return !t.IsInterval() && min(v.Months, v.Days, v.Micros) < 0 && max(v.Months, v.Days, v.Micros) > 0
	}
	if mixed() || !productFits(v.Micros, 1000) {
		v = Must(v.JustifyHours())
	}
	if mixed() {
		FailAs(sqlstate.DatetimeFieldOverflow, "the interval '%s' cannot be a CQL duration, whose months and days must "+
			"have the same sign; use justify_interval()", v.Append(nil))
	}
	v.Micros *= 1000
	return intervalValue(v)
}

// lengthOf returns what intervals and durations compare by: whole days, a month being 30, and the time that remains.
func lengthOf(t *types.Type, value string) (days, rest int64) {
	v := intervalOf(value)
	if t.Name != "" {
		return v.Length()
	}
	const dayNanos = 1000 * datetime.Day
	whole := floorDiv(v.Micros, dayNanos)
	return v.Months*30 + v.Days + whole, v.Micros - whole*dayNanos
}

// Micros returns a timestamp of any type in microseconds.
func (v *Vector) Micros(i int) int64 {
	if InMillis(v.Type) {
		return microsOf(v.I[i])
	}
	return v.I[i]
}

// Interval returns an interval or a duration.
func (v *Vector) Interval(i int) datetime.Interval {
	if v.Type.Name == "" {
		return intervalOfDuration(v.S[i])
	}
	return intervalOf(v.S[i])
}

// IntervalValue returns the bytes of a value of type Interval.
func IntervalValue(v datetime.Interval) []byte { return []byte(intervalValue(v)) }
