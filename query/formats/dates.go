package formats

import (
	"cmp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Order is that of day, month and year where all are numbers.
type Order string

// The orders, as --dates names them.
const (
	DMY Order = "dmy"
	MDY Order = "mdy"
	YMD Order = "ymd" // with years of two digits; those of four need no order
)

var orders = []Order{DMY, MDY, YMD}

// moment is a date as typed: three numbers whose order is to be decided, and a time.
type moment struct {
	part  [3]int
	order Order // "" where it is open
	short bool  // the year has two digits
	dots  bool  // which stand after days in all languages that write them so
	clock time.Duration
	zone  time.Duration
	timed bool
}

// monthNames has each month in English, German, French, Spanish, Portuguese, Italian and Dutch.
var monthNames = [12]string{
	"january januar janvier enero janeiro gennaio januari",
	"february februar février fevrier febrero fevereiro febbraio februari",
	"march märz mrz mars marzo março maart",
	"april avril abril aprile",
	"may mai mayo maio maggio mei",
	"june juni juin junio junho giugno",
	"july juli juillet julio julho luglio",
	"august août agosto augustus",
	"september septembre septiembre setiembre setembro settembre",
	"october oktober octobre octubre outubro ottobre",
	"november novembre noviembre novembro",
	"december dezember décembre decembre diciembre dezembro dicembre",
}

// months and weekdays have the names and their abbreviations.
var (
	months   = abbreviations(monthNames[:])
	weekdays = abbreviations([]string{"monday", "tuesday", "wednesday weds", "thursday", "friday", "saturday", "sunday"})
)

// abbreviations numbers lists of names from 1, under each beginning of three letters or more. A beginning that two
// lists share has the number 0.
func abbreviations(lists []string) map[string]int {
	numbers := map[string]int{}
	for i, list := range lists {
		for name := range strings.FieldsSeq(list) {
			for letters := []rune(name); len(letters) >= 3; letters = letters[:len(letters)-1] {
				if n, ok := numbers[string(letters)]; ok && n != i+1 {
					numbers[string(letters)] = 0
				} else {
					numbers[string(letters)] = i + 1
				}
			}
		}
	}
	return numbers
}

// parseMoment reads a date as people type it, with or without a time.
func parseMoment(s string) (m moment, ok bool) {
	s = strings.TrimSpace(s)
	if i := strings.IndexAny(s, ", "); i >= 3 && s[0] > '9' && weekdays[strings.ToLower(strings.TrimSuffix(s[:i], "."))] > 0 {
		s = strings.TrimLeft(s[i:], ", ")
	}
	var widths [3]int
	named := -1
	for i := range 3 {
		n := strings.IndexFunc(s, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
		if n < 0 {
			n = len(s)
		}
		if i == 2 {
			if t := strings.IndexAny(s[:n], "Tt"); t > 0 {
				n = t
			}
		}
		word := s[:n]
		s = s[n:]
		v, err := strconv.ParseUint(word, 10, 16)
		switch {
		case err == nil && word != "" && len(word) <= 4 && len(word) != 3:
			m.part[i], widths[i] = int(v), len(word)
		case named < 0 && i < 2 && months[strings.ToLower(word)] > 0:
			m.part[i], named = months[strings.ToLower(word)], i
		default:
			return m, false
		}
		if i < 2 {
			if s == "" || strings.IndexByte("-/. ,", s[0]) < 0 {
				return m, false
			}
			m.dots = s[0] == '.'
			s = strings.TrimLeft(s, " .,-/")
		}
	}
	if !m.place(widths, named) {
		return m, false
	}
	return m, m.parseClock(s)
}

// place finds the order of the parts, where their widths or a month's name tell it.
func (m *moment) place(widths [3]int, named int) bool {
	m.short = true
	year := -1
	for i, w := range widths {
		if w == 4 {
			if year >= 0 || i == 1 {
				return false
			}
			year, m.short = i, false
		}
	}
	switch {
	case named == 0 && year != 0:
		m.order = MDY
	case named == 1 && year == 0, named < 0 && year == 0:
		m.order = YMD
	case named == 1:
		m.order = DMY
	case named == 0:
		return false
	}
	return true
}

// parseClock reads what follows a date: a time, AM or PM, a zone.
func (m *moment) parseClock(s string) bool {
	s = strings.TrimLeft(s, " ,Tt")
	if s == "" {
		return true
	}
	var unit [3]int64
	i := 0
	for ; i < 3; i++ {
		n := 0
		for n < len(s) && s[n] >= '0' && s[n] <= '9' {
			n++
		}
		v, err := strconv.ParseInt(s[:n], 10, 32)
		if err != nil || n > 2 {
			return false
		}
		unit[i], s = v, s[n:]
		if s == "" || s[0] != ':' {
			i++
			break
		}
		s = s[1:]
	}
	if unit[0] > 23 || unit[1] > 59 || unit[2] > 59 {
		return false
	}
	m.timed = true
	m.clock = time.Duration(unit[0])*time.Hour + time.Duration(unit[1])*time.Minute + time.Duration(unit[2])*time.Second
	if i == 3 && s != "" && (s[0] == '.' || s[0] == ',') {
		n := 1
		for scale := time.Second / 10; n < len(s) && s[n] >= '0' && s[n] <= '9'; n++ {
			m.clock += time.Duration(s[n]-'0') * scale
			scale /= 10
		}
		s = s[n:]
	}
	var half, ok bool
	if s, half, ok = m.halfDay(s, unit[0]); !ok || i == 1 && !half {
		return false // an hour alone is none
	}
	return m.parseZone(strings.TrimSpace(s))
}

var halfDays = strings.NewReplacer(".", "", " ", "", "\u202f", "", "\u00a0", "")

// halfDay reads AM or PM.
func (m *moment) halfDay(s string, hour int64) (rest string, found, ok bool) {
	if !strings.ContainsAny(s, "mM") {
		return s, false, true
	}
	word := strings.ToLower(halfDays.Replace(s))
	pm := strings.HasPrefix(word, "pm")
	if !pm && !strings.HasPrefix(word, "am") {
		return s, false, true
	}
	if hour == 0 || hour > 12 {
		return s, true, false
	}
	if hour == 12 {
		m.clock -= 12 * time.Hour
	}
	if pm {
		m.clock += 12 * time.Hour
	}
	return word[2:], true, true
}

func (m *moment) parseZone(s string) bool {
	switch strings.ToUpper(s) {
	case "", "Z", "UTC", "GMT":
		return true
	}
	for _, layout := range []string{"-0700", "-07:00", "-07"} {
		if t, err := time.Parse(layout, s); err == nil {
			_, offset := t.Zone()
			m.zone = time.Duration(offset) * time.Second
			return true
		}
	}
	return false
}

// in gives the day in an order; ok is false where there is no such day. A year of two digits is one of the hundred from
// fromYear on. If that is 0, the day serves only to compare orders.
func (m *moment) in(order Order, fromYear int) (day time.Time, ok bool) {
	if m.order != "" {
		order = m.order
	}
	var y, mo, d int
	switch order {
	case DMY:
		d, mo, y = m.part[0], m.part[1], m.part[2]
	case MDY:
		mo, d, y = m.part[0], m.part[1], m.part[2]
	case YMD:
		y, mo, d = m.part[0], m.part[1], m.part[2]
		if !m.short && m.order != YMD {
			return day, false
		}
	default:
		return day, false
	}
	if m.short {
		if y > 99 {
			return day, false
		}
		fromYear = cmp.Or(fromYear, 2000)
		y = fromYear + (y+100-fromYear%100)%100
	}
	day = time.Date(y, time.Month(mo), d, 0, 0, 0, 0, time.UTC)
	return day, y > 0 && day.Day() == d && day.Month() == time.Month(mo)
}
