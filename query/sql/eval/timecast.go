package eval

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

var clock = types.TimeType // in nanoseconds

// badOffset is the SQLSTATE of an offset from UTC that no zone has.
const badOffset = "22009"

// timeWidens is Widens for two types of time.
func timeWidens(from, to *types.Type) bool {
	switch {
	case from.Kind == types.Date && to.Kind == types.Timestamp:
		return true
	case to.Equal(Timestamptz):
		return from.Kind == types.Timestamp
	case to.Equal(Timestamp):
		return IsWallClock(from)
	case to.Equal(Interval):
		return from.Kind == types.Duration || from.Kind == types.Time
	}
	return from.Equal(to)
}

// zoned makes a kernel that depends on the session's time zone.
func zoned(in func(zone *time.Location) kernel) kernel {
	return func(out *Vector, args []*Vector) { in(out.Zone())(out, args) }
}

// timeCasts are the direct casts between the types of time. The others go through the timestamps.
var timeCasts = []struct {
	from, to *types.Type
	kernel   kernel
}{
	{timestamp, Timestamptz, toMicros},
	{WallColumn, Timestamp, toMicros},
	{Timestamp, WallColumn, of1(floorMillis)},
	{Timestamptz, timestamp, of1(floorMillis)},
	{Timestamptz, Timestamp, zoned(func(zone *time.Location) kernel {
		return of1(func(t int64) int64 { return datetime.WallOf(t, zone) })
	})},
	{Timestamp, Timestamptz, zoned(func(zone *time.Location) kernel {
		return of1(func(t int64) int64 { return datetime.InstantOf(t, zone) })
	})},
	{date, Timestamp, of1(func(day int64) int64 { return Must(datetime.Midnight(day)) })},
	{Timestamp, date, of1(datetime.DateOf)},
	{Timestamp, clock, func(out *Vector, args []*Vector) {
		strict(out, args, func(i int) {
			if out.Null[i] = !datetime.IsFinite(args[0].I[i]); !out.Null[i] {
				out.I[i] = datetime.ClockOf(args[0].I[i]) * 1000
			}
		})
	}},
	{duration, Interval, of1(func(d string) string { return intervalValue(intervalOfDuration(d)) })},
	{Interval, duration, func(out *Vector, args []*Vector) {
		strict(out, args, func(i int) { out.S[i] = durationOf(out.Type, intervalOf(args[0].S[i])) })
	}},
	{clock, Interval, of1(func(ns int64) string { return intervalValue(datetime.Interval{Micros: ns / 1000}) })},
	{Interval, clock, of1(func(v string) int64 { return datetime.ClockOf(intervalOf(v).Micros) * 1000 })},
}

func toMicros(out *Vector, args []*Vector) {
	copy(out.Null, args[0].Null)
	for i, ms := range args[0].I {
		out.I[i] = microsOf(ms)
	}
}

// castTime is Cast for two different types of which at least one is of time. false leaves the cast to the general rules.
func castTime(e *Expr, to *types.Type) (cast *Expr, handled bool) {
	from := e.Type
	through := func(middle *types.Type) (*Expr, bool) {
		if step := Cast(e, middle); step != nil {
			return Cast(step, to), true
		}
		return nil, true
	}
	for _, c := range timeCasts {
		if c.from.Equal(from) && c.to.Equal(to) {
			return call(OpCast, to, c.kernel, e), true
		}
	}
	switch {
	case from.IsText():
		return call(OpCast, to, parseTimes, e), true
	case to.IsText():
		return call(OpCast, to, showTimes, e), true
	case from.Kind == types.Timeuuid && to.Equal(timestamp):
		return call(OpCast, to, of1(func(id string) int64 { return floorDiv(types.TimeuuidMicros([]byte(id)), 1e3) }), e), true
	case from.Kind == types.Timeuuid, IsNumber(from) && to.Kind == types.Timestamp && isSQLOnly(to),
		IsNumber(to) && from.Kind == types.Timestamp && isSQLOnly(from): // numbers count milliseconds, as in CQL
		return through(timestamp)
	case !IsTime(from) || !IsTime(to):
		return nil, false
	case from.Equal(duration) && to.Equal(clock), from.Equal(clock) && to.Equal(duration):
		return through(Interval)
	case from.Kind == types.Duration || to.Kind == types.Duration || from.Equal(clock) || from.Equal(date) && to.Equal(clock):
		return nil, true
	case from.Equal(timestamp) || from.Equal(Timestamp):
		return through(Timestamptz)
	}
	return through(Timestamp)
}

func parseTimes(out *Vector, args []*Vector) {
	in := out.input()
	strict(out, args, func(i int) { out.Set(i, in.parseTime(out.Type, args[0].S[i]), 0) })
}

func showTimes(out *Vector, args []*Vector) {
	zone := out.Zone()
	strict(out, args, func(i int) { out.S[i] = string(args[0].AppendTime(nil, i, zone)) })
}

// TextIn is Text with the times of a value or of a record's fields in a zone.
func (v *Vector) TextIn(i int, zone *time.Location) string {
	switch {
	case IsTime(v.Type):
		return string(v.AppendTime(nil, i, zone))
	case IsRecord(v.Type):
		return RecordText(v, i, func(field *Vector) string { return field.TextIn(0, zone) })
	}
	return v.Text(i)
}

// AppendTime appends a value that is not NULL, of a type for which IsTime holds, as PostgreSQL writes it.
func (v *Vector) AppendTime(dst []byte, i int, zone *time.Location) []byte {
	switch t := v.Type; {
	case t.Kind == types.Date:
		return datetime.AppendDate(dst, v.I[i])
	case t.Kind == types.Duration:
		return v.Interval(i).Append(dst)
	case t.Kind == types.Time && v.I[i]%1000 != 0:
		return bytes.TrimRight(t.AppendText(dst, v.Value(i)), "0")
	case t.Kind == types.Time:
		return datetime.AppendClock(dst, v.I[i]/1000)
	case InMillis(t) && datetime.IsFinite(v.I[i]) && !fitsMicros(v.I[i]):
		return time.UnixMilli(v.I[i]).UTC().AppendFormat(dst, "2006-01-02 15:04:05.999-07")
	case IsWallClock(t):
		return datetime.AppendTimestamp(dst, v.Micros(i))
	}
	return datetime.AppendInstant(dst, v.Micros(i), zone)
}

var (
	// nanoClock is a time of day with more digits than PostgreSQL keeps. A time column keeps them.
	nanoClock = regexp.MustCompile(`^\d\d:\d\d:\d\d\.\d{7,9}$`)
	// shortNumber is more likely a bad date, such as 20240230, than the count of days or milliseconds that CQL reads.
	shortNumber = regexp.MustCompile(`^[1-9]\d{0,7}$`)
	// milliseconds are the numbers that can't be a date and time without separators, such as 20240102030405.
	milliseconds = regexp.MustCompile(`^(0|-\d+|\d{9}|\d{11}|\d{13})$`)
)

// parseTime reads a value of a type for which IsTime holds, or fails. It accepts PostgreSQL's forms, and then CQL's.
func (in Input) parseTime(t *types.Type, s string) *Vector {
	s = strings.TrimSpace(s)
	if t.Equal(duration) && !t.IsInterval() || t.Kind == types.Time && !in.Strict && nanoClock.MatchString(s) {
		if v := parseAsCQL(t, s); v != nil {
			return v
		}
	}
	if in.Now.IsZero() {
		in.Now = time.Now()
	}
	v, session := NewVector(t, 1), datetime.Session{Zone: in.Zone, Now: in.Now.UnixMicro()}
	var err error
	switch {
	case t.Kind == types.Date:
		v.I[0], err = datetime.ParseDate(s, session)
	case t.Kind == types.Time:
		v.I[0], err = datetime.ParseClock(s, session)
		v.I[0] = clockValue(v.I[0] * Truth(err == nil))
	case t.Kind == types.Duration:
		var length datetime.Interval
		if length, err = datetime.ParseInterval(s, datetime.Fields{}); t.Equal(duration) {
			v.S[0] = durationOf(t, length)
		} else {
			v.S[0] = intervalValue(length)
		}
	case IsWallClock(t):
		v.I[0], err = datetime.ParseTimestamp(s, session)
	default:
		v.I[0], err = datetime.ParseInstant(s, session)
	}
	if t.Kind == types.Timestamp && InMillis(t) {
		v.I[0] = floorMillis(v.I[0])
	}
	if err == nil {
		return v
	}
	if v = parseAsCQL(t, s); v == nil || sqlstate.Of(err) == badOffset || !in.acceptsAsCQL(t, s) {
		Fail(err)
	}
	return v
}

// acceptsAsCQL reports whether a text that only CQL can read is accepted.
func (in Input) acceptsAsCQL(t *types.Type, s string) bool {
	switch {
	case !in.Strict:
		return !shortNumber.MatchString(s)
	case t.Kind == types.Duration:
		return !strings.HasSuffix(s, "ns")
	}
	// PostgreSQL refuses a number, and so is a client's. A stored view may have one.
	return in.Client == nil && t.Kind == types.Timestamp && milliseconds.MatchString(s)
}

// parseAsCQL returns nil for a text that is not a CQL literal of the stored type.
func parseAsCQL(t *types.Type, s string) *Vector {
	if s == "" || len(s) > datetime.MaxInput {
		return nil
	}
	value, err := Stored(t).ParseText(s)
	if err != nil {
		return nil
	}
	return ValueOf(t, recode(t, value, false))
}

// clockValue converts microseconds since midnight to a value of type time.
func clockValue(micros int64) int64 {
	if micros >= datetime.Day {
		FailAs(sqlstate.DatetimeFieldOverflow, "the time 24:00:00 is not supported; the latest is 23:59:59.999999")
	}
	return micros * 1000
}

// Restrict applies the precision of a cast such as timestamp(0), and the fields of one such as INTERVAL DAY.
func Restrict(e *Expr, digits int64, fields datetime.Fields) *Expr {
	var k kernel
	switch e.Type.Kind {
	case types.Time:
		k = of1(func(ns int64) int64 { return clockValue(datetime.Round(ns/1000, digits)) })
	case types.Timestamp:
		k = of1(func(t int64) int64 { return datetime.RoundTimestamp(t, digits) })
	default:
		k = of1(func(value string) string {
			v := Must(intervalOf(value).Restrict(fields))
			v.Micros = datetime.Round(v.Micros, digits)
			return intervalValue(v)
		})
	}
	return call(fmt.Sprintf("round_%s_%d", fields.Last, digits), e.Type, k, e)
}

// Bracket returns the nearest values of a coarser type at or below, and at or above, a timestamp. That type is a stored
// timestamp for a Timestamptz, and WallColumn or date for a Timestamp.
func Bracket(e *Expr, coarse *types.Type) (floor, ceiling *Expr) {
	step := int64(1000)
	if coarse.Kind == types.Date {
		step = datetime.Day
	}
	floor = Cast(e, coarse)
	ceiling = call("ceil", coarse, of2(func(t, below int64) int64 {
		return below + Truth(datetime.IsFinite(t) && t%step != 0)
	}), e, floor)
	return floor, ceiling
}
