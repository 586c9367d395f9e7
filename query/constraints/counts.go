package constraints

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// Counts are what constraints have done since the node started, for its metrics.
type Counts struct {
	NotNull, Check, Unique, ForeignKey atomic.Int64 // writes that a constraint of this kind has refused
	Deleted, Updated                   atomic.Int64 // rows, by the actions of foreign keys
}

// Count counts the error that a client gets for a write, if a constraint is its reason. err may be nil.
func (c *Counts) Count(err error) {
	if err == nil {
		return
	}
	switch sqlstate.Of(err) {
	case sqlstate.NotNullViolation:
		c.NotNull.Add(1)
	case sqlstate.CheckViolation:
		c.Check.Add(1)
	case sqlstate.UniqueViolation:
		c.Unique.Add(1)
	case sqlstate.ForeignKeyViolation:
		c.ForeignKey.Add(1)
	}
}
