package formats

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// Count says what a date is that is typed as one number.
type Count string

// The counts, as --dates names them.
const (
	Digits  Count = "digits"  // 20240131, 202401312359, 20240131235959
	Seconds Count = "seconds" // since 1970, as the next three
	Millis  Count = "millis"
	Micros  Count = "micros"
	Nanos   Count = "nanos"
	Serial  Count = "serial" // days of a spreadsheet: 45322 is 2024-01-31
	Raw     Count = "raw"    // the value of CQL's type date: 2147483648 is 1970-01-01
)

var counts = []Count{Digits, Seconds, Millis, Micros, Nanos, Serial, Raw}

// Dates are thought to lie between these years, unless they say otherwise themselves.
const (
	firstYear = 1900
	lastYear  = 2200
)

func likely(t time.Time) bool { return t.Year() >= firstYear && t.Year() < lastYear }

var digitLayouts = map[int]string{8: "20060102", 12: "200601021504", 14: "20060102150405"}

// spreadsheetStart is the day 0 of spreadsheets, whose 1900 has a February 29: right from March 1900 on.
var spreadsheetStart = time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)

const cqlStart = 1 << 31

// isCount says whether a text is one number, perhaps with a fraction.
func isCount(s string) bool { return isPlain(s) && s != "-" && s != "+" }

// at reads a date that is typed as one number.
func (c Count) at(s string) (t time.Time, ok bool) {
	text, fraction, _ := strings.Cut(s, ".")
	if c == Digits {
		t, err := time.Parse(digitLayouts[len(text)], text)
		return t, err == nil && fraction == "" && digitLayouts[len(text)] != ""
	}
	v, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return t, false
	}
	part, _ := strconv.ParseFloat("0."+fraction, 64)
	if strings.HasPrefix(text, "-") {
		part = -part
	}
	switch c {
	case Seconds:
		t = time.Unix(v, int64(math.Round(part*1e9)))
	case Millis:
		t = time.UnixMilli(v)
	case Micros:
		t = time.UnixMicro(v)
	case Nanos:
		t = time.Unix(0, v)
	case Serial:
		if v < 0 || v > 3e6 {
			return t, false
		}
		t = spreadsheetStart.AddDate(0, 0, int(v)).Add(time.Duration(math.Round(part*86400e3)) * time.Millisecond)
	case Raw:
		t = time.Unix((v-cqlStart)*86400, 0)
	}
	t = t.UTC()
	return t, t.Year() > 0 && t.Year() < 10000
}

// span of a column's numbers.
type span struct {
	low, high float64
	digits    int // of them make days of the calendar
	n         int
	some      []Example
}

func (s *span) add(e Example) {
	v, _ := strconv.ParseFloat(e.Text, 64)
	if s.n == 0 || v < s.low {
		s.low = v
	}
	if s.n == 0 || v > s.high {
		s.high = v
	}
	if t, ok := Digits.at(e.Text); ok && likely(t) {
		s.digits++
	}
	s.n++
	s.some = appendExample(s.some, e)
}

// count finds what the numbers count, by the greatest: each unit has a range of its own. It is "" where none fits.
func (s *span) count(day bool) Count {
	if s.digits == s.n {
		return Digits
	}
	if day && s.low >= cqlStart-25567 && s.high <= cqlStart+84006 {
		return Raw
	}
	for _, u := range []struct {
		count     Count
		low, high float64 // of the greatest
	}{{Serial, 10959, 109574}, {Seconds, 1e8, 7.258e9}, {Millis, 1e11, 7.258e12}, {Micros, 1e14, 7.258e15}, {Nanos, 1e17, 7.258e18}} {
		if s.high >= u.low && s.high < u.high && (u.count != Serial || s.low > 0) {
			return u.count
		}
	}
	return ""
}
