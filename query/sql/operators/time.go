package operators

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	dayMillis = 86_400_000
	// firstMonday is 1970-01-05 in ms: weeks and buckets are counted from it.
	firstMonday = 4 * dayMillis
)

// span is a length of time: months, days and nanoseconds.
type span [3]int64

var units = map[string]span{
	"year": {12}, "quarter": {3}, "month": {1}, "mon": {1}, "week": {1: 7}, "day": {1: 1},
	"hour": {2: 3600e9}, "minute": {2: 60e9}, "min": {2: 60e9}, "second": {2: 1e9}, "sec": {2: 1e9}, "millisecond": {2: 1e6}, "microsecond": {2: 1e3},
}

func unitOf(name string) span {
	u, ok := units[strings.TrimSuffix(strings.ToLower(name), "s")]
	if !ok {
		Failf("unknown time unit %q; use year, quarter, month, week, day, hour, minute, second or millisecond", name)
	}
	return u
}

func spanOf(value string) span {
	d := Must(types.DecodeDuration([]byte(value)))
	return span{int64(d.Months), int64(d.Days), d.Nanos}
}

func (s span) value() string {
	if min(s[0], s[1], s[2]) < 0 && max(s[0], s[1], s[2]) > 0 {
		Failf("the months, days and hours of a duration must have the same sign")
	}
	return string(types.AppendDuration(nil, types.DurationValue{Months: int32(narrow(s[0], duration)), Days: int32(narrow(s[1], duration)), Nanos: s[2]}))
}

// plus adds n times o.
func (s span) plus(o span, n int64) span {
	for i := range s {
		s[i] = addInts(s[i], multiplyInts(o[i], n))
	}
	return s
}

// millis is the length without the months.
func (s span) millis() int64 { return s[1]*dayMillis + s[2]/1e6 }

// secondsOf is the length of a duration, a month being 30 days.
func secondsOf(value string) float64 {
	s := spanOf(value)
	return float64((s[0]*30+s[1])*86400) + float64(s[2])/1e9
}

// lengthOf is the exact length of a duration, a month being 30 days: whole days, and the nanoseconds of less than a day.
// Both have the duration's sign.
func lengthOf(value string) (days, nanos int64) {
	const dayNanos = dayMillis * 1_000_000
	s := spanOf(value)
	return s[0]*30 + s[1] + s[2]/dayNanos, s[2] % dayNanos
}

// parseInterval reads "1 year 2 days", and CQL's forms.
func parseInterval(s string) string {
	words := strings.Fields(s)
	if len(words) == 0 || len(words)%2 != 0 {
		return string(types.AppendDuration(nil, Must(types.ParseDuration(s))))
	}
	var sum span
	for ; len(words) > 0; words = words[2:] {
		n, err := strconv.ParseInt(words[0], 10, 64)
		if err != nil {
			Failf("invalid interval %q: expected whole numbers with units, as in '1 day 12 hours'", s)
		}
		sum = sum.plus(unitOf(words[1]), n)
	}
	return sum.value()
}

func utc(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

func floorDiv(a, b int64) int64 { return a/b - truth(a%b < 0) }

// shift moves a time. A month after 31 January is the last of February.
func shift(ms int64, by span) int64 {
	if by[0] != 0 {
		t := utc(ms)
		moved := t.AddDate(0, int(by[0]), 0)
		if moved.Day() != t.Day() {
			moved = moved.AddDate(0, 0, -moved.Day())
		}
		ms = moved.UnixMilli()
	}
	return addInts(ms, by.millis())
}

// bucket numbers the stretch of a width that a time is in, and gives its start.
func bucket(width span, ms int64) (number, start int64) {
	if width[0] > 0 && width.millis() == 0 {
		year, month, _ := utc(ms).Date()
		number = floorDiv(int64(year)*12+int64(month)-1, width[0])
		return number, time.Date(0, time.Month(number*width[0]+1), 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	}
	if width[0] != 0 || width.millis() <= 0 {
		Failf("a bucket width must be either a whole number of months, or at least one millisecond with no months")
	}
	number = floorDiv(ms-firstMonday, width.millis())
	return number, number*width.millis() + firstMonday
}

func datePart(part string, ms int64) int64 {
	t := utc(ms)
	switch strings.ToLower(part) {
	case "year":
		return int64(t.Year())
	case "quarter":
		return int64(t.Month()+2) / 3
	case "month":
		return int64(t.Month())
	case "week":
		_, week := t.ISOWeek()
		return int64(week)
	case "day":
		return int64(t.Day())
	case "dow":
		return int64(t.Weekday())
	case "isodow":
		return int64(t.Weekday()+6)%7 + 1
	case "doy":
		return int64(t.YearDay())
	case "hour":
		return int64(t.Hour())
	case "minute":
		return int64(t.Minute())
	case "second":
		return int64(t.Second())
	case "epoch":
		return t.Unix()
	}
	Failf("unknown date or time field %q; use year, quarter, month, week, day, dow, isodow, doy, hour, minute, "+
		"second or epoch", part)
	return 0
}

// pictures are the fields of to_char, longer ones first, with Go's layouts.
var pictures = [][2]string{{"YYYY", "2006"}, {"YY", "06"}, {"Month", "January"}, {"Mon", "Jan"}, {"MM", "01"}, {"DDD", "002"}, {"DD", "02"}, {"Day", "Monday"}, {"Dy", "Mon"},
	{"HH24", "15"}, {"HH12", "03"}, {"HH", "03"}, {"MI", "04"}, {"SS", "05"}, {".MS", ".000"}, {"AM", "PM"}, {"PM", "PM"}}

func toChar(ms int64, picture string) string {
	var out []byte
next:
	for picture != "" {
		for _, p := range pictures {
			if rest, ok := strings.CutPrefix(picture, p[0]); ok {
				out, picture = utc(ms).AppendFormat(out, p[1]), rest
				continue next
			}
		}
		out, picture = append(out, picture[0]), picture[1:]
	}
	return string(out)
}

func defineTime() {
	define("-", of2(subtractInts), bigint, date, date)
	define("-", of2(func(a, b int64) string {
		d := subtractInts(a, b)
		return span{0, d / dayMillis, d % dayMillis * 1e6}.value()
	}), duration, timestamp, timestamp)
	for op, sign := range map[string]int64{"+": 1, "-": -1} {
		define(op, of2(func(day, n int64) int64 { return narrow(addInts(day, multiplyInts(sign, n)), date) }), date, date, bigint)
		define(op, of2(func(ms int64, by string) int64 { return shift(ms, span{}.plus(spanOf(by), sign)) }), timestamp, timestamp, duration)
		define(op, of2(func(a, b string) string { return spanOf(a).plus(spanOf(b), sign).value() }), duration, duration, duration)
	}
	scaled := func(d string, n int64) string { return span{}.plus(spanOf(d), n).value() }
	define("*", of2(scaled), duration, duration, bigint)
	define("*", of2(func(n int64, d string) string { return scaled(d, n) }), duration, bigint, duration)
	define("-", of1(func(d string) string { return scaled(d, -1) }), duration, duration)
	define("date_part", dateParts, bigint, text, timestamp)
	define("date_part", of2(func(part string, ns int64) int64 { return datePart(part, ns/1e6) }), bigint, text, types.TimeType)
	define("date_part", of2(func(part, d string) float64 {
		if !strings.EqualFold(part, "epoch") {
			Failf("only epoch (the total seconds) can be extracted from a duration")
		}
		return secondsOf(d)
	}), double, text, duration)
	for _, part := range strings.Fields("year quarter month week day hour minute second") {
		define(part, of1(func(ms int64) int64 { return datePart(part, ms) }), bigint, timestamp)
	}
	define("date_trunc", of2(func(unit string, ms int64) int64 { _, start := bucket(unitOf(unit), ms); return start }), timestamp, text, timestamp)
	define("time_bucket", of2(func(width string, ms int64) int64 { _, start := bucket(spanOf(width), ms); return start }), timestamp, duration, timestamp)
	define("date_diff", of3(func(unit string, a, b int64) int64 {
		from, _ := bucket(unitOf(unit), a)
		to, _ := bucket(unitOf(unit), b)
		return to - from
	}), bigint, text, timestamp, timestamp)
	define("make_date", of3(func(year, month, day int64) int64 {
		t := time.Date(int(year), time.Month(month), int(day), 0, 0, 0, 0, time.UTC)
		if int64(t.Year()) != year || int64(t.Month()) != month || int64(t.Day()) != day {
			Failf("the date %d-%d-%d does not exist", year, month, day)
		}
		return narrow(floorDiv(t.Unix(), 86400), date)
	}), date, bigint, bigint, bigint)
	define("from_unixtime", of1(func(seconds float64) int64 { return wholeOf(math.Round(seconds*1e3), timestamp) }), timestamp, double)
	define("to_char", of2(toChar), text, timestamp, text)
}

// dateParts asks the calendar once for neighbours with the same time, as the rows of a day's partition are.
func dateParts(out *Vector, args []*Vector) {
	parts, times := args[0].S, args[1].I
	nullsOf(out, args)
	for i, null := range out.Null {
		switch {
		case null:
		case i > 0 && !out.Null[i-1] && times[i] == times[i-1] && parts[i] == parts[i-1]:
			out.I[i] = out.I[i-1]
		default:
			out.I[i] = datePart(parts[i], times[i])
		}
	}
}
