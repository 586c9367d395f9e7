package eval

import (
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// firstMonday is 1970-01-05. Buckets without months are counted from it.
const firstMonday = 4 * datetime.Day

// bucket numbers the stretch of a width that a time is in, and gives its start.
func bucket(width datetime.Interval, t int64) (number, start int64) {
	if !datetime.IsFinite(t) {
		FailAs(sqlstate.DatetimeFieldOverflow, "an infinite timestamp is in no bucket")
	}
	micros := AddInts(multiplyInts(width.Days, datetime.Day), width.Micros)
	if width.Months > 0 && micros == 0 {
		c := datetime.CivilOf(t)
		number = floorDiv(c.Year*12+c.Month-1, width.Months)
		return number, bucketStart(width, number)
	}
	if width.Months != 0 || micros <= 0 {
		Failf("a bucket width must be either a whole number of months, or a positive length with no months")
	}
	number = floorDiv(t-firstMonday, micros)
	return number, number*micros + firstMonday
}

// bucketStart is the start of the bucket with a number. REQUIRES: bucket accepts the width.
func bucketStart(width datetime.Interval, number int64) int64 {
	if width.Months > 0 {
		return Must(datetime.Civil{Month: number*width.Months + 1, Day: 1}.Wall())
	}
	return number*(width.Days*datetime.Day+width.Micros) + firstMonday
}

// integerBucket is the largest multiple of a width that is not above n.
func integerBucket(width, n int64) int64 {
	if width <= 0 {
		FailAs(sqlstate.InvalidParameterValue, "a bucket width must be positive")
	}
	return multiplyInts(floorDiv(n, width), width)
}

// zonedBucket is the start of a time's bucket on a zone's clocks. An hour that they show twice has its buckets twice, unless
// those are longer.
func zonedBucket(width datetime.Interval, t int64, zone *time.Location) int64 {
	_, wall := bucket(width, datetime.WallOf(t, zone))
	short := width.Months == 0 && width.Days == 0 && width.Micros <= time.Hour.Microseconds()
	for {
		start := t - (datetime.WallOf(t, zone) - wall)
		changed, _ := time.UnixMicro(t).In(zone).ZoneBounds()
		if changed.IsZero() || changed.UnixMicro() < start {
			return start
		}
		// The offset has changed since then. The bucket goes on before the change if the clocks were in it.
		if t = changed.UnixMicro() - 1; short || datetime.WallOf(t, zone) < wall {
			return t + 1
		}
	}
}

// Buckets are the stretches of one width.
type Buckets struct {
	Start func(time int64) int64 // of the bucket that has a time
	From  func(time int64) int64 // the first start at or after a time
}

// BucketsOf returns the buckets of time_bucket_gapfill for a width, which is an interval or an integer. zone may be nil.
func BucketsOf(width, zone *Vector) Buckets {
	if width.Null[0] || zone != nil && zone.Null[0] {
		FailAs(sqlstate.InvalidParameterValue, "the width and the time zone of time_bucket_gapfill must not be NULL")
	}
	if width.Class == Ints {
		n := width.I[0]
		start := func(t int64) int64 { return integerBucket(n, t) }
		return Buckets{start, func(t int64) int64 { return AddInts(start(t), n*Truth(start(t) < t)) }}
	}
	w, in := width.Interval(0), time.UTC
	if zone != nil {
		in = Must(datetime.ZoneOf(zone.S[0]))
	}
	start := func(t int64) int64 { return zonedBucket(w, t, in) }
	return Buckets{start, func(t int64) int64 {
		quarter := max(1, ((w.Months*28+w.Days)*datetime.Day+w.Micros)/4) // a change of the offset makes buckets shorter
		probe := t
		for start(probe) < t {
			probe = AddInts(probe, quarter)
		}
		return start(probe)
	}}
}

// OpWithNanos orders the points of a series table by their time and the nanoseconds within its millisecond.
const OpWithNanos = "with_nanos"

// WithNanos is that order as a number. It has only milliseconds from 285 years before and after 1970 on.
func WithNanos(ms, nanos int64) int64 {
	const exact, farthest = 9e12, 2e17
	near := min(max(ms, -exact), exact)
	if near != ms {
		return near*1e6 + min(max(ms-near, -farthest), farthest)
	}
	return ms*1e6 + min(max(nanos, 0), 1e6-1)
}

// CallWithNanos applies WithNanos to a timestamp in milliseconds and an int. A mask may have made that NULL.
func CallWithNanos(ms, nanos *Expr) *Expr {
	return call(OpWithNanos, bigint, byRow(1, func(out *Vector, args []*Vector, i int) {
		if out.I[i] = WithNanos(args[0].I[i], 0); !args[1].Null[i] {
			out.I[i] = WithNanos(args[0].I[i], args[1].I[i])
		}
	}), ms, nanos)
}
