package xlsx

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ExactDigits is how many significant digits of a decimal number a spreadsheet keeps.
const ExactDigits = 15

// NumberText returns the number that a cell stores. An integer or a short decimal is kept as it is written. Anything
// else is a double, and gets the fewest digits that identify it: Excel writes 1.1 as 1.1000000000000001.
func NumberText(stored string) (string, bool) {
	f, err := strconv.ParseFloat(stored, 64)
	if err != nil || strings.Trim(stored, "0123456789+-.eE") != "" {
		return "", false
	}
	whole, fraction, point := strings.Cut(strings.TrimPrefix(stored, "-"), ".")
	plain := whole != "" && (whole == "0" || whole[0] != '0') && !strings.ContainsAny(stored, "+eE")
	if plain && (!point || fraction != "" && len(strings.TrimLeft(whole+fraction, "0")) <= ExactDigits) {
		return stored, true
	}
	if size := math.Abs(f); size >= 1e21 || size != 0 && size < 1e-15 {
		return strconv.FormatFloat(f, 'e', -1, 64), true
	}
	return strconv.FormatFloat(f, 'f', -1, 64), true
}

// style says what a number format shows. Only the format tells a date from a number.
type style uint8

const (
	showsDate style = 1 << iota
	showsTime
)

func builtInStyle(id int) style {
	switch {
	case id == 22:
		return showsDate | showsTime
	case id >= 18 && id <= 21, id == 32, id == 33, id == 45, id == 47:
		return showsTime
	case id >= 14 && id <= 17, id >= 27 && id <= 36, id >= 50 && id <= 58:
		return showsDate
	}
	return 0
}

var (
	notInFormat = regexp.MustCompile(`"[^"]*"|[\\_*].|\[[^\]]*\]|general|am/pm`)
	elapsed     = regexp.MustCompile(`\[[hms]+\]`) // may be longer than a day, and so is no time of day
)

func styleOfCode(code string) (s style) {
	code = strings.ToLower(code)
	if elapsed.MatchString(code) {
		return 0
	}
	code = notInFormat.ReplaceAllString(code, "")
	if strings.ContainsAny(code, "hs") {
		s = showsTime
	}
	if strings.ContainsAny(code, "yd") || s == 0 && strings.Contains(code, "m") {
		s |= showsDate
	}
	return s
}

// Days are counted from 1899-12-30. Excel takes 1900 for a leap year, so its days before March 1900 are one less.
const (
	day1970      = 25569
	day1904      = 1462
	dayMarch1900 = 61
	day10000     = 2958466
	microsPerDay = 86400e6
)

// momentText writes a number of days as a date, a time of day or both.
func momentText(number string, s style, from1904 bool) (string, bool) {
	serial, _ := strconv.ParseFloat(number, 64)
	if math.Abs(serial) >= day10000 {
		return "", false
	}
	day := math.Floor(serial)
	clock := time.Duration(clockMicros(number, serial)) * time.Microsecond
	const clockLayout = "15:04:05.999999"
	switch {
	case day == 0 && clock < 24*time.Hour && (!from1904 || s&showsDate == 0):
		return time.Time{}.Add(clock).Format(clockLayout), true
	case from1904:
		day += day1904
	case day == dayMarch1900-1:
		return "1900-02-29", true // no column of dates accepts it
	case day > 0 && day < dayMarch1900:
		day++
	}
	t := time.Unix(int64(day-day1970)*86400, 0).UTC().Add(clock)
	if s&showsTime == 0 && clock%(24*time.Hour) == 0 {
		return t.Format(time.DateOnly), true
	}
	return t.Format(time.DateOnly + " " + clockLayout), true
}

// clockMicros returns the time of day in a number of days. It is a whole millisecond where the number can't be told
// from one: the error of its last written digit, or of 15 significant digits, is ignored.
func clockMicros(number string, serial float64) float64 {
	micros := (serial - math.Floor(serial)) * microsPerDay
	_, fraction, _ := strings.Cut(number, ".")
	noise := microsPerDay * max(math.Pow10(-len(fraction)), math.Abs(serial)*2e-15)
	if rounded := math.Round(micros/1e3) * 1e3; math.Abs(rounded-micros) <= noise {
		return rounded
	}
	return math.Round(micros)
}
