package datetime

import (
	"slices"
	"strings"
	"time"
)

var (
	relativeDays = map[string]int64{"yesterday": -1, "today": 0, "tomorrow": 1}
	specials     = map[string]int64{"epoch": 0, "infinity": Infinity, "-infinity": MinusInfinity}

	// keywords may be followed by a digit without being the start of a zone's name, as in 10:00pm+02 and 1h30m.
	keywords = strings.Fields("ad allballs am at bc d epoch h infinity j jd julian m mm now on pm s t today tomorrow y yesterday")
)

func isKeyword(word string) bool {
	return slices.Contains(keywords, word) || monthNamed(word) > 0 || isWeekday(word)
}

// monthNamed returns 0 for a word that is not a month.
func monthNamed(word string) int64 {
	for m := time.January; m <= time.December; m++ {
		if strings.EqualFold(word, m.String()) || strings.EqualFold(word, m.String()[:3]) || word == "sept" && m == time.September {
			return int64(m)
		}
	}
	return 0
}

func isWeekday(word string) bool {
	for d := time.Sunday; d <= time.Saturday; d++ {
		if strings.EqualFold(word, d.String()) || strings.EqualFold(word, d.String()[:3]) {
			return true
		}
	}
	return word == "tues" || word == "weds" || word == "thur" || word == "thurs"
}

// word reads a word of a date or a time.
func (r *reading) word(word string) error {
	switch word {
	case "at", "on":
		return nil
	case "t":
		if r.prefix = word; !r.clockOnly && r.seen&hasDate != hasDate {
			return errSyntax
		}
		return nil
	case "j", "jd", "julian":
		r.prefix = "j"
		return nil
	case "am", "pm":
		r.pm = word == "pm"
		return r.note(hasMeridiem)
	case "ad", "bc":
		r.bc = word == "bc"
		return r.note(hasEra)
	case "allballs":
		r.zone = time.UTC
		return r.note(hasClock | hasZone)
	case "now":
		offset := offsetAt(r.session.Now, r.session.Zone)
		r.Civil, r.zone = CivilOf(r.session.Now+offset), time.FixedZone("", int(offset/Second))
		return r.note(hasDate | hasClock | hasZone)
	}
	if zone := abbreviatedZone(word); zone != nil {
		r.zone = zone
		return r.note(hasZone)
	}
	if days, ok := relativeDays[word]; ok && !r.clockOnly {
		r.setDate(DateOf(WallOf(r.session.Now, r.session.Zone)) + days)
		return r.note(hasDate)
	}
	if instant, ok := specials[word]; ok {
		r.special = instant
		return r.note(hasSpecial)
	}
	if month := monthNamed(word); month > 0 {
		if r.seen&(hasMonth|hasDay) == hasMonth && !r.namedMonth && r.Month >= 1 && r.Month <= 31 { // as in 8 January
			r.Day, r.seen = r.Month, r.seen&^hasMonth|hasDay
		}
		r.Month, r.namedMonth = month, true
		return r.note(hasMonth)
	}
	if isWeekday(word) {
		return r.note(hasWeekday)
	}
	if r.zone = region(word); r.zone == nil {
		return errSyntax
	}
	return r.note(hasZone)
}
