package settings

import (
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/sqlstate"
)

// zones has the named zones that were loaded. The time zone database bounds their number.
var zones sync.Map

// LoadZone returns the time zone for a value of the TimeZone setting. Its String is the value that SHOW reports.
func LoadZone(name string) (*time.Location, error) {
	if strings.EqualFold(name, "UTC") {
		return time.UTC, nil
	}
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "" || name == "Local" {
		return nil, sqlstate.Errorf(sqlstate.InvalidParameterValue, "time zone %q not recognized", name)
	}
	zones.Store(name, zone)
	return zone, nil
}
