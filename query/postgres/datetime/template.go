package datetime

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// MaxTemplate is the length of the longest template, in bytes.
const MaxTemplate = 4096

// patterns are the fields of a template. One that is the start of another comes after it. Each may be in lower case,
// and the names of months and days may be capitalized.
var patterns = strings.Fields(`A.D. A.M. AD AM B.C. BC CC DAY DDD DD DY D FF1 FF2 FF3 FF4 FF5 FF6 FX HH24 HH12 HH IDDD ID IW
	IYYY IYY IY I J MI MM MONTH MON MS OF P.M. PM Q RM SSSSS SSSS SS TZH TZM TZ US WW W Y,YYY YYYY YYY YY Y`)

var romanMonths = strings.Fields("I II III IV V VI VII VIII IX X XI XII")

// Template is a format of to_char, to_date and to_timestamp.
type Template []element

// element is a field or one character of a template.
type element struct {
	pattern string // in upper case; "" for a character
	written string // the pattern as the template has it, or the character
	quoted  bool   // of a character
	fill    bool   // FM: no padding
	bare    bool   // TM: no padding of names
	ordinal string // "TH" or "th"
}

// ParseTemplate reads a template. Whatever is not a pattern stands for itself.
func ParseTemplate(s string) (Template, error) {
	if len(s) > MaxTemplate {
		return nil, sqlstate.Errorf(sqlstate.ProgramLimitExceeded, "a format may have at most %d bytes", MaxTemplate)
	}
	var t Template
	for quoted := false; s != ""; {
		if !quoted {
			var e element
			if e, s = cutField(s); e.pattern != "" {
				t = append(t, e)
				continue
			}
		}
		switch {
		case s == "":
			return t, nil
		case s[0] == '"':
			quoted, s = !quoted, s[1:]
			continue
		case s[0] == '\\' && len(s) > 1 && (quoted || s[1] == '"'):
			s = s[1:]
		}
		_, size := utf8.DecodeRuneInString(s)
		t, s = append(t, element{written: s[:size], quoted: quoted}), s[size:]
	}
	return t, nil
}

// cutField cuts a pattern with its modifiers. Without a pattern it cuts only a prefix.
func cutField(s string) (e element, rest string) {
	if prefix := s[:min(2, len(s))]; prefix == "FM" || prefix == "fm" || prefix == "TM" || prefix == "tm" {
		e.fill, e.bare, s = prefix[0]|0x20 == 'f', prefix[0]|0x20 == 't', s[2:]
	}
	for _, p := range patterns {
		written := s[:min(len(p), len(s))]
		if !strings.EqualFold(written, p) {
			continue
		}
		if written == p || written == strings.ToLower(p) || isName(p) && written == p[:1]+strings.ToLower(p[1:]) {
			e.pattern, e.written, s = p, written, s[len(p):]
			break
		}
	}
	switch suffix := s[:min(2, len(s))]; {
	case e.pattern == "":
	case suffix == "TH" || suffix == "th":
		e.ordinal, s = suffix, s[2:]
	case suffix == "SP":
		s = s[2:]
	}
	return e, s
}

func isName(pattern string) bool {
	return pattern == "MONTH" || pattern == "MON" || pattern == "DAY" || pattern == "DY"
}

// subject is what a template formats.
type subject struct {
	Civil
	interval bool
	offset   int64 // microseconds east of UTC
	zone     func() string
}

// Format is to_char of a finite timestamp. zone is nil for a timestamp without time zone.
func (t Template) Format(at int64, zone *time.Location) string {
	s := subject{zone: func() string { return "" }}
	if zone != nil {
		s.offset, s.zone = offsetAt(at, zone), func() string { return abbreviationAt(at, zone) }
	}
	s.Civil = CivilOf(at + s.offset)
	return t.format(&s)
}

// FormatInterval is to_char of an interval.
func (t Template) FormatInterval(v Interval) (string, error) {
	for _, e := range t {
		switch e.pattern {
		case "A.D.", "AD", "B.C.", "BC", "MONTH", "MON", "DAY", "DY", "D", "ID", "TZ", "TZH", "TZM", "OF":
			return "", sqlstate.Errorf(badFormat, "invalid format specification for an interval value: %s", e.written)
		}
	}
	return t.format(&subject{Civil: Civil{v.Months / 12, v.Months % 12, v.Days, v.Micros}, interval: true}), nil
}

func (t Template) format(s *subject) string {
	out := make([]byte, 0, 32)
	for _, e := range t {
		if e.pattern == "" {
			out = append(out, e.written...)
			continue
		}
		n, digits, isNumber := s.clockNumber(e.pattern)
		if !isNumber {
			n, digits, isNumber = s.dateNumber(e.pattern)
		}
		if !isNumber {
			out = append(out, s.text(e)...)
			continue
		}
		if e.fill && !strings.HasPrefix(e.pattern, "FF") && e.pattern != "MS" && e.pattern != "US" {
			digits = 0
		}
		if n < 0 && !signIsExtra(e.pattern) {
			digits--
		}
		out = append(appendPadded(out, n, digits), e.suffix(n)...)
	}
	return string(out)
}

// signIsExtra reports whether a pattern keeps all its digits beside a minus.
func signIsExtra(pattern string) bool {
	switch pattern {
	case "HH", "HH12", "HH24", "MI", "SS", "MM", "CC", "YYYY", "YYY", "YY", "IYYY", "IYY", "IY":
		return true
	}
	return false
}

func (e element) suffix(n int64) string {
	suffix := "th"
	switch last := abs(n) % 10; {
	case e.ordinal == "":
		return ""
	case last >= 1 && last <= 3 && abs(n)%100/10 != 1:
		suffix = [...]string{"st", "nd", "rd"}[last-1]
	}
	if e.ordinal == "TH" {
		return strings.ToUpper(suffix)
	}
	return suffix
}

var powersOfTen = [...]int64{1, 10, 100, 1000, 10_000, 100_000, 1_000_000}

func (s *subject) clockNumber(pattern string) (n int64, digits int, ok bool) {
	switch pattern {
	case "HH24":
		return s.Clock / Hour, 2, true
	case "HH", "HH12":
		if n = s.Clock / Hour % 12; n == 0 {
			n = 12
		}
		return n, 2, true
	case "MI":
		return s.Clock % Hour / Minute, 2, true
	case "SS":
		return s.Clock % Minute / Second, 2, true
	case "SSSS", "SSSSS":
		return s.Clock / Second, 0, true
	case "MS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6":
		digits = fractionDigits(pattern)
		return s.Clock % Second / powersOfTen[6-digits], digits, true
	}
	return 0, 0, false
}

func fractionDigits(pattern string) int {
	switch pattern {
	case "MS":
		return 3
	case "US":
		return 6
	}
	return int(pattern[2] - '0')
}

func (s *subject) shownYear(year int64) int64 {
	if s.interval {
		return year
	}
	return abs(signedYear(year))
}

func (s *subject) dayOfYear() int64 {
	if s.interval {
		return (s.Year*12+s.Month)*monthDays + s.Day
	}
	return s.Date() - newYear(s.Year) + 1
}

func (s *subject) dateNumber(pattern string) (n int64, digits int, ok bool) {
	switch pattern {
	case "YYYY", "YYY", "YY", "Y", "IYYY", "IYY", "IY", "I":
		year := s.Year
		if pattern[0] == 'I' {
			year, _ = isoWeek(s.Date())
		}
		if n = s.shownYear(year); len(pattern) < 4 {
			n %= powersOfTen[len(pattern)]
		}
		return n, len(pattern), true
	case "MM":
		return s.Month, 2, true
	case "DD":
		return s.Day, 2, true
	case "DDD":
		return s.dayOfYear(), 3, true
	case "D":
		return weekday(s.Date()) + 1, 1, true
	case "ID":
		return isoWeekday(s.Date()), 1, true
	case "IDDD":
		_, week := isoWeek(s.Date())
		return (week-1)*7 + isoWeekday(s.Date()), 3, true
	case "IW":
		_, week := isoWeek(s.Date())
		return week, 2, true
	case "WW":
		return (s.dayOfYear()-1)/7 + 1, 2, true
	case "W":
		return (s.Day-1)/7 + 1, 1, true
	case "Q":
		return (s.Month-1)/3 + 1, 1, s.Month != 0
	case "J":
		return s.Date() + julianEpoch, 0, true
	case "CC":
		if s.interval {
			return s.Year / 100, 2, true
		}
		return period(s.Year, 100), 2, true
	}
	return 0, 0, false
}

// text formats a field that is not a plain number.
func (s *subject) text(e element) string {
	either := func(first bool, a, b string) string {
		if !first {
			a = b
		}
		if strings.Contains(e.pattern, ".") {
			a = a[:1] + "." + a[1:] + "."
		}
		return e.cased(a, 0)
	}
	switch e.pattern {
	case "AM", "PM", "A.M.", "P.M.":
		return either(s.Clock%Day < 12*Hour, "AM", "PM")
	case "AD", "BC", "A.D.", "B.C.":
		return either(s.Year > 0, "AD", "BC")
	case "MONTH":
		return e.cased(time.Month(s.Month).String(), 9)
	case "MON":
		return e.cased(time.Month(s.Month).String()[:3], 0)
	case "DAY":
		return e.cased(time.Weekday(weekday(s.Date())).String(), 9)
	case "DY":
		return e.cased(time.Weekday(weekday(s.Date())).String()[:3], 0)
	case "RM":
		return s.romanMonth(e)
	case "Y,YYY":
		year := s.shownYear(s.Year)
		return fmt.Sprintf("%d,%03d%s", year/1000, year%1000, e.suffix(year))
	case "TZ":
		return e.cased(s.zone(), 0)
	case "TZH":
		return fmt.Sprintf("%c%02d", signOf(s.offset), abs(s.offset)/Hour)
	case "TZM":
		return fmt.Sprintf("%02d", abs(s.offset)%Hour/Minute)
	case "OF":
		offset := string(appendOffset(nil, s.offset/Minute*60))
		if e.fill && offset[1] == '0' {
			return offset[:1] + offset[2:]
		}
		return offset
	}
	return ""
}

func (s *subject) romanMonth(e element) string {
	e.bare = false
	switch {
	case s.Month > 0:
		return e.cased(romanMonths[s.Month-1], 4)
	case s.Month < 0:
		return e.cased(romanMonths[s.Month+12], 4)
	case s.Year > 0:
		return e.cased("XII", 4)
	case s.Year < 0:
		return e.cased("I", 4)
	}
	return ""
}

// cased gives a word the case of the pattern, and pads it to a width.
func (e element) cased(word string, width int) string {
	switch {
	case e.written == e.pattern:
		word = strings.ToUpper(word)
	case e.written[0] != e.pattern[0]:
		word = strings.ToLower(word)
	}
	if e.fill || e.bare || len(word) >= width {
		return word
	}
	return word + strings.Repeat(" ", width-len(word))
}
