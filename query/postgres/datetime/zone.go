package datetime

import (
	"encoding/binary"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // a host need not have a time zone database

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

const (
	maxZoneName  = 255
	maxZoneHours = 167
)

// abbreviations are the common ones, with their offsets east of UTC in hours. Unlike a region, none follows daylight
// saving time.
var abbreviations = map[string]float64{
	"utc": 0, "ut": 0, "uct": 0, "gmt": 0, "z": 0, "zulu": 0,
	"wet": 0, "bst": 1, "cet": 1, "met": 1, "mez": 1, "cest": 2, "mest": 2, "mesz": 2, "eet": 2, "eest": 3,
	"wat": 1, "sast": 2, "eat": 3, "ist": 2, "idt": 3, "pkt": 5, "npt": 5.75, "ict": 7,
	"hkt": 8, "myt": 8, "pht": 8, "jst": 9, "kst": 9,
	"awst": 8, "acst": 9.5, "acdt": 10.5, "aest": 10, "aedt": 11, "nzst": 12, "nzdt": 13,
	"nst": -3.5, "ndt": -2.5, "ast": -4, "adt": -3, "est": -5, "edt": -4, "cst": -6, "cdt": -5, "mst": -7, "mdt": -6,
	"pst": -8, "pdt": -7, "akst": -9, "akdt": -8, "hst": -10, "brt": -3, "brst": -2, "cot": -5, "pet": -5,
}

// regionAbbreviations have meant several offsets, so each stands for its region.
var regionAbbreviations = map[string]string{
	"sgt": "Asia/Singapore", "art": "America/Argentina/Buenos_Aires", "vet": "America/Caracas",
}

// moscowStandard is MSK: 3 hours east of UTC, but 4 from March 2011 to October 2014. Unlike Europe/Moscow, it has no
// summer time. Package time reads changes of an offset only from a file in the format of RFC 8536.
var moscowStandard = sync.OnceValue(func() *time.Location {
	file := append([]byte("TZif"), make([]byte, 28)...)
	for _, n := range []uint32{2, 2, 4, 1301180400, 1414274400} { // how many changes, offsets and name bytes; the changes
		file = binary.BigEndian.AppendUint32(file, n)
	}
	file = append(file, 1, 0) // the offset after each change
	for _, hours := range []uint32{3, 4} {
		file = append(binary.BigEndian.AppendUint32(file, hours*3600), 0, 0)
	}
	zone, _ := time.LoadLocationFromTZData("MSK", append(file, "MSK\x00"...)) // the file is valid
	return zone
})

// oddWords are the words in the names of regions that are not simply capitalized.
var oddWords = strings.Fields(`ACT BajaNorte BajaSur CDT CET CHAT CST ComodRivadavia DeNoronha DumontDUrville EDT EET
	EST EasterIsland GB GMT HST IN LHI MDT MET MST McMurdo NSW NZ PDT PRC PST ROC ROK SU UCT US UTC WET au es of`)

var (
	regionName = regexp.MustCompile(`^[A-Za-z][\w+-]*(/[A-Za-z][\w+-]*){0,2}$`)
	nameWord   = regexp.MustCompile(`[a-z]+`)
	posixZone  = regexp.MustCompile(`^(?:<([^<>]*)>|([A-Za-z]*))([+-]?)(\d{1,3})(?::([0-5]?\d)(?::([0-5]?\d))?)?$`)
	hoursZone  = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)$`)
)

// regions has those that were loaded, by their names in lower case. The time zone database bounds their number.
var regions sync.Map

// LoadZone returns the zone for a value of the TimeZone setting: a region in any case, a number of hours east of UTC,
// or a POSIX offset such as UTC+3, which is west of it. The zone's String loads again.
func LoadZone(name string) (*time.Location, error) {
	if !hoursZone.MatchString(name) {
		return namedZone(name)
	}
	hours, err := strconv.ParseFloat(name, 64)
	if err != nil || math.Abs(hours) > maxZoneHours {
		return nil, unknownZone(name)
	}
	return FixedZone(int64(hours * 3600)), nil
}

// FixedZone returns the zone some seconds east of UTC.
func FixedZone(seconds int64) *time.Location {
	east, west := appendOffset(nil, seconds), appendOffset(nil, -seconds)
	return time.FixedZone(fmt.Sprintf("<%s>%s", east, west), int(seconds))
}

// ZoneOf returns the zone that AT TIME ZONE or a timestamp's text names: an abbreviation, a region or a POSIX offset.
func ZoneOf(name string) (*time.Location, error) {
	if zone := abbreviatedZone(strings.ToLower(name)); zone != nil {
		return zone, nil
	}
	return namedZone(name)
}

// TruncationZoneOf is ZoneOf for date_trunc, where PostgreSQL reads MSK as the region, with its summer time.
func TruncationZoneOf(name string) (*time.Location, error) {
	if strings.EqualFold(name, "msk") {
		name = "Europe/Moscow"
	}
	return ZoneOf(name)
}

func abbreviatedZone(lower string) *time.Location {
	if hours, ok := abbreviations[lower]; ok {
		return time.FixedZone(strings.ToUpper(lower), int(hours*3600))
	}
	if lower == "msk" {
		return moscowStandard()
	}
	if name, ok := regionAbbreviations[lower]; ok {
		return region(name)
	}
	return nil
}

func namedZone(name string) (*time.Location, error) {
	if len(name) > maxZoneName {
		return nil, unknownZone(name)
	}
	if zone := region(name); zone != nil {
		return zone, nil
	}
	m := posixZone.FindStringSubmatch(name)
	if m == nil || digitsValue(m[4]) > maxZoneHours {
		return nil, unknownZone(name)
	}
	seconds := digitsValue(m[4])*3600 + digitsValue(m[5])*60 + digitsValue(m[6])
	if m[3] != "-" {
		seconds = -seconds
	}
	return time.FixedZone(strings.ToUpper(name), int(seconds)), nil
}

func unknownZone(name string) error {
	return sqlstate.Errorf(badParameter, "time zone %.100q not recognized", name)
}

// region returns nil for a name that the time zone database lacks.
func region(name string) *time.Location {
	lower := strings.ToLower(name)
	if lower == "utc" {
		return time.UTC
	}
	if zone, ok := regions.Load(lower); ok {
		return zone.(*time.Location)
	}
	if lower == "local" || !regionName.MatchString(lower) {
		return nil
	}
	zone, err := time.LoadLocation(nameWord.ReplaceAllStringFunc(lower, spellWord))
	if err != nil {
		return nil
	}
	regions.Store(strings.Clone(lower), zone)
	return zone
}

func spellWord(word string) string {
	for _, odd := range oddWords {
		if strings.EqualFold(odd, word) {
			return odd
		}
	}
	return strings.ToUpper(word[:1]) + word[1:]
}

// abbreviationAt returns what a zone is called at an instant, such as CEST.
func abbreviationAt(instant int64, zone *time.Location) string {
	name, _ := time.UnixMicro(instant).In(zone).Zone()
	if m := posixZone.FindStringSubmatch(name); m != nil && name == zone.String() {
		return m[1] + m[2]
	}
	return name
}

// offsetAt returns a zone's offset east of UTC at a finite instant, in microseconds.
func offsetAt(instant int64, zone *time.Location) int64 {
	if zone == time.UTC {
		return 0
	}
	_, seconds := time.UnixMicro(instant).In(zone).Zone()
	return int64(seconds) * Second
}

// WallOf returns what a zone's clocks show at an instant.
func WallOf(instant int64, zone *time.Location) int64 {
	if zone == time.UTC || !IsFinite(instant) {
		return instant
	}
	return instant + offsetAt(instant, zone)
}

// InstantOf returns the instant at which a zone's clocks show a time. A time that they skip is read with the offset
// from before the change, and a time that they show twice with the offset from after it.
func InstantOf(wall int64, zone *time.Location) int64 {
	if zone == time.UTC || !IsFinite(wall) {
		return wall
	}
	before, after := offsetAt(wall-Day, zone), offsetAt(wall+Day, zone)
	if before == after || offsetAt(wall-after, zone) == after {
		return wall - after
	}
	return wall - before
}

// InRange reports whether a timestamp is infinite or within the years that this package calculates with.
func InRange(t int64) bool {
	return t >= (firstDay-1)*Day && t < (endOfTimestamps+1)*Day || !IsFinite(t)
}

// digitsValue reads a few digits; none are zero.
func digitsValue(digits string) (n int64) {
	for _, c := range []byte(digits) {
		n = n*10 + int64(c-'0')
	}
	return n
}

// OffsetOrZone is ZoneOf, except that a bare offset such as +02 is east of UTC, as it is in a timestamp.
func OffsetOrZone(name string) (*time.Location, error) {
	switch c := byteAt(name, 0); {
	case isDigit(c):
		return nil, sqlstate.Errorf(badParameter, "the time zone %.100q must begin with + or -", name)
	case c != '+' && c != '-':
		return ZoneOf(name)
	}
	var r reading
	if !isDigit(byteAt(name, 1)) || r.offset(name) != nil {
		return nil, unknownZone(name)
	}
	return r.zone, nil
}

// ZoneOfInterval returns the zone that is an interval east of UTC.
func ZoneOfInterval(v Interval) (*time.Location, error) {
	if v.Months != 0 || v.Days != 0 || v.Micros/Hour > maxZoneHours || v.Micros/Hour < -maxZoneHours {
		return nil, sqlstate.Errorf(badParameter, "the interval %q is not a time zone: it must have no months or days, "+
			"and at most %d hours", v.Append(nil), maxZoneHours)
	}
	return FixedZone(v.Micros / Second), nil
}
