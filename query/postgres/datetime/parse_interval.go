package datetime

import (
	"cmp"
	"errors"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Fields are those of a type such as INTERVAL DAY TO SECOND. The zero value is plain INTERVAL.
type Fields struct{ First, Last Unit }

// Restrict drops what is shorter than the last of some fields.
func (v Interval) Restrict(f Fields) (Interval, error) {
	if f.Last <= Seconds {
		return v, nil
	}
	return v.Truncate(f.Last)
}

// ParseInterval reads an interval in PostgreSQL's, SQL's or ISO 8601's form. A last number without a unit counts the
// last of the fields, or else seconds.
func ParseInterval(text string, f Fields) (Interval, error) {
	v, err := parseWords(text, f)
	if errors.Is(err, errSyntax) && len(text) <= MaxInput {
		v, err = parseISO(text)
	}
	if err != nil {
		return Interval{}, inputError(err, "interval", text)
	}
	return v.Restrict(f)
}

// intervalSum is an interval that is being added up. It remembers an overflow.
type intervalSum struct {
	Interval
	failed bool
}

func (s *intervalSum) addTo(part *int64, n, factor int64) {
	sum, ok := addProduct(*part, n, factor)
	*part, s.failed = sum, s.failed || !ok
}

// add adds n + fraction of a unit. A fraction of a year becomes whole months; others are carried down to microseconds.
func (s *intervalSum) add(n int64, fraction float64, unit Unit) {
	length, days, micros := unitLengths[unit], 0.0, 0.0
	switch {
	case unit < Days:
		s.addTo(&s.Micros, n, length.Micros)
		micros = fraction * float64(length.Micros)
	case unit < Months:
		s.addTo(&s.Days, n, length.Days)
		days = fraction * float64(length.Days)
	case unit == Months:
		s.addTo(&s.Months, n, 1)
		days = fraction * monthDays
	default:
		s.addTo(&s.Months, n, length.Months)
		s.addTo(&s.Months, int64(math.RoundToEven(fraction*float64(length.Months))), 1)
	}
	days, dayRest := math.Modf(days)
	s.addTo(&s.Days, int64(days), 1)
	micros, microRest := math.Modf(micros + dayRest*float64(Day))
	s.addTo(&s.Micros, int64(micros+math.RoundToEven(microRest)), 1)
}

func (s *intervalSum) result() (Interval, error) {
	v, err := s.checked()
	if s.failed || err != nil {
		return Interval{}, errField
	}
	return v, nil
}

// intervalReading is an interval whose tokens are read from the last to the first, so that each unit comes before its
// number.
type intervalReading struct {
	intervalSum
	unit Unit   // of the next number
	seen uint32 // a bit for each unit
}

const secondBits = 1<<Seconds | 1<<Milliseconds | 1<<Microseconds

func parseWords(text string, f Fields) (Interval, error) {
	tokens, err := tokenize(text)
	if err != nil {
		return Interval{}, err
	}
	r, ago := intervalReading{unit: cmp.Or(f.Last, Seconds)}, false
	for _, t := range slices.Backward(tokens) {
		switch {
		case t.text == "ago":
			ago, r.unit = true, 0
		case t.kind == wordToken:
			if r.unit = unitNamed(t.text); r.unit == 0 {
				err = errSyntax
			}
		case strings.Contains(t.text, ":"):
			err = r.clock(t.text, f)
		default:
			err = r.number(t.text)
		}
		if err != nil {
			return Interval{}, err
		}
	}
	if r.seen == 0 {
		return Interval{}, errSyntax
	}
	v, err := r.result()
	if ago && err == nil {
		return v.Negated()
	}
	return v, err
}

func (r *intervalReading) note(units uint32) error {
	if r.seen&units != 0 {
		return errSyntax
	}
	r.seen |= units
	return nil
}

func cutSign(s string) (sign int64, rest string) {
	if rest, negative := strings.CutPrefix(s, "-"); negative {
		return -1, rest
	}
	return 1, strings.TrimPrefix(s, "+")
}

// clock reads 10:20:30. A number before it counts days.
func (r *intervalReading) clock(s string, f Fields) error {
	sign, s := cutSign(s)
	if f == (Fields{Minutes, Seconds}) && strings.Count(s, ":") == 1 {
		s = "0:" + s
	}
	hours, minutes, micros, err := splitClock(s)
	if err != nil {
		return err
	}
	r.add(sign*hours, 0, Hours)
	r.add(sign*(minutes*Minute+micros), 0, Microseconds)
	r.unit = Days
	return r.note(1<<Hours | 1<<Minutes | secondBits)
}

// number reads 1.5, or years and months as 1-6.
func (r *intervalReading) number(s string) error {
	sign, s := cutSign(s)
	if years, months, ok := strings.Cut(s, "-"); ok {
		y, badYears := integer(years, 32)
		m, badMonths := integer(months, 32)
		if err := cmp.Or(badYears, badMonths); err != nil {
			return err
		}
		if m < 0 || m > 11 {
			return errField
		}
		r.unit = Months
		r.add(sign*(y*12+m), 0, Months)
		return r.note(1 << Months)
	}
	whole, fraction, err := cutFraction(s)
	if err != nil || r.unit == 0 || r.unit == Quarters && fraction != 0 || r.unit > Millennia {
		return errSyntax
	}
	n, err := integer(cmp.Or(whole, "0"), 64)
	if err != nil {
		return err
	}
	r.add(sign*n, float64(sign)*fraction, r.unit)
	units := uint32(1) << r.unit
	if r.unit == Seconds && fraction != 0 {
		units = secondBits
	}
	if r.unit == Hours {
		r.unit = Days
	}
	return r.note(units)
}

const isoNumber = `(-?(?:\d+\.?\d*|\.\d+))`

// isoForms are P1Y2M3W4DT5H6M7S, P0001-02-03T04:05:06 and P00010203T040506. Their groups are the isoUnits.
var (
	isoUnits = [...]Unit{Years, Months, Weeks, Days, Hours, Minutes, Seconds}
	isoForms = []*regexp.Regexp{
		regexp.MustCompile(strings.ReplaceAll(`^P(?:#Y)?(?:#M)?(?:#W)?(?:#D)?(?:T(?:#H)?(?:#M)?(?:#S)?)?$`, "#", isoNumber)),
		regexp.MustCompile(`^P(?:(\d{4})(\d\d)()(\d\d))?(?:T(\d\d)(\d\d)(\d\d))?$`),
		regexp.MustCompile(strings.ReplaceAll(`^P(?:#(?:-#(?:-()#)?)?)?(?:T#(?::#(?::#)?)?)?$`, "#", isoNumber)),
	}
)

func parseISO(text string) (Interval, error) {
	for _, form := range isoForms {
		groups := form.FindStringSubmatch(text)
		if groups == nil || text == "P" {
			continue
		}
		var sum intervalSum
		for i, unit := range isoUnits {
			value, err := strconv.ParseFloat(cmp.Or(groups[i+1], "0"), 64)
			if err != nil || math.Abs(value) > 1e15 {
				return Interval{}, errField
			}
			whole, fraction := math.Modf(value)
			sum.add(int64(whole), fraction, unit)
		}
		return sum.result()
	}
	return Interval{}, errSyntax
}
