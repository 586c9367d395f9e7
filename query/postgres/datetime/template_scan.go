package datetime

import (
	"cmp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// slot is where a field that was read is kept. Several patterns may fill one.
type slot uint8

const (
	yearSlot slot = iota
	centurySlot
	eraSlot // 1: BC
	monthSlot
	daySlot
	dayOfYearSlot
	weekdaySlot // 1: Sunday
	weekSlot
	weekOfMonthSlot
	julianSlot
	hourSlot
	meridiemSlot // 1: PM
	minuteSlot
	secondSlot
	secondOfDaySlot
	milliSlot
	microSlot
	zoneHourSlot
	zoneMinuteSlot
	ignoredSlot
	slots
)

// calendar is the way of naming a day that a pattern belongs to, if any. A template may use only one.
type calendar uint8

const (
	gregorian calendar = iota + 1
	isoWeeks
)

// numberPatterns has the patterns that read a number, with its usual digits.
var numberPatterns = map[string]struct {
	slot     slot
	digits   int
	calendar calendar
}{
	"YYYY": {yearSlot, 4, gregorian}, "YYY": {yearSlot, 3, gregorian}, "YY": {yearSlot, 2, gregorian},
	"Y": {yearSlot, 1, gregorian}, "IYYY": {yearSlot, 4, isoWeeks}, "IYY": {yearSlot, 3, isoWeeks},
	"IY": {yearSlot, 2, isoWeeks}, "I": {yearSlot, 1, isoWeeks}, "CC": {centurySlot, 2, 0}, "Q": {ignoredSlot, 1, 0},
	"MM": {monthSlot, 2, gregorian}, "DD": {daySlot, 2, gregorian}, "DDD": {dayOfYearSlot, 3, gregorian},
	"IDDD": {dayOfYearSlot, 3, isoWeeks}, "D": {weekdaySlot, 1, gregorian}, "ID": {weekdaySlot, 1, isoWeeks},
	"WW": {weekSlot, 2, gregorian}, "IW": {weekSlot, 2, isoWeeks}, "W": {weekOfMonthSlot, 1, gregorian},
	"J": {julianSlot, 1, 0}, "HH": {hourSlot, 2, 0}, "HH12": {hourSlot, 2, 0}, "HH24": {hourSlot, 2, 0},
	"MI": {minuteSlot, 2, 0}, "SS": {secondSlot, 2, 0}, "SSSS": {secondOfDaySlot, 4, 0}, "SSSSS": {secondOfDaySlot, 5, 0},
	"MS": {milliSlot, 3, 0}, "US": {microSlot, 6, 0}, "FF1": {microSlot, 1, 0}, "FF2": {microSlot, 2, 0},
	"FF3": {microSlot, 3, 0}, "FF4": {microSlot, 4, 0}, "FF5": {microSlot, 5, 0}, "FF6": {microSlot, 6, 0},
	"TZH": {zoneHourSlot, 2, 0}, "TZM": {zoneMinuteSlot, 2, 0},
}

// scanner reads a text by a template.
type scanner struct {
	rest      string
	values    [slots]int64 // zero for a field that was not read
	calendar  calendar
	exact     bool // FX
	skipped   int  // spaces that were skipped and have not yet been matched with characters of the template
	twelve    bool // the hour is of a 12-hour clock
	shortYear bool
	zoneSign  int64
	precision int64
}

// ScanInstant is to_timestamp.
func (t Template) ScanInstant(text string, zone *time.Location) (int64, error) {
	s, c, err := t.scan(text)
	if err != nil {
		return 0, err
	}
	if s.zoneSign != 0 {
		zone = FixedZone(s.zoneSign * (s.values[zoneHourSlot]*3600 + s.values[zoneMinuteSlot]*60))
	}
	wall, err := c.Wall()
	return RoundTimestamp(InstantOf(wall, zone), cmp.Or(s.precision, 6)), err
}

// ScanDate is to_date.
func (t Template) ScanDate(text string) (int64, error) {
	_, c, err := t.scan(text)
	if err != nil {
		return 0, err
	}
	return checkDate(c.Date())
}

func (t Template) scan(text string) (s *scanner, c Civil, err error) {
	s = &scanner{rest: text}
	for i, e := range t {
		if s.rest == "" {
			break
		}
		if e.pattern != "FX" && (e.pattern != "" || i == 0) {
			s.skipSpaces()
		}
		if e.pattern == "" {
			s.character(e)
			continue
		}
		afterMinus := s.skipped > 0 && text[len(text)-len(s.rest)-1] == '-'
		if err = s.field(e, e.fill || e.ordinal != "" || !t.beginsWithDigit(i+1), afterMinus); err != nil {
			return nil, c, err
		}
		s.skipped = 0
		s.skipSpaces()
	}
	if c, err = s.date(); err == nil {
		c.Clock, err = s.clock()
	}
	return s, c, inputError(err, "timestamp", text[:min(len(text), MaxInput)])
}

func (t Template) beginsWithDigit(i int) bool {
	if i == len(t) {
		return false
	}
	_, isNumber := numberPatterns[t[i].pattern]
	return isNumber && t[i].pattern != "TZH" || t[i].pattern == "Y,YYY" || isDigit(t[i].written[0])
}

func (s *scanner) skipSpaces() {
	if !s.exact {
		n := skip(s.rest, 0, spaceBytes)
		s.rest, s.skipped = s.rest[n:], s.skipped+n
	}
}

func (s *scanner) skipCharacters(n int) {
	for range n {
		_, size := utf8.DecodeRuneInString(s.rest)
		s.rest = s.rest[size:]
	}
}

// character matches one of the template. A separator matches any separator or none, and another character any one.
func (s *scanner) character(e element) {
	separates := func(c byte) bool { return isSpace(c) || isSeparator(c) }
	switch {
	case s.exact:
		s.skipCharacters(1)
	case !e.quoted && separates(e.written[0]):
		if separates(byteAt(s.rest, 0)) {
			s.rest = s.rest[1:]
		} else {
			s.skipped--
		}
	case s.skipped > 0:
		s.skipped--
	default:
		s.skipCharacters(1)
	}
}

// field reads one field. A number that is open takes all digits that follow, and another only its usual ones.
func (s *scanner) field(e element, open, afterMinus bool) error {
	switch e.pattern {
	case "FX":
		s.exact = true
		return nil
	case "TZ", "OF":
		return sqlstate.Errorf(unsupported, "formatting field %q is only supported in to_char", e.written)
	case "AM", "PM", "A.M.", "P.M.", "AD", "BC", "A.D.", "B.C.", "MONTH", "MON", "DAY", "DY", "RM":
		return s.name(e)
	case "Y,YYY":
		thousands, rest, _ := strings.Cut(s.rest, ",")
		s.rest, e.pattern = thousands+rest, "YYYY"
	case "TZH":
		s.zoneSign = 1
		if c := byteAt(s.rest, 0); c == '+' || c == '-' || c == ' ' {
			afterMinus, s.rest = c == '-', s.rest[1:]
		}
		if afterMinus {
			s.zoneSign = -1
		}
	case "TZM":
		s.zoneSign = cmp.Or(s.zoneSign, 1)
	case "HH", "HH12":
		s.twelve = true
	}
	p := numberPatterns[e.pattern]
	n, length, err := s.number(e, p.digits, open)
	if err != nil {
		return err
	}
	switch p.slot {
	case yearSlot:
		if s.shortYear = p.digits <= 2; p.digits < 4 && length < 4 {
			n = nearYear(n)
		}
	case milliSlot:
		n *= powersOfTen[max(0, 3-length)]
	case microSlot:
		if n *= powersOfTen[max(0, 6-length)]; e.pattern != "US" {
			s.precision = int64(p.digits)
		}
	case weekdaySlot:
		if p.calendar == isoWeeks {
			n = min(n, 7)%7 + 1
		}
	}
	if e.ordinal != "" {
		s.skipCharacters(2)
	}
	return s.set(e, p.slot, n, p.calendar)
}

// nearYear completes a year of up to three digits to the one nearest to 2020.
func nearYear(n int64) int64 {
	switch {
	case n < 70, n >= 100 && n < 520:
		return n + 2000
	case n < 100:
		return n + 1900
	}
	return n + 1000
}

func (s *scanner) number(e element, digits int, open bool) (n int64, length int, err error) {
	start := skip(s.rest, 0, spaceBytes)
	field := s.rest[start:]
	if !open {
		if len(field) < digits {
			return 0, 0, sqlstate.Errorf(badFormat, "source string too short for %q formatting field", e.written)
		}
		field = field[:digits]
	}
	_, unsigned := cutSign(field)
	end := skip(field, len(field)-len(unsigned), digitBytes)
	if !isDigit(byteAt(unsigned, 0)) || !open && end < digits {
		return 0, 0, invalidValue(field[:min(len(field), digits)], e)
	}
	if n, err = strconv.ParseInt(field[:end], 10, 32); err != nil {
		return 0, 0, sqlstate.Errorf(overflow, "value for %q in source string is out of range", e.written)
	}
	s.rest = s.rest[start+end:]
	return n, start + end, nil
}

func invalidValue(value string, e element) error {
	return sqlstate.Errorf(badFormat, "invalid value %.40q for %q", value, e.written)
}

// name reads the longest of the words that a pattern stands for.
func (s *scanner) name(e element) error {
	var words []string
	into, first, of := monthSlot, 1, gregorian
	switch e.pattern {
	case "AM", "PM", "A.M.", "P.M.":
		words, into, first, of, s.twelve = []string{"A" + e.pattern[1:], "P" + e.pattern[1:]}, meridiemSlot, 0, 0, true
	case "AD", "BC":
		words, into, first, of = []string{"AD", "BC"}, eraSlot, 0, 0
	case "A.D.", "B.C.":
		words, into, first, of = []string{"A.D.", "B.C."}, eraSlot, 0, 0
	case "RM":
		words = romanMonths
	case "MONTH", "MON":
		for m := time.January; m <= time.December; m++ {
			words = append(words, m.String())
		}
	default:
		for d := time.Sunday; d <= time.Saturday; d++ {
			words, into, of = append(words, d.String()), weekdaySlot, 0
		}
	}
	found, length := 0, 0
	for i, word := range words {
		if e.pattern == "MON" || e.pattern == "DY" {
			word = word[:3]
		}
		if len(word) > length && strings.EqualFold(s.rest[:min(len(word), len(s.rest))], word) {
			found, length = i, len(word)
		}
	}
	if length == 0 {
		word, _, _ := strings.Cut(s.rest, " ")
		return invalidValue(word, e)
	}
	s.rest = s.rest[length:]
	return s.set(e, into, int64(first+found), of)
}

func (s *scanner) set(e element, into slot, n int64, of calendar) error {
	if s.calendar = cmp.Or(s.calendar, of); of != 0 && of != s.calendar {
		return sqlstate.Errorf(badFormat, "invalid combination of date conventions: do not mix Gregorian and ISO week dates")
	}
	if old := s.values[into]; old != 0 && old != n && into != ignoredSlot {
		return sqlstate.Errorf(badFormat, "conflicting values for %q field in formatting string", e.written)
	}
	s.values[into] = n
	return nil
}

func (s *scanner) clock() (int64, error) {
	v := &s.values
	hour := cmp.Or(v[hourSlot], v[secondOfDaySlot]/3600)
	minute := cmp.Or(v[minuteSlot], v[secondOfDaySlot]/60%60)
	second := cmp.Or(v[secondSlot], v[secondOfDaySlot]%60)
	micros := v[milliSlot]*1000 + v[microSlot]
	if s.twelve {
		if hour < 1 || hour > 12 {
			return 0, sqlstate.Errorf(badFormat, "hour \"%d\" is invalid for the 12-hour clock; use HH24", hour)
		}
		hour = hour%12 + 12*v[meridiemSlot]
	}
	if min(hour, minute, second, micros) < 0 || hour > 23 || minute > 59 || second > 59 || micros >= Second {
		return 0, errField
	}
	if min(v[zoneHourSlot], v[zoneMinuteSlot]) < 0 || v[zoneHourSlot] > 15 || v[zoneMinuteSlot] > 59 {
		return 0, errOffset
	}
	return hour*Hour + minute*Minute + second*Second + micros, nil
}

// year returns 0, which is 1 BC, if the text has none.
func (s *scanner) year() int64 {
	year, century := s.values[yearSlot], s.values[centurySlot]
	if s.values[eraSlot] == 1 {
		year, century = -year, -century
	}
	if century != 0 && (year == 0 || s.shortYear) {
		inCentury := int64(1)
		if year != 0 {
			inCentury = cmp.Or(abs(year)%100, 100)
		}
		if year = (century-1)*100 + inCentury; century < 0 {
			year = (century+1)*100 - inCentury
		}
		if century < 0 && s.values[yearSlot] == 0 {
			year = century * 100
		}
	}
	if year < 0 {
		return year + 1
	}
	return year
}

func (s *scanner) date() (Civil, error) {
	v := &s.values
	c, inYear := Civil{Year: s.year(), Month: 1, Day: 1}, v[dayOfYearSlot]
	switch {
	case v[julianSlot] != 0:
		c = CivilOfDate(v[julianSlot] - julianEpoch)
	case v[weekSlot] != 0 && s.calendar == isoWeeks:
		c = CivilOfDate(isoNewYear(c.Year) + (v[weekSlot]-1)*7 + (cmp.Or(v[weekdaySlot], 2)+5)%7)
	case v[weekSlot] != 0:
		inYear = (v[weekSlot]-1)*7 + 1
	}
	if c.Month, c.Day = cmp.Or(v[monthSlot], c.Month), cmp.Or(v[daySlot], c.Day); v[weekOfMonthSlot] != 0 {
		c.Day = (v[weekOfMonthSlot]-1)*7 + 1
	}
	switch {
	case inYear == 0 || c.Month > 1 && c.Day > 1:
	case c.Year == 0 && v[eraSlot] == 0:
		return c, sqlstate.Errorf(badFormat, "cannot calculate day of year without year information")
	case s.calendar == isoWeeks:
		c = CivilOfDate(isoNewYear(c.Year) + inYear - 1)
	default:
		named := CivilOfDate(newYear(c.Year) + inYear - 1)
		if named.Year != c.Year {
			return c, errField
		}
		if c.Month <= 1 {
			c.Month = named.Month
		}
		if c.Day <= 1 {
			c.Day = named.Day
		}
	}
	if !c.exists() {
		return c, errField
	}
	return c, nil
}
