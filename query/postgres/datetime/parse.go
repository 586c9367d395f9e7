package datetime

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// Session is what the meaning of a text depends on.
type Session struct {
	Zone *time.Location
	Now  int64 // an instant
}

// parts is a set of the parts of a timestamp.
type parts uint16

const (
	hasYear parts = 1 << iota
	hasMonth
	hasDay
	hasClock
	hasZone
	hasEra
	hasMeridiem
	hasWeekday
	hasSpecial

	hasDate = hasYear | hasMonth | hasDay
)

// reading is a date or a time that is being read. Numbers whose meaning is open are month, day and year, in this order.
type reading struct {
	Civil
	session Session
	seen    parts
	zone    *time.Location
	special int64  // the instant of epoch or infinity
	prefix  string // "t" or "j", if that was the last token

	clockOnly, namedMonth, shortYear, exactYear, bc, pm bool

	dayOfYear int64
}

// ParseInstant reads a timestamp with time zone.
func ParseInstant(text string, s Session) (int64, error) {
	r := reading{session: s}
	wall, err := r.timestamp(text, "timestamp with time zone")
	if err != nil || r.seen&hasSpecial != 0 {
		return wall, err
	}
	return InstantOf(wall, cmp.Or(r.zone, s.Zone)), nil
}

// ParseTimestamp reads a timestamp without time zone. It ignores a zone in the text.
func ParseTimestamp(text string, s Session) (int64, error) {
	r := reading{session: s}
	return r.timestamp(text, "timestamp")
}

// ParseDate reads a date. It ignores a time and a zone in the text.
func ParseDate(text string, s Session) (int64, error) {
	r := reading{session: s}
	if err := r.read(text); err != nil {
		return 0, inputError(err, "date", text)
	}
	if r.seen&hasSpecial != 0 {
		return DateOf(r.special), nil
	}
	return checkDate(r.Date())
}

// ParseClock reads a time of day, up to 24:00:00. It ignores a date and a zone in the text.
func ParseClock(text string, s Session) (int64, error) {
	r := reading{session: s, clockOnly: true}
	err := r.read(text)
	return r.Clock, inputError(err, "time", text)
}

// IsRelative reports whether a text names a time by the current one, as now and today do.
func IsRelative(text string) bool {
	tokens, _ := tokenize(text) // a bad text has no tokens
	return slices.ContainsFunc(tokens, func(t token) bool {
		_, relative := relativeDays[t.text]
		return relative || t.text == "now"
	})
}

func (r *reading) timestamp(text, typeName string) (int64, error) {
	if err := r.read(text); err != nil {
		return 0, inputError(err, typeName, text)
	}
	if r.seen&hasSpecial != 0 {
		return r.special, nil
	}
	return r.Wall()
}

func (r *reading) read(text string) error {
	if fault.ISOTimestamps.Allowed() && r.readISO(text) && fault.ISOTimestamps.Take() {
		return r.finish()
	}
	tokens, err := tokenize(text)
	for i := 0; i < len(tokens) && err == nil; i++ {
		prefix := r.prefix
		r.prefix = ""
		switch t := tokens[i]; {
		case prefix == "j":
			err = r.julian(t)
		case t.kind == clockToken:
			err = r.clock(t.text)
		case t.kind == signedToken:
			err = r.offset(t.text)
		case t.kind == wordToken:
			err = r.word(t.text)
		case t.kind == compoundToken:
			err = r.compound(t.text, prefix == "t" || r.clockOnly && (i > 0 || len(tokens) == 1))
		case prefix == "t" || r.clockOnly:
			err = r.packedClock(t.text)
		default:
			err = r.number(t.text)
		}
	}
	if err != nil {
		return err
	}
	return r.finish()
}

// note fails for a part that the text has twice.
func (r *reading) note(p parts) error {
	if r.seen&p != 0 {
		return errSyntax
	}
	r.seen |= p
	return nil
}

func (r *reading) finish() error {
	if r.prefix != "" {
		return errSyntax
	}
	if err := r.finishDate(); err != nil {
		return err
	}
	if r.seen&hasMeridiem != 0 {
		if r.Clock >= 13*Hour {
			return errField
		}
		if r.Clock %= 12 * Hour; r.pm {
			r.Clock += 12 * Hour
		}
	}
	switch {
	case r.clockOnly && (r.seen&hasClock == 0 || r.seen&hasSpecial != 0):
		return errSyntax
	case !r.clockOnly && r.seen&hasSpecial == 0 && r.seen&hasDate != hasDate:
		return errSyntax
	case r.clockOnly && r.Clock > Day:
		return errField
	}
	return nil
}

func (r *reading) finishDate() error {
	switch {
	case r.seen&hasYear == 0 || r.exactYear:
	case r.shortYear && !r.bc:
		r.Year = 1970 + (r.Year+30)%100
	case r.Year <= 0:
		return errField
	case r.bc:
		r.Year = 1 - r.Year
	}
	if r.dayOfYear > 0 {
		r.setDate(newYear(r.Year) + r.dayOfYear - 1)
	}
	switch {
	case r.seen&hasMonth != 0 && (r.Month < 1 || r.Month > 12), r.seen&hasDay != 0 && (r.Day < 1 || r.Day > 31):
		return errField
	case r.seen&hasDate == hasDate && !r.exists():
		return errField
	}
	return nil
}

func (r *reading) setDate(date int64) {
	c := CivilOfDate(date)
	r.Year, r.Month, r.Day, r.exactYear = c.Year, c.Month, c.Day, true
}

// julian reads the number after J.
func (r *reading) julian(t token) error {
	whole, fraction, err := cutFraction(t.text)
	if err != nil || t.kind != numberToken {
		return errSyntax
	}
	day, err := integer(whole, 32)
	if err != nil {
		return err
	}
	if r.setDate(day - julianEpoch); fraction == 0 {
		return r.note(hasDate)
	}
	r.Clock = int64(fraction * float64(Day))
	return r.note(hasDate | hasClock)
}

// splitClock reads 10:20, 10:20:30.5, or minutes and seconds as 20:30.5.
func splitClock(s string) (hour, minute, micros int64, err error) {
	whole, fraction, err := cutFraction(s)
	fields := strings.Split(whole, ":")
	if err != nil || len(fields) > 3 {
		return 0, 0, 0, errSyntax
	}
	if len(fields) == 2 && whole != s {
		fields = []string{"0", fields[0], fields[1]}
	}
	var n [3]int64
	for i, f := range fields {
		if n[i], err = integer(cmp.Or(f, "0"), 64); err != nil {
			return 0, 0, 0, err
		}
	}
	if n[1] < 0 || n[1] > 59 || n[2] < 0 || n[2] > 60 {
		return 0, 0, 0, errField
	}
	return n[0], n[1], n[2]*Second + int64(math.RoundToEven(fraction*1e6)), nil
}

func (r *reading) clock(s string) error {
	hour, minute, micros, err := splitClock(s)
	if err != nil {
		return err
	}
	if r.Clock = hour*Hour + minute*Minute + micros; hour > 24 || r.Clock > Day {
		return errField
	}
	return r.note(hasClock)
}

// packedClock reads 1020 or 102030.5.
func (r *reading) packedClock(s string) error {
	whole, _, _ := strings.Cut(s, ".")
	if len(whole) != 4 && len(whole) != 6 {
		return errSyntax
	}
	return r.clock(s[:2] + ":" + s[2:4] + ":" + s[4:])
}

// offset reads +2, +0530, +05:30 or +05:30:15.
func (r *reading) offset(s string) error {
	fields := strings.Split(s[1:], ":")
	if digits := fields[0]; len(fields) == 1 && len(digits) > 2 {
		fields = []string{digits[:len(digits)-2], digits[len(digits)-2:]}
	}
	if len(fields) > 3 || strings.ContainsAny(s[1:], ".-") {
		return errSyntax
	}
	seconds := int64(0)
	for i, f := range fields {
		n, err := integer(cmp.Or(f, "0"), 32)
		if err != nil || n > [...]int64{15, 59, 59}[i] {
			return errOffset
		}
		seconds += n * [...]int64{3600, 60, 1}[i]
	}
	if s[0] == '-' {
		seconds = -seconds
	}
	r.zone = time.FixedZone("", int(seconds))
	return r.note(hasZone)
}

// compound reads a date, or after a date either a zone's name or a packed time with an offset.
func (r *reading) compound(s string, afterDate bool) (err error) {
	if !afterDate && r.seen&(hasMonth|hasDay) != hasMonth|hasDay {
		return r.date(s)
	}
	if !isDigit(s[0]) {
		if r.zone, err = namedZone(s); err != nil {
			return err
		}
		return r.note(hasZone)
	}
	at := strings.IndexByte(s, '-')
	if at < 0 {
		return errSyntax
	}
	return cmp.Or(r.offset(s[at:]), r.packedClock(s[:at]))
}

// date reads a whole date with separators. A month's name is read first, because it decides what the numbers mean.
func (r *reading) date(s string) error {
	var numbers []string
	named := false
	for s = strings.TrimLeft(s, "+-/_.:"); s != ""; s = strings.TrimLeft(s, "+-/_.:") {
		end := skip(s, 0, digitBytes)
		if end > 0 {
			numbers, s = append(numbers, s[:end]), s[end:]
			continue
		}
		end = skip(s, 0, letterBytes)
		if r.Month, named, s = monthNamed(s[:end]), true, s[end:]; r.Month == 0 || r.note(hasMonth) != nil {
			return errSyntax
		}
	}
	for _, n := range numbers {
		if err := r.datePart(n, named); err != nil {
			return err
		}
	}
	if r.seen&^hasZone != hasDate {
		return errSyntax
	}
	return nil
}

func (r *reading) number(s string) error {
	hasPoint := strings.Contains(s, ".")
	switch {
	case hasPoint && r.seen&hasDate == 0:
		return r.date(s)
	case hasPoint || r.seen&hasDate == hasDate:
		return r.packedClock(s)
	case len(s) >= 6 && (r.seen&hasDate == 0 || r.seen&hasClock == 0):
		year, rest := s[:len(s)-4], s[len(s)-4:]
		r.Month, r.Day, r.shortYear = digitsValue(rest[:2]), digitsValue(rest[2:]), len(year) == 2
		var err error
		r.Year, err = integer(year, 32)
		return cmp.Or(err, r.note(hasDate))
	}
	return r.datePart(s, r.namedMonth)
}

// datePart takes a number for the year, the month or the day, by its length and by the parts that came before.
func (r *reading) datePart(s string, namedMonth bool) error {
	n, err := integer(s, 32)
	if err != nil {
		return err
	}
	long, part := len(s) > 2, hasDay
	switch seen := r.seen & hasDate; {
	case seen == hasDate:
		return r.packedClock(s)
	case seen == hasYear && len(s) == 3 && n >= 1 && n <= 366:
		r.dayOfYear = n
		return r.note(hasMonth | hasDay)
	case seen == hasMonth|hasDay, seen == 0 && long, seen == hasMonth && namedMonth && long:
		part = hasYear
	case seen&hasMonth == 0:
		part = hasMonth
	}
	switch part {
	case hasYear:
		r.Year, r.shortYear = n, !long
	case hasMonth:
		r.Month = n
	default:
		r.Day = n
	}
	return r.note(part)
}
