package operators

import (
	"time"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// FailAs is Failf with a SQLSTATE.
func FailAs(state, format string, args ...any) { Fail(sqlstate.Errorf(state, format, args...)) }

// Zone returns the session's time zone. REQUIRES: v is the vector that a kernel is filling.
func (v *Vector) Zone() *time.Location {
	if v.maker == nil {
		return time.UTC
	}
	return v.maker.Session.Zone()
}
