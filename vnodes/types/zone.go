package types

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	_ "time/tzdata"
)

// zoneRegions are the regions that short names stand for. As in Cassandra, the day says whether it is summer time there, not the name.
var zoneRegions = map[string]string{
	"CET": "Europe/Paris", "CEST": "Europe/Paris", "EET": "Europe/Bucharest", "EEST": "Europe/Bucharest", "WET": "Europe/Lisbon", "WEST": "Europe/Lisbon",
	"BST": "Europe/London", "MSK": "Europe/Moscow", "JST": "Asia/Tokyo", "KST": "Asia/Seoul", "AEST": "Australia/Sydney", "AEDT": "Australia/Sydney",
	"EST": "America/New_York", "EDT": "America/New_York", "CST": "America/Chicago", "CDT": "America/Chicago",
	"MST": "America/Denver", "MDT": "America/Denver", "PST": "America/Los_Angeles", "PDT": "America/Los_Angeles",
}

var regionName = regexp.MustCompile(`^[A-Z][A-Za-z]+(/[A-Z][\w+-]+){1,2}$`)

// regions are those that were found, by name: at most the few hundred that there are.
var regions sync.Map

// namedZone gives the offset in ms of GMT+01:00, CET or Europe/Paris when its clocks show wall (ms).
func namedZone(name string, wall int64) (int64, bool) {
	if len(name) > 4 && slices.Contains([]string{"GMT+", "GMT-", "UTC+", "UTC-"}, name[:4]) {
		return parseZone(name[3:])
	}
	name = cmp.Or(zoneRegions[name], name)
	region, known := regions.Load(name)
	if !known {
		if !regionName.MatchString(name) {
			return 0, false
		}
		found, err := time.LoadLocation(name)
		if err != nil {
			return 0, false
		}
		region, _ = regions.LoadOrStore(strings.Clone(name), found)
	}
	t := time.UnixMilli(wall).UTC()
	return wall - time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), region.(*time.Location)).UnixMilli(), true
}
