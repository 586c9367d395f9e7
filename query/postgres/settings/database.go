package settings

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// LosesUpdates reports whether AllowLostUpdates is on. s may be nil.
func (s *Session) LosesUpdates() bool { return s != nil && s.Values[AllowLostUpdates] == "on" }

// ParseDefault checks a value with which the sessions of a database begin.
func ParseDefault(name, value string) (Change, error) {
	ofOneSession := []string{ReadOnly, Isolation, Deferrable, "role", SessionAuthorization, IsSuperuser}
	if d := Find(name); d != nil && slices.Contains(ofOneSession, d.Name) {
		return Change{}, sqlstate.Errorf(sqlstate.FeatureNotSupported, "parameter %q cannot be set for a database", d.Name)
	}
	return (&Session{}).Parse(name, value)
}
