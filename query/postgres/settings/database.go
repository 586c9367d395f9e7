package settings

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// LosesUpdates reports whether AllowLostUpdates is on. s may be nil.
func (s *Session) LosesUpdates() bool { return s != nil && s.Values[AllowLostUpdates] == "on" }

// Release06 is the value of Compatibility that gives the meanings of release 0.6.0.
const Release06 = "0.6"

// compatibility accepts only the value that a session has from its database.
func compatibility(s *Session, value string) (string, error) {
	if value != s.Value(Compatibility) {
		return "", sqlstate.Errorf(sqlstate.CannotChangeParameter, "use ALTER DATABASE … SET with 0.6 or 0.7")
	}
	return value, nil
}

// ParseDefault checks a value with which the sessions of a database begin.
func ParseDefault(name, value string) (Change, error) {
	ofOneSession := []string{ReadOnly, Isolation, Deferrable, "role", SessionAuthorization, IsSuperuser}
	if d := Find(name); d != nil && slices.Contains(ofOneSession, d.Name) {
		return Change{}, sqlstate.Errorf(sqlstate.FeatureNotSupported, "parameter %q cannot be set for a database", d.Name)
	}
	return (&Session{Like06: value == Release06}).Parse(name, value)
}
