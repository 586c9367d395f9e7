package settings

import "strings"

// ServerVersion is the version of PostgreSQL that clients are told.
const ServerVersion = "9.4.26"

// The names of settings that code refers to.
const (
	TimeZone = "TimeZone"
)

// Definition describes a setting.
type Definition struct {
	Name, Default string
	Type          string // as in pg_settings: bool, integer, enum or string
	Unit          string
	Description   string

	changesResults bool
	custom         bool // the application's own, with a dot in its name
}

// All lists the settings.
var All = []Definition{
	{Name: "server_version", Default: ServerVersion, Type: "string"},
	{Name: TimeZone, Default: "UTC", Type: "string", changesResults: true},
}

// Find returns the definition of a setting, or nil. The name's case does not matter.
func Find(name string) *Definition {
	for i := range All {
		if strings.EqualFold(All[i].Name, name) {
			return &All[i]
		}
	}
	return nil
}
