package settings

import (
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
)

// LoadZone returns the time zone for a value of the TimeZone setting. Its String is the value that SHOW reports.
func LoadZone(name string) (*time.Location, error) { return datetime.LoadZone(name) }
