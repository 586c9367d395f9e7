package datetime

import (
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Unit is a unit of time, or another field that extract knows.
type Unit uint8

// The units, from short to long, and then the other fields. Zero is none.
const (
	Microseconds Unit = iota + 1
	Milliseconds
	Seconds
	Minutes
	Hours
	Days
	Weeks
	Months
	Quarters
	Years
	Decades
	Centuries
	Millennia

	zoneSeconds
	zoneHours
	zoneMinutes
	dayOfWeek
	isoDayOfWeek
	dayOfYear
	isoYear
	julianDay
	epoch
)

// unitNames has the spellings of each unit, the usual one first. Only the first ten letters of a spelling count.
var unitNames = [...]string{
	Microseconds: "microseconds us usec usecs usecond useconds",
	Milliseconds: "milliseconds ms msec msecs msecond mseconds",
	Seconds:      "second s sec secs seconds",
	Minutes:      "minute m min mins minutes",
	Hours:        "hour h hr hrs hours",
	Days:         "day d days",
	Weeks:        "week w weeks",
	Months:       "month mon mons months",
	Quarters:     "quarter qtr quarters",
	Years:        "year y yr yrs years",
	Decades:      "decade dec decs decades",
	Centuries:    "century c cent centuries",
	Millennia:    "millennium mil mils millennia",
	zoneSeconds:  "timezone",
	zoneHours:    "timezone_hour",
	zoneMinutes:  "timezone_minute",
	dayOfWeek:    "dow",
	isoDayOfWeek: "isodow",
	dayOfYear:    "doy",
	isoYear:      "isoyear",
	julianDay:    "julian j jd",
	epoch:        "epoch",
}

const unitLetters = 10

var unitsByName = func() map[string]Unit {
	all := map[string]Unit{}
	for unit, names := range unitNames {
		for name := range strings.FieldsSeq(names) {
			all[name[:min(len(name), unitLetters)]] = Unit(unit)
		}
	}
	return all
}()

// unitLengths has a length for each unit of time.
var unitLengths = [...]Interval{
	Microseconds: {Micros: 1}, Milliseconds: {Micros: 1000}, Seconds: {Micros: Second}, Minutes: {Micros: Minute},
	Hours: {Micros: Hour}, Days: {Days: 1}, Weeks: {Days: 7}, Months: {Months: 1}, Quarters: {Months: 3},
	Years: {Months: 12}, Decades: {Months: 120}, Centuries: {Months: 1200}, Millennia: {Months: 12000},
}

func unitNamed(name string) Unit {
	return unitsByName[strings.ToLower(name[:min(len(name), unitLetters)])]
}

// UnitOf returns the unit of a name in any case.
func UnitOf(name string) (Unit, error) {
	if unit := unitNamed(name); unit != 0 {
		return unit, nil
	}
	return 0, sqlstate.Errorf(badParameter, "unit %.100q not recognized; use a unit such as year, quarter, month, "+
		"week, day, hour, minute or second", name)
}

// String returns the unit's usual name.
func (u Unit) String() string {
	name, _, _ := strings.Cut(unitNames[u], " ")
	return name
}

// Length returns one of the unit.
func (u Unit) Length() (Interval, error) {
	if u > Millennia {
		return Interval{}, sqlstate.Errorf(badParameter, "%q is not a unit of time", u)
	}
	return unitLengths[u], nil
}

func (u Unit) notFor(typeName string) error {
	return sqlstate.Errorf(unsupported, "unit %q not supported for type %s", u, typeName)
}

// Truncate returns the start of the unit that a timestamp is in, on a zone's clocks.
func Truncate(t int64, unit Unit, zone *time.Location) (int64, error) {
	if !IsFinite(t) {
		return t, nil
	}
	wall := WallOf(t, zone)
	if unit < Days {
		return t - types.FloorMod(wall, unitLengths[unit].Micros), nil
	}
	date := types.FloorDiv(wall, Day)
	switch unit {
	case Days:
	case Weeks:
		date -= isoWeekday(date) - 1
	default:
		length, err := unit.Length()
		if err != nil {
			return 0, err
		}
		c, first := CivilOfDate(date), int64(0)
		if unit >= Centuries {
			first = 12 // they begin with year 1
		}
		months := c.Year*12 + c.Month - 1
		date = Civil{Month: months - types.FloorMod(months-first, length.Months) + 1, Day: 1}.Date()
	}
	wall, err := join(date, 0)
	return InstantOf(wall, zone), err
}

// Truncate drops what is shorter than a unit.
func (v Interval) Truncate(unit Unit) (Interval, error) {
	length, err := unit.Length()
	switch {
	case err != nil:
		return v, err
	case unit == Weeks:
		return v, unit.notFor("interval")
	case unit < Days:
		return Interval{v.Months, v.Days, v.Micros - v.Micros%length.Micros}, nil
	case unit == Days:
		return Interval{Months: v.Months, Days: v.Days}, nil
	}
	return Interval{Months: v.Months - v.Months%length.Months}, nil
}
