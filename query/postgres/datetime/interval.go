package datetime

import (
	"math"
	"math/bits"
	"time"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Interval is a length of time. Its parts are kept apart because months and days vary in length, and they may differ
// in sign. Months and Days fit in 32 bits.
type Interval struct {
	Months, Days, Micros int64
}

// monthDays is the length of a month where no calendar says it.
const monthDays = 30

func (v Interval) checked() (Interval, error) {
	if v.Months != int64(int32(v.Months)) || v.Days != int64(int32(v.Days)) {
		return Interval{}, errIntervalRange
	}
	return v, nil
}

// addProduct returns sum + n*factor, and false if that overflows. REQUIRES: factor > 0.
func addProduct(sum, n, factor int64) (int64, bool) {
	high, low := bits.Mul64(uint64(abs(n)), uint64(factor))
	product := n * factor
	total := sum + product
	return total, high == 0 && (low <= math.MaxInt64 || factor == 1) && (total > sum) == (product > 0)
}

// Plus adds two intervals.
func (v Interval) Plus(o Interval) (Interval, error) {
	micros, ok := addProduct(v.Micros, o.Micros, 1)
	if !ok {
		return Interval{}, errIntervalRange
	}
	return Interval{v.Months + o.Months, v.Days + o.Days, micros}.checked()
}

// Negated changes the sign of each part.
func (v Interval) Negated() (Interval, error) {
	if v.Micros == math.MinInt64 {
		return Interval{}, errIntervalRange
	}
	return Interval{-v.Months, -v.Days, -v.Micros}.checked()
}

// Times multiplies an interval.
func (v Interval) Times(factor float64) (Interval, error) {
	return v.scaled(func(n int64) float64 { return float64(float64(n) * factor) })
}

// Over divides an interval.
func (v Interval) Over(divisor float64) (Interval, error) {
	if divisor == 0 {
		return Interval{}, sqlstate.Errorf(sqlstate.DivisionByZero, "division by zero")
	}
	return v.scaled(func(n int64) float64 { return float64(n) / divisor })
}

// scaled applies f to each part. A fraction of a month becomes days, and a fraction of a day becomes time.
func (v Interval) scaled(f func(int64) float64) (Interval, error) {
	toMicro := func(x float64) float64 { return math.RoundToEven(x*1e6) / 1e6 }
	months, monthRest := math.Modf(f(v.Months))
	days, dayRest := math.Modf(f(v.Days))
	extraDays := toMicro(monthRest * monthDays)
	seconds := toMicro((dayRest + extraDays - math.Trunc(extraDays)) * 86400)
	carried := math.Trunc(seconds / 86400)
	micros := math.RoundToEven(f(v.Micros) + float64((seconds-carried*86400)*1e6))
	if !(math.Abs(months) <= 1<<31 && math.Abs(days) <= 1<<31 && micros >= -(1<<63) && micros < 1<<63) {
		return Interval{}, errIntervalRange
	}
	return Interval{int64(months), int64(days + carried + math.Trunc(extraDays)), int64(micros)}.checked()
}

// Length returns whole days, a month being 30, and the microseconds from 0 to a day that remain. Intervals compare by it.
func (v Interval) Length() (days, micros int64) {
	return v.Months*monthDays + v.Days + types.FloorDiv(v.Micros, Day), types.FloorMod(v.Micros, Day)
}

// Sign is -1, 0 or 1.
func (v Interval) Sign() int {
	switch days, micros := v.Length(); {
	case days < 0:
		return -1
	case days == 0 && micros == 0:
		return 0
	}
	return 1
}

// carry moves whole multiples of size from low to high, and gives the two the same sign.
func carry(high, low, size int64) (newHigh, newLow int64) {
	high, low = high+low/size, low%size
	switch {
	case high > 0 && low < 0:
		return high - 1, low + size
	case high < 0 && low > 0:
		return high + 1, low - size
	}
	return high, low
}

// JustifyHours turns each 24 hours into a day.
func (v Interval) JustifyHours() (Interval, error) {
	v.Days, v.Micros = carry(v.Days, v.Micros, Day)
	return v.checked()
}

// JustifyDays turns each 30 days into a month.
func (v Interval) JustifyDays() (Interval, error) {
	v.Months, v.Days = carry(v.Months, v.Days, monthDays)
	return v.checked()
}

// Justify does both, and gives all parts one sign.
func (v Interval) Justify() (Interval, error) {
	days, micros := carry(v.Months*monthDays+v.Days, v.Micros, Day)
	return Interval{days / monthDays, days % monthDays, micros}.checked()
}

// MakeInterval is make_interval.
func MakeInterval(years, months, weeks, days, hours, minutes int64, seconds float64) (Interval, error) {
	var sum intervalSum
	for unit, n := range map[Unit]int64{Years: years, Months: months, Weeks: weeks, Days: days, Hours: hours, Minutes: minutes} {
		sum.add(n, 0, unit)
	}
	micros := math.RoundToEven(seconds * 1e6)
	if sum.failed || !(math.Abs(micros) < 1<<63) {
		return Interval{}, errIntervalRange
	}
	return sum.Plus(Interval{Micros: int64(micros)})
}

// Add moves a timestamp: by months and then days on a zone's clocks, and then by elapsed time. A month after
// 31 January is the last day of February.
func Add(t int64, by Interval, zone *time.Location) (int64, error) {
	if !IsFinite(t) {
		return t, nil
	}
	if by.Months != 0 {
		c := CivilOf(WallOf(t, zone))
		c.Month += by.Months
		c.Day = min(c.Day, daysIn(c.Year, c.Month))
		wall, err := c.Wall()
		if err != nil {
			return 0, err
		}
		t = InstantOf(wall, zone)
	}
	if by.Days != 0 {
		wall, err := join(by.Days, WallOf(t, zone))
		if err != nil {
			return 0, err
		}
		t = InstantOf(wall, zone)
	}
	return join(by.Micros/Day+t/Day, by.Micros%Day+t%Day)
}

// Between returns a - b in days of 24 hours and time.
func Between(a, b int64) (Interval, error) {
	if !IsFinite(a) || !IsFinite(b) {
		return Interval{}, sqlstate.Errorf(overflow, "cannot subtract infinite timestamps")
	}
	return Interval{Days: a/Day - b/Day, Micros: a%Day - b%Day}.JustifyHours()
}

// Age returns a - b in years, months, days and time, as a zone's calendar counts them.
func Age(a, b int64, zone *time.Location) (Interval, error) {
	if !IsFinite(a) || !IsFinite(b) {
		return Interval{}, errTimestampRange
	}
	late, early := CivilOf(WallOf(max(a, b), zone)), CivilOf(WallOf(min(a, b), zone))
	v := Interval{(late.Year-early.Year)*12 + late.Month - early.Month, late.Day - early.Day, late.Clock - early.Clock}
	if v.Micros < 0 {
		v.Days, v.Micros = v.Days-1, v.Micros+Day
	}
	if v.Days < 0 {
		v.Months, v.Days = v.Months-1, v.Days+daysIn(early.Year, early.Month)
	}
	if a < b {
		return v.Negated()
	}
	return v, nil
}

// Bin returns the start of the stride that t is in, where one stride starts at origin.
func Bin(stride Interval, t, origin int64) (int64, error) {
	if !IsFinite(t) {
		return t, nil
	}
	width, fits := addProduct(stride.Micros, stride.Days, Day)
	since, near := addProduct(t, -origin, 1)
	switch {
	case !IsFinite(origin):
		return 0, sqlstate.Errorf(overflow, "origin out of range")
	case stride.Months != 0:
		return 0, sqlstate.Errorf(unsupported, "timestamps cannot be binned into intervals containing months or years")
	case !fits || !near:
		return 0, errIntervalRange
	case width <= 0:
		return 0, sqlstate.Errorf(overflow, "stride must be greater than zero")
	}
	back := types.FloorMod(since, width)
	return join(t/Day-back/Day, t%Day-back%Day)
}
