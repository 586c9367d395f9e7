package plan

import (
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// counting refuses what an UPDATE or DELETE of a table of counters can't have. A table has counters alone beside its key, or none.
func (c *compiler) counting(st cql.Node, u cql.Using, conditions []cql.Relation, ifExists bool) error {
	switch {
	case !c.table.IsCounter():
	case u.Timestamp != nil:
		return at(u.Timestamp, "Cannot provide custom timestamp for counter updates")
	case u.TTL != nil:
		return at(u.TTL, "Cannot provide custom TTL for counter updates")
	case len(conditions) > 0:
		return at(conditions[0], "Conditions on counters are not supported")
	case ifExists:
		return at(st, "Conditional updates are not supported on counter tables")
	}
	return nil
}

// counterAssignment is c = c + v and c = c - v; counters know no other.
func (c *compiler) counterAssignment(a *cql.Assignment, cell *Cell) (err error) {
	col := cell.Column
	if v, ok := a.Value.(*cql.Constant); ok && v.Type == cql.Null {
		return refuse(dberr.NullValue, a.Value, "Invalid null value for counter increment/decrement")
	}
	switch {
	case a.Key != nil:
		return at(a, "Invalid operation (%s[%s] = %s) for non collection column %s", col.Name, a.Key, a.Value, col.Name)
	case a.Field != nil:
		return at(a, "Invalid operation on field %s of column %s: it is a counter", a.Field.Name, col.Name)
	case a.Op == cql.Assign:
		return at(a, "Cannot set the value of counter column %s (counters can only be incremented/decremented, not set)", col.Name)
	case a.Op == cql.Prepend:
		return at(a, "Invalid operation (%s = %s + %s) for counter column %s; write %s = %s + %s", col.Name, a.Value, col.Name, col.Name, col.Name, col.Name, a.Value)
	case a.Op == cql.Subtract:
		cell.Op = CellDecrement
	default:
		cell.Op = CellIncrement
	}
	cell.Value, err = c.expr(a.Value, types.CounterType, col.Name)
	return err
}

// CheckBatch says why statements can't stand in one batch; "": they can. stamped says that the batch has a timestamp.
func CheckBatch(kind cql.BatchKind, stamped bool, writes []*Write) string {
	counters := 0
	for _, w := range writes {
		if w.Counter {
			counters++
		}
	}
	switch others := len(writes) - counters; {
	case stamped && kind == cql.CounterBatch:
		return "Cannot provide custom timestamp for counter BATCH"
	case stamped && counters > 0:
		return "Cannot provide custom timestamp for a BATCH containing counters"
	case kind == cql.CounterBatch && others > 0:
		return "Cannot include non-counter statement in a counter batch"
	case counters > 0 && others > 0:
		return "Counter and non-counter mutations cannot exist in the same batch"
	case counters > 0 && kind == cql.Logged:
		return "Cannot include a counter statement in a logged batch"
	}
	return ""
}

// mixing refuses ALTER TABLE … ADD of counters to a table with other columns, and the other way round. One that has a key alone takes either.
func (c *compiler) mixing(st *cql.AlterTable) error {
	t, err := c.lookup(st.Table)
	if err != nil || len(t.Regulars)+len(t.Statics) == 0 {
		return nil // a table that isn't there is the schema's to tell
	}
	for _, d := range st.Add {
		switch counter := isCounter(d.Type); {
		case counter && !t.IsCounter():
			return coded(wire.CodeConfig, d.Name, "%s: Cannot have a counter column (\"%s\") in a non counter table", t.FullName(), d.Name.Name)
		case !counter && t.IsCounter():
			return coded(wire.CodeConfig, d.Name, "%s: Cannot have a non counter column (\"%s\") in a counter table", t.FullName(), d.Name.Name)
		}
	}
	return nil
}

// isCounter reports a column's type that is counter, by its CQL name or its class.
func isCounter(n *cql.TypeName) bool {
	t, err := types.Parse(n.String(), func(string, string) (*types.Type, error) { return types.IntType, nil })
	return err == nil && t.Kind == types.Counter
}
