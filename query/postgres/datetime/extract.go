package datetime

import (
	"math"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Field is the exact value of a field: Whole + Part/Of. A field without a fraction has Of == 0.
type Field struct {
	Whole, Part, Of int64
	Infinite        bool // with the sign of Whole
	Null            bool // an infinite timestamp has no month, hour and so on
}

// Float returns the nearest double.
func (f Field) Float() float64 {
	switch {
	case f.Infinite:
		return math.Inf(int(f.Whole))
	case f.Of == 0:
		return float64(f.Whole)
	case f.Of != Day && abs(f.Whole) < math.MaxInt64/f.Of-1:
		return float64(f.Whole*f.Of+f.Part) / float64(f.Of)
	}
	return float64(f.Whole) + float64(f.Part)/float64(f.Of)
}

func fraction(n, of int64) Field { return Field{Whole: n / of, Part: n % of, Of: of} }

// Extract returns a field of a timestamp. zone is nil for a timestamp without time zone.
func Extract(t int64, unit Unit, zone *time.Location) (Field, error) {
	if !IsFinite(t) {
		return infiniteField(t, unit), nil
	}
	offset := int64(0)
	if zone != nil {
		offset = offsetAt(t, zone)
	}
	date, clock := types.FloorDiv(t+offset, Day), types.FloorMod(t+offset, Day)
	switch {
	case unit < Days:
		return clockField(clock, unit), nil
	case unit == epoch:
		return fraction(t, Second), nil
	case unit == julianDay:
		return Field{Whole: date + julianEpoch, Part: clock, Of: Day}, nil
	case unit < zoneSeconds || unit > zoneMinutes:
		return Field{Whole: dateField(date, unit)}, nil
	case zone == nil:
		return Field{}, unit.notFor("timestamp without time zone")
	case unit == zoneSeconds:
		return Field{Whole: offset / Second}, nil
	case unit == zoneHours:
		return Field{Whole: offset / Hour}, nil
	}
	return Field{Whole: offset % Hour / Minute}, nil
}

// ExtractDate returns a field of a date. The fields of a time of day are zero.
func ExtractDate(date int64, unit Unit) (Field, error) {
	switch {
	case unit >= zoneSeconds && unit <= zoneMinutes:
		return Field{}, unit.notFor("date")
	case !IsFiniteDate(date):
		return infiniteField(date, unit), nil
	case unit < Days:
		return clockField(0, unit), nil
	case unit == epoch:
		return Field{Whole: date * 86400}, nil
	case unit == julianDay:
		return Field{Whole: date + julianEpoch}, nil
	}
	return Field{Whole: dateField(date, unit)}, nil
}

// ExtractClock returns a field of a time of day.
func ExtractClock(clock int64, unit Unit) (Field, error) {
	switch {
	case unit < Days:
		return clockField(clock, unit), nil
	case unit == epoch:
		return fraction(clock, Second), nil
	}
	return Field{}, unit.notFor("time without time zone")
}

// Extract returns a field of an interval. For epoch a year has 365.25 days, and a month 30.
func (v Interval) Extract(unit Unit) (Field, error) {
	switch {
	case unit < Days:
		return clockField(v.Micros, unit), nil
	case unit == Days:
		return Field{Whole: v.Days}, nil
	case unit == Months:
		return Field{Whole: v.Months % 12}, nil
	case unit == Quarters:
		return Field{Whole: v.Months%12/3 + 1}, nil
	case unit >= Years && unit <= Millennia:
		return Field{Whole: v.Months / unitLengths[unit].Months}, nil
	case unit == epoch:
		f := fraction(v.Micros, Second)
		f.Whole += v.Months/12*31557600 + (v.Months%12*monthDays+v.Days)*86400
		return f, nil
	}
	return Field{}, unit.notFor("interval")
}

func infiniteField(sign int64, unit Unit) Field {
	if unit >= Years && unit <= Millennia || unit >= isoYear {
		return Field{Whole: max(-1, min(sign, 1)), Infinite: true}
	}
	return Field{Null: true}
}

func clockField(clock int64, unit Unit) Field {
	switch unit {
	case Hours:
		return Field{Whole: clock / Hour}
	case Minutes:
		return Field{Whole: clock % Hour / Minute}
	case Microseconds:
		return Field{Whole: clock % Minute}
	}
	return fraction(clock%Minute, unitLengths[unit].Micros)
}

func dateField(date int64, unit Unit) int64 {
	switch unit {
	case dayOfWeek:
		return weekday(date)
	case isoDayOfWeek:
		return isoWeekday(date)
	case Weeks:
		_, week := isoWeek(date)
		return week
	case isoYear:
		year, _ := isoWeek(date)
		return signedYear(year)
	}
	switch c := CivilOfDate(date); unit {
	case Days:
		return c.Day
	case Months:
		return c.Month
	case Quarters:
		return (c.Month + 2) / 3
	case Years:
		return signedYear(c.Year)
	case Decades:
		return types.FloorDiv(c.Year, 10)
	case dayOfYear:
		return date - newYear(c.Year) + 1
	default:
		return period(c.Year, unitLengths[unit].Months/12)
	}
}
