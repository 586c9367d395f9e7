package plan

import (
	"math"
	"slices"
	"strconv"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A table of a schema or a database compares values as PostgreSQL does. CQL leaves to SQL the statements for which it would
// find other rows, or return them in another order.

// leaveToSQL refuses such a statement, with a reason for which the planner tries SQL. Statements that a node has built,
// such as the reads of SQL's scans, have no place in a text, and keep the stored order.
func (c *compiler) leaveToSQL(list []*Relation, order []cql.Ordering) error {
	if !c.table.SQL {
		return nil
	}
	const message = "Table %s compares column %s as PostgreSQL does, which only SQL can do: " +
		"use the language sql, without the clauses that only CQL has"
	for _, r := range list {
		for _, col := range r.Columns {
			if r.plain() && r.text.Position().Line > 0 && r.differsInPostgres(c.table, col) {
				return refuse(dberr.UnsupportedRestriction, r.text, message, c.table.FullName(), col.Name)
			}
		}
	}
	for _, o := range order {
		if col, ok := c.table.Column(o.Column.Name); ok && o.Column.Line > 0 && hasPostgresOrder(col) {
			return refuse(dberr.UnsupportedClause, o.Column, message, c.table.FullName(), col.Name)
		}
	}
	return nil
}

// hasPostgresOrder reports whether PostgreSQL's order of a column is not the stored one.
func hasPostgresOrder(col *schema.Column) bool {
	return kindOf(col.Type, types.UUID, types.Inet) || col.IsEnum() || col.Collation() != ""
}

func (r *Relation) differsInPostgres(t *schema.Table, col *schema.Column) bool {
	if r.Op >= cql.Less && r.Op <= cql.GreaterEq && hasPostgresOrder(col) {
		return true
	}
	written, ok := r.text.(*cql.Relation)
	if !ok || r.Op > cql.NotIn {
		return false
	}
	return slices.ContainsFunc(append([]cql.Expr{written.Value}, written.Values...), func(e cql.Expr) bool {
		number, isLiteral := e.(*cql.Constant)
		switch {
		case e == nil:
			return false
		case col.Type.Kind == types.Float && isLiteral: // PostgreSQL compares a real with a literal as a double
			f, err := strconv.ParseFloat(number.Text, 64)
			return err == nil && !math.IsNaN(f) && float64(float32(f)) != f
		case col.Type.Kind == types.Float:
			return isComputedConstant(e)
		case col.Type.Kind == types.Decimal && col.Kind == schema.PartitionKey: // 1.0 and 1.00 have different tokens
			return isLiteral || !t.IsCounter() && !isDecimalBytes(e) // see isCounterNumber
		}
		return col.Type.Contains(types.Duration) // PostgreSQL takes 1 day for 24 hours
	})
}

// checkStampedKeys is leaveToSQL for an UPDATE or a DELETE with a timestamp, which SQL cannot run. Such a write copies one
// that was made in the stored order, so only a number in the partition key could make it miss its rows.
func (c *compiler) checkStampedKeys(list []*Relation) error {
	for _, r := range list {
		if !c.table.SQL || !r.plain() || r.text.Position().Line == 0 {
			continue
		}
		if col := r.Columns[0]; col.Kind == schema.PartitionKey && col.Type.Kind == types.Decimal && r.namesNumbers() {
			return refuse(dberr.UnsupportedRestriction, r.text, "Table %s compares column %s as PostgreSQL does, so that 1.0 "+
				"equals 1.00, which a write with USING TIMESTAMP cannot do: leave the timestamp out and use the language sql, "+
				"or give the key's stored bytes in blobAsDecimal(?)", c.table.FullName(), col.Name)
		}
	}
	return nil
}

// namesNumbers reports whether a relation on a decimal has a value that is not given by its bytes.
func (r *Relation) namesNumbers() bool {
	written, ok := r.text.(*cql.Relation)
	isNumber := func(e cql.Expr) bool { return e != nil && !isDecimalBytes(e) }
	return ok && (isNumber(written.Value) || slices.ContainsFunc(written.Values, isNumber))
}

// isDecimalBytes reports a call of blobAsDecimal, by which import and verify name one stored form of a number.
func isDecimalBytes(e cql.Expr) bool {
	call, ok := e.(*cql.Call)
	return ok && strings.ReplaceAll(call.Name.Name, "_", "") == "blobasdecimal"
}
