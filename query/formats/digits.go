package formats

import (
	"cmp"
	"fmt"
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
func isCount(s string) bool { return isPlain(s) }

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

// countRange has the numbers by which a unit is recognized.
type countRange struct {
	count     Count
	low, high float64
}

// countRanges don't overlap. They end in 2200, and begin in 1930 for spreadsheets and in 1973 for the others.
var countRanges = []countRange{
	{Serial, 10959, 109574}, {Seconds, firstEpoch, 7.258e9}, {Millis, 1e11, 7.258e12}, {Micros, 1e14, 7.258e15}, {Nanos, 1e17, 7.258e18},
}

const firstEpoch = 1e8

// countOf returns what a number counts, judging by that number alone, or "". day says that the column is a date.
func countOf(text string, v float64, day bool) Count {
	if digitLayouts[len(text)] != "" {
		if t, ok := Digits.at(text); ok && likely(t) {
			return Digits
		}
	}
	if day && v >= cqlStart-25567 && v <= cqlStart+84006 {
		return Raw
	}
	for _, r := range countRanges {
		if size := math.Abs(v); size >= r.low && size < r.high && (v > 0 || r.count != Serial) {
			return r.count
		}
	}
	return ""
}

// countEvidence is what the dates that are one number say about their unit.
type countEvidence struct {
	all   examples
	unit  Count // of the first number that shows one
	mixed bool  // another number shows another unit, or is too large for its own
	small bool  // a number is near 1970 in any unit that counts from then
}

func (c *countEvidence) add(e Example, day bool) {
	c.all.add(e)
	v, _ := strconv.ParseFloat(e.Text, 64)
	own := countOf(e.Text, v, day)
	if own == "" && math.Abs(v) < firstEpoch {
		c.small = true
		return
	}
	c.unit = cmp.Or(c.unit, own)
	c.mixed = c.mixed || own == "" || own != c.unit
}

// decide returns the unit that all numbers agree on. It is "" without a doubt if there are no numbers.
func (c *countEvidence) decide() (unit Count, doubt string) {
	epoch := c.unit != Digits && c.unit != Serial && c.unit != Raw
	if c.all.n == 0 || c.unit != "" && !c.mixed && (epoch || !c.small) {
		return c.unit, ""
	}
	return "", fmt.Sprintf("its numbers, such as %s, do not show one time unit: pass --dates with one of %s", &c.all, joined(counts))
}
