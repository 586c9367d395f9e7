// Package datetime is PostgreSQL's dates, times and intervals as pure functions: their input and output, time zones,
// arithmetic, fields and to_char templates. It imports only query/postgres/sqlstate. Start reading at Civil.
//
// A date is days since 1970-01-01. A timestamp is microseconds since 1970-01-01 00:00, either in UTC (an instant) or on
// some wall clock. Functions that serve both take a *time.Location, and UTC for a wall-clock time. The calendar is the
// proleptic Gregorian one.
package datetime

import (
	"math"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Lengths of time in microseconds.
const (
	Second int64 = 1_000_000
	Minute       = 60 * Second
	Hour         = 60 * Minute
	Day          = 24 * Hour
)

// The timestamps and dates that stand for infinity and -infinity.
const (
	Infinity          int64 = math.MaxInt64
	MinusInfinity     int64 = math.MinInt64
	DateInfinity      int64 = math.MaxInt32
	DateMinusInfinity int64 = math.MinInt32
)

// The finite dates and timestamps, in days.
const (
	julianEpoch     = 2440588      // the Julian day of 1970-01-01
	firstDay        = -julianEpoch // 4714-11-24 BC
	endOfDates      = 2145042906   // 5874898-01-01
	endOfTimestamps = 106751982    // 294247-01-01; the microseconds of later years don't fit in 64 bits
)

// SQLSTATEs.
const (
	badFormat    = "22007"
	overflow     = "22008"
	badOffset    = "22009"
	badInterval  = "22015"
	badParameter = "22023"
	unsupported  = "0A000"
)

var (
	errTimestampRange = sqlstate.Errorf(overflow, "timestamp out of range")
	errDateRange      = sqlstate.Errorf(overflow, "date out of range")
	errIntervalRange  = sqlstate.Errorf(overflow, "interval out of range")
)

// Civil is a day of the calendar and a time of day. Year 0 is 1 BC.
type Civil struct {
	Year, Month, Day int64
	Clock            int64 // microseconds since midnight
}

func abs(n int64) int64 { return max(n, -n) }

// CivilOfDate returns midnight of a date.
func CivilOfDate(date int64) Civil {
	year, month, day := types.DateOfDays(date)
	return Civil{Year: year, Month: int64(month), Day: int64(day)}
}

// CivilOf splits a finite wall-clock timestamp.
func CivilOf(wall int64) Civil {
	c := CivilOfDate(types.FloorDiv(wall, Day))
	c.Clock = types.FloorMod(wall, Day)
	return c
}

// Date returns the day. A month or a day beyond its range carries over.
func (c Civil) Date() int64 {
	months := c.Year*12 + c.Month - 1
	return types.DaysOf(types.FloorDiv(months, 12), int(types.FloorMod(months, 12))+1, 1) + c.Day - 1
}

// Wall returns the wall-clock timestamp.
func (c Civil) Wall() (int64, error) { return join(c.Date(), c.Clock) }

// join makes a timestamp of a date and any number of microseconds after its midnight.
func join(date, clock int64) (int64, error) {
	date += types.FloorDiv(clock, Day)
	if date < firstDay || date >= endOfTimestamps {
		return 0, errTimestampRange
	}
	return date*Day + types.FloorMod(clock, Day), nil
}

// IsFinite reports whether a timestamp is neither infinity nor -infinity.
func IsFinite(t int64) bool { return t != Infinity && t != MinusInfinity }

// IsFiniteDate reports whether a date is neither infinity nor -infinity.
func IsFiniteDate(date int64) bool { return date != DateInfinity && date != DateMinusInfinity }

// Midnight returns the wall-clock timestamp at which a date begins.
func Midnight(date int64) (int64, error) {
	switch date {
	case DateInfinity:
		return Infinity, nil
	case DateMinusInfinity:
		return MinusInfinity, nil
	}
	return join(date, 0)
}

// DateOf returns the date of a wall-clock timestamp.
func DateOf(wall int64) int64 {
	switch wall {
	case Infinity:
		return DateInfinity
	case MinusInfinity:
		return DateMinusInfinity
	}
	return types.FloorDiv(wall, Day)
}

// ClockOf returns the time of day of a finite wall-clock timestamp.
func ClockOf(wall int64) int64 { return types.FloorMod(wall, Day) }

// AddDays moves a date. Infinite dates stay.
func AddDays(date, days int64) (int64, error) {
	if !IsFiniteDate(date) {
		return date, nil
	}
	if days != int64(int32(days)) {
		return 0, errDateRange
	}
	return checkDate(date + days)
}

func checkDate(date int64) (int64, error) {
	if date < firstDay || date >= endOfDates {
		return 0, errDateRange
	}
	return date, nil
}

func daysIn(year, month int64) int64 {
	return Civil{Year: year, Month: month + 1, Day: 1}.Date() - Civil{Year: year, Month: month, Day: 1}.Date()
}

// exists reports whether the calendar has the day.
func (c Civil) exists() bool {
	return c.Month >= 1 && c.Month <= 12 && c.Day >= 1 && c.Day <= daysIn(c.Year, c.Month) && abs(c.Year) <= math.MaxInt32
}

// weekday is 0 for Sunday.
func weekday(date int64) int64 { return types.FloorMod(date+4, 7) }

// isoWeekday is 1 for Monday, and 7 for Sunday.
func isoWeekday(date int64) int64 { return types.FloorMod(date+3, 7) + 1 }

func newYear(year int64) int64 { return Civil{Year: year, Month: 1, Day: 1}.Date() }

// isoNewYear is the Monday of the week of 4 January.
func isoNewYear(year int64) int64 { return newYear(year) + 4 - isoWeekday(newYear(year)+3) }

// isoWeek returns the year and the week that a date's Thursday is in.
func isoWeek(date int64) (year, week int64) {
	thursday := date + 4 - isoWeekday(date)
	year = CivilOfDate(thursday).Year
	return year, (thursday-newYear(year))/7 + 1
}

// signedYear numbers years as people do: 1 BC is -1.
func signedYear(year int64) int64 {
	if year <= 0 {
		return year - 1
	}
	return year
}

// period numbers the century or the millennium of a year. The first begins with year 1, and the one before it is -1.
func period(year, years int64) int64 { return signedYear(types.FloorDiv(year-1, years) + 1) }

// MakeDate is make_date. A negative year is BC.
func MakeDate(year, month, day int64) (int64, error) {
	c := Civil{Year: year, Month: month, Day: day}
	if year < 0 {
		c.Year++
	}
	if year == 0 || !c.exists() {
		return 0, sqlstate.Errorf(overflow, "date field value out of range: %d-%02d-%02d", year, month, day)
	}
	return checkDate(c.Date())
}

// MakeClock returns the microseconds since midnight, up to 24:00:00.
func MakeClock(hour, minute int64, seconds float64) (int64, error) {
	micros := math.RoundToEven(seconds * 1e6)
	if hour >= 0 && hour <= 24 && minute >= 0 && minute < 60 && micros >= 0 && micros <= 60e6 {
		if clock := hour*Hour + minute*Minute + int64(micros); clock <= Day {
			return clock, nil
		}
	}
	return 0, sqlstate.Errorf(overflow, "time field value out of range: %d:%02d:%02g", hour, minute, seconds)
}

// MakeTimestamp is make_timestamp.
func MakeTimestamp(year, month, day, hour, minute int64, seconds float64) (int64, error) {
	date, err := MakeDate(year, month, day)
	if err != nil {
		return 0, err
	}
	clock, err := MakeClock(hour, minute, seconds)
	if err != nil {
		return 0, err
	}
	return join(date, clock)
}

// Epoch2000 is 2000-01-01 00:00, from which PostgreSQL counts. That shows in its binary format and in its rounding.
const Epoch2000 = 10957 * Day

// FromUnix returns the instant some seconds after 1970.
func FromUnix(seconds float64) (int64, error) {
	switch {
	case math.IsInf(seconds, 1):
		return Infinity, nil
	case math.IsInf(seconds, -1):
		return MinusInfinity, nil
	case !(seconds >= firstDay*86400 && seconds < endOfTimestamps*86400):
		return 0, errTimestampRange
	}
	return Epoch2000 + int64(math.RoundToEven((seconds-float64(Epoch2000/Second))*1e6)), nil
}

// Round rounds microseconds to some digits of a second, halves away from zero.
func Round(micros, digits int64) int64 {
	step := int64(math.Pow10(int(6 - max(0, min(digits, 6)))))
	rest := micros % step
	if 2*abs(rest) >= step && abs(micros) < math.MaxInt64-step {
		return micros - rest + step*(rest/abs(rest))
	}
	return micros - rest
}

// RoundTimestamp is a cast to timestamp(digits).
func RoundTimestamp(t, digits int64) int64 {
	if !IsFinite(t) {
		return t
	}
	return Epoch2000 + Round(t-Epoch2000, digits)
}
