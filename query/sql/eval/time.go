package eval

import (
	"math"
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// OpClock is the time at which it is evaluated.
const OpClock = "clock_timestamp"

func defineTime() {
	defineDateArithmetic()
	defineTimestampArithmetic()
	defineIntervalArithmetic()
	defineTimeConstructors()
	defineTimeZones()
	defineTimeFields()
	defineTimeBuckets()
	defineTimeFormats()
	defineNumberFormats()
}

// defineStamped defines a function for timestamps without and with time zone. nil stands for that type. The kernel is
// given the zone whose clocks count: UTC for the first, and the session's for the second.
func defineStamped(name string, in func(zone *time.Location) kernel, result *types.Type, args ...*types.Type) {
	for _, t := range []*types.Type{Timestamp, Timestamptz} {
		signature := append([]*types.Type{result}, args...)
		for i := range signature {
			if signature[i] == nil {
				signature[i] = t
			}
		}
		k := zoned(in)
		if t == Timestamp {
			k = func(out *Vector, args []*Vector) { in(time.UTC)(out, args) }
		}
		define(name, k, signature[0], signature[1:]...)
	}
}

// swapped is the kernel of an operator with its two operands in the other order.
func swapped(k kernel) kernel {
	return func(out *Vector, args []*Vector) { k(out, []*Vector{args[1], args[0]}) }
}

// remembering returns f for one batch. It calls f only when the text differs from the last one, and fails with its error.
func remembering[T any](f func(string) (T, error)) func(string) T {
	var last string
	var result T
	known := false
	return func(s string) T {
		if !known || s != last {
			result, last, known = Must(f(s)), s, true
		}
		return result
	}
}

func defineDateArithmetic() {
	define("-", of2(func(a, b int64) int64 {
		if !datetime.IsFiniteDate(a) || !datetime.IsFiniteDate(b) {
			FailAs(sqlstate.DatetimeFieldOverflow, "cannot subtract infinite dates")
		}
		return narrow(a-b, types.IntType)
	}), types.IntType, date, date)
	later := of2(func(day, n int64) int64 { return Must(datetime.AddDays(day, n)) })
	define("+", later, date, date, bigint)
	define("+", swapped(later), date, bigint, date)
	define("-", of2(func(day, n int64) int64 { return Must(datetime.AddDays(day, -n)) }), date, date, bigint)

	at := of2(func(day, ns int64) int64 {
		return Must(datetime.Add(Must(datetime.Midnight(day)), datetime.Interval{Micros: ns / 1000}, time.UTC))
	})
	define("+", at, Timestamp, date, clock)
	define("+", swapped(at), Timestamp, clock, date)

	moved := func(sign int64) kernel {
		return of2(func(ns int64, by string) int64 {
			return datetime.ClockOf(ns/1000+sign*(intervalOf(by).Micros%datetime.Day))*1000 + ns%1000
		})
	}
	define("-", of2(func(a, b int64) string { return intervalValue(datetime.Interval{Micros: (a - b) / 1000}) }),
		Interval, clock, clock)
	define("+", moved(1), clock, clock, Interval)
	define("+", swapped(moved(1)), clock, Interval, clock)
	define("-", moved(-1), clock, clock, Interval)
}

func defineTimestampArithmetic() {
	between := of2(func(a, b int64) string { return intervalValue(Must(datetime.Between(a, b))) })
	define("-", between, Interval, Timestamp, Timestamp)
	define("-", between, Interval, Timestamptz, Timestamptz)
	later := func(zone *time.Location) kernel {
		return of2(func(t int64, by string) int64 { return Must(datetime.Add(t, intervalOf(by), zone)) })
	}
	defineStamped("+", later, nil, nil, Interval)
	defineStamped("+", func(zone *time.Location) kernel { return swapped(later(zone)) }, nil, Interval, nil)
	defineStamped("-", func(zone *time.Location) kernel {
		return of2(func(t int64, by string) int64 { return Must(datetime.Add(t, Must(intervalOf(by).Negated()), zone)) })
	}, nil, nil, Interval)
	defineStamped("age", func(zone *time.Location) kernel {
		return of2(func(a, b int64) string { return intervalValue(Must(datetime.Age(a, b, zone))) })
	}, Interval, nil, nil)

	define("isfinite", of1(func(day int64) int64 { return Truth(datetime.IsFiniteDate(day)) }), boolean, date)
	isFinite := of1(func(t int64) int64 { return Truth(datetime.IsFinite(t)) })
	define("isfinite", isFinite, boolean, Timestamp)
	define("isfinite", isFinite, boolean, Timestamptz)
	define("isfinite", of1(func(string) int64 { return 1 }), boolean, Interval)
}

func defineTimeConstructors() {
	define(OpClock, func(out *Vector, _ []*Vector) {
		for i := range out.I {
			out.I[i] = time.Now().UnixMicro()
		}
	}, Timestamptz)
	define("make_date", of3(func(year, month, day int64) int64 { return Must(datetime.MakeDate(year, month, day)) }),
		date, bigint, bigint, bigint)
	define("make_time", of3(func(hour, minute int64, seconds float64) int64 {
		return clockValue(Must(datetime.MakeClock(hour, minute, seconds)))
	}), clock, bigint, bigint, double)

	stamp := func(zone *time.Location) kernel {
		return func(out *Vector, a []*Vector) {
			named := remembering(datetime.OffsetOrZone)
			strict(out, a, func(i int) {
				wall := Must(datetime.MakeTimestamp(a[0].I[i], a[1].I[i], a[2].I[i], a[3].I[i], a[4].I[i], a[5].F[i]))
				in := zone
				if len(a) > 6 {
					in = named(a[6].S[i])
				}
				out.I[i] = datetime.InstantOf(wall, in)
			})
		}
	}
	define("make_timestamp", stamp(time.UTC), Timestamp, bigint, bigint, bigint, bigint, bigint, double)
	define("make_timestamptz", zoned(stamp), Timestamptz, bigint, bigint, bigint, bigint, bigint, double)
	define("make_timestamptz", zoned(stamp), Timestamptz, bigint, bigint, bigint, bigint, bigint, double, text)
	define("make_interval", func(out *Vector, a []*Vector) {
		strict(out, a, func(i int) {
			v := Must(datetime.MakeInterval(a[0].I[i], a[1].I[i], a[2].I[i], a[3].I[i], a[4].I[i], a[5].I[i], a[6].F[i]))
			out.S[i] = intervalValue(v)
		})
	}, Interval, bigint, bigint, bigint, bigint, bigint, bigint, double)

	define("to_timestamp", of1(func(seconds float64) int64 { return Must(datetime.FromUnix(seconds)) }), Timestamptz, double)
	define("from_unixtime", of1(func(seconds float64) int64 { return wholeOf(math.Round(seconds*1e3), timestamp) }),
		timestamp, double)
}

func defineTimeZones() {
	ofInterval := func(value string) (*time.Location, error) { return datetime.ZoneOfInterval(intervalOf(value)) }
	convert := func(zoneOf func(string) (*time.Location, error), f func(int64, *time.Location) int64) kernel {
		return func(out *Vector, args []*Vector) {
			zone := remembering(zoneOf)
			strict(out, args, func(i int) {
				if out.I[i] = args[1].I[i]; datetime.IsFinite(out.I[i]) {
					out.I[i] = f(out.I[i], zone(args[0].S[i]))
				}
			})
		}
	}
	define("timezone", convert(datetime.ZoneOf, datetime.InstantOf), Timestamptz, text, Timestamp)
	define("timezone", convert(datetime.ZoneOf, datetime.WallOf), Timestamp, text, Timestamptz)
	define("timezone", convert(ofInterval, datetime.InstantOf), Timestamptz, Interval, Timestamp)
	define("timezone", convert(ofInterval, datetime.WallOf), Timestamp, Interval, Timestamptz)
}

func defineTimeFormats() {
	format := func(of func(t datetime.Template, v *Vector, i int, zone *time.Location) string) kernel {
		return func(out *Vector, args []*Vector) {
			template, zone, v := remembering(datetime.ParseTemplate), out.Zone(), args[0]
			strict(out, args, func(i int) {
				if out.Null[i] = args[1].S[i] == "" || v.Class == Ints && !datetime.IsFinite(v.I[i]); !out.Null[i] {
					out.S[i] = of(template(args[1].S[i]), v, i, zone)
				}
			})
		}
	}
	define("to_char", format(func(t datetime.Template, v *Vector, i int, _ *time.Location) string {
		return t.Format(v.I[i], nil)
	}), text, Timestamp, text)
	define("to_char", format(func(t datetime.Template, v *Vector, i int, zone *time.Location) string {
		return t.Format(v.I[i], zone)
	}), text, Timestamptz, text)
	define("to_char", format(func(t datetime.Template, v *Vector, i int, _ *time.Location) string {
		return Must(t.FormatInterval(v.Interval(i)))
	}), text, Interval, text)

	define("to_timestamp", zoned(func(zone *time.Location) kernel {
		template := remembering(datetime.ParseTemplate)
		return of2(func(s, format string) int64 { return Must(template(format).ScanInstant(s, zone)) })
	}), Timestamptz, text, text)
	define("to_date", func(out *Vector, args []*Vector) {
		template := remembering(datetime.ParseTemplate)
		strict(out, args, func(i int) { out.I[i] = Must(template(args[1].S[i]).ScanDate(args[0].S[i])) })
	}, date, text, text)
}

// TimeSeries generates the timestamps from first to last. REQUIRES: they have one SQL-only type, and step is an Interval.
func TimeSeries(first, last, step *Expr) *Generator {
	each := func(x *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
		zone, by, end := x.Session.Zone(), args[2].Interval(i), args[1].I[i]
		if first.Type.Equal(Timestamp) {
			zone = time.UTC
		}
		if by.Sign() == 0 {
			FailAs(sqlstate.InvalidParameterValue, "the step of generate_series cannot be zero")
		}
		value, rising := []*Vector{NewVector(first.Type, 1)}, by.Sign() > 0
		for at := args[0].I[i]; at == end || (at < end) == rising; {
			if value[0].I[0] = at; !emit(value, 0) {
				return false
			}
			if at = Must(datetime.Add(at, by, zone)); at == value[0].I[0] {
				FailAs(sqlstate.InvalidParameterValue, "the step of generate_series does not move on from %s", value[0].Text(0))
			}
		}
		return true
	}
	return &Generator{Args: []*Expr{first, last, step}, Types: []*types.Type{first.Type}, Each: each}
}

// Overlaps is (a, b) OVERLAPS (c, d) for four values of one type of class Ints. Each period includes its earlier end.
func Overlaps(args ...*Expr) *Expr {
	return call("overlaps", boolean, func(out *Vector, args []*Vector) {
		for i := range out.I {
			first, second := periodOf(args[0], args[1], i), periodOf(args[2], args[3], i)
			if second.start < first.start {
				first, second = second, first
			}
			switch {
			case first.unknown || second.unknown:
				out.Null[i] = true
			case first.start != second.start && !first.open && second.start < first.end:
				out.I[i] = 1
			case first.open || second.open:
				out.Null[i] = true
			default:
				out.I[i] = Truth(first.start == second.start)
			}
		}
	}, args...)
}

// period has its ends in order. It is open if one of them is NULL, and unknown if both are.
type period struct {
	start, end    int64
	open, unknown bool
}

func periodOf(a, b *Vector, i int) period {
	if a.Null[i] || b.Null[i] {
		return period{start: a.I[i] + b.I[i], open: true, unknown: a.Null[i] && b.Null[i]} // NULL holds zero
	}
	return period{start: min(a.I[i], b.I[i]), end: max(a.I[i], b.I[i])}
}
