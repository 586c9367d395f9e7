package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// byKey binds an UPDATE or DELETE that CQL would accept if its values were bind parameters. It runs as that statement
// does, with the values that SQL computes: without a transaction, and without the permission to read. So such an UPDATE
// creates its row, which is why the tables of CREATE SCHEMA do not take this path for it.
func (b *writeBinder) byKey() bool {
	st := b.st
	if st.From != nil || st.Returning != nil || st.Where == nil || st.Kind == "UPDATE" && dialect.StrictWrites.On(b.t) && !b.t.IsCounter() {
		return false
	}
	var values []keyedValue
	var set []cql.Assignment
	if st.Kind == "UPDATE" {
		if set = b.constantSet(&values); set == nil {
			return false
		}
	}
	where := b.keyConditions(&values)
	if where == nil || dialect.StrictWrites.On(b.t) && !b.t.IsCounter() && !b.isPlainRange(values) {
		return false
	}
	var write cql.Statement = build.Delete(build.NameOf(b.t), where)
	if set != nil {
		write = &cql.Update{Table: build.NameOf(b.t), Set: set, Where: where}
	}
	names := *b.schema
	names.Written = names.Written || plan.HasNumberKey(b.t) // so that 1.0 names the key 1, as in a client's CQL
	names.GivenKeys = plan.HasCounterNumbers(b.t)
	planned, err := build.Plan(write, &names, b.plan.Session)
	if err != nil {
		return false
	}
	s := &RowStatement{}
	k := b.newBlock(relation{node: &operators.One{}}, b.with)
	exact := dialect.StrictWrites.On(b.t) && !b.t.IsCounter()
	for _, v := range values {
		if v.column.Kind >= schema.Static {
			s.Values = append(s.Values, k.assigned(v.Expr, v.column))
		} else if x := k.expr(v.Expr); !b.comparesAsStored(x, v.Expr, v.column) || v.hasPrecision() || !b.namesSameRows(x, v) {
			return false
		} else if st.Kind == "UPDATE" && !exact { // it creates its row
			s.Values = append(s.Values, b.keyValue(b.exactTime(x, v.column), v.op, v.column))
		} else if exact {
			s.Values = append(s.Values, b.keyOrNull(x, v, &where[v.relation]))
		} else if !b.t.SQL && isRange(v.op) && eval.ClassOf(v.column.Type) == eval.Floats {
			s.Values = append(s.Values, b.convert(x, v.column.Type)) // as in CQL, -0 comes before 0
		} else {
			s.Values = append(s.Values, b.keyValue(x, v.op, v.column))
		}
	}
	if exact { // keyOrNull may have changed operators
		planned = must(build.Plan(build.Delete(build.NameOf(b.t), where), &names, b.plan.Session))
		k.node = b.skipNulls(k.node, values, s.Values)
	}
	s.Plan = b.requires(planned)
	b.input, b.w.Blind = k.node, s
	return true
}

// isPlainRange reports whether a DELETE in a table of CREATE SCHEMA may be a plain write. One that names single rows is
// a transaction, because a concurrent UPDATE would otherwise bring a part of the row back. And equal numbers such as 1.5
// and 1.50 can have different bytes, so only a query finds their partitions.
func (b *writeBinder) isPlainRange(conditions []keyedValue) bool {
	if b.schema.Catalog.IsLinked(b.t) { // each row has its own references
		return false
	}
	if b.plan.Settings.LosesUpdates() && b.t.Transactional() { // a range would conflict with the rows that others insert
		return false
	}
	keys := b.keys()
	namesRows := func(v keyedValue) bool { return v.column == keys[len(keys)-1] && (v.op == "=" || v.op == "IN") }
	return !slices.ContainsFunc(conditions, namesRows) && !slices.ContainsFunc(b.t.PartitionKey, hasSeveralForms)
}

// hasSeveralForms reports whether equal values of a key column can have different bytes.
func hasSeveralForms(c *schema.Column) bool {
	return c.Type.Contains(types.Decimal, types.Float, types.Double)
}

// keyedValue is an expression without columns, and the column that it is assigned to or compared with.
type keyedValue struct {
	*syntax.Expr
	column   *schema.Column
	op       string // of a comparison
	relation int    // its place in WHERE
}

// keyValue converts what a key column is compared with. A time is rounded as in a write, and a float to a bound that
// selects the same rows.
func (b *writeBinder) keyValue(x *eval.Expr, op string, c *schema.Column) *eval.Expr {
	t := ColumnType(c)
	switch {
	case isCharacter(c):
		return b.convert(b.unpadded(x), t)
	case eval.ClassOf(t) == eval.Floats && isRange(op):
		return floatBound(b.convert(x, t), op)
	case c.Type.Kind != types.Timestamp:
		return b.convert(x, t)
	}
	return b.convert(b.convert(x, fineTypeOf(t)), t)
}

// keyOrNull is keyValue, but is NULL for a value that CQL would refuse and that no row meets. An integer bound of a wider
// type is brought into the column's range, for which its relation becomes inclusive.
func (b *writeBinder) keyOrNull(x *eval.Expr, v keyedValue, relation *cql.Relation) *eval.Expr {
	t := ColumnType(v.column)
	if of := declaredOf(b.t, v.column).Enum; of != nil && t.IsText() && b.isLiteral(x) {
		rankIn(of, x.Value.S[0])
	}
	if !b.loose[x] && eval.Widens(x.Type, bigint) && eval.Widens(t, bigint) && !eval.Widens(x.Type, t) {
		if isRange(v.op) {
			relation.Op = cqlOperators[v.op[:1]+"="]
		}
		most := integerBound(eval.Constant(t, nil)) - 1
		return b.convert(eval.Custom("bound", bigint, x, func(_ *eval.Run, value []byte) []byte {
			return inclusiveBound(value, v.op, -most-1, most)
		}), t)
	}
	x = b.keyValue(x, v.op, v.column)
	if isRange(v.op) {
		return x
	}
	neverEmpty := v.column.Kind == schema.PartitionKey && len(b.t.PartitionKey) == 1 && !b.t.AllowsEmptyKey()
	return eval.Custom("key", t, x, func(_ *eval.Run, value []byte) []byte {
		if len(value) == 0 && neverEmpty || len(value) > row.MaxKeyBytes {
			return nil
		}
		return value
	})
}

// inclusiveBound returns the bigint in [least, most] that is nearest to an integer and compares so with it, or nil.
func inclusiveBound(value []byte, op string, least, most int64) []byte {
	if len(value) == 0 {
		return nil
	}
	n := min(max(types.Integer(value), least-1), most+1)
	switch op {
	case "<":
		n--
	case "<=":
		n = min(n, most)
	case ">":
		n++
	case ">=":
		n = max(n, least)
	}
	if n < least || n > most {
		return nil
	}
	return types.AppendInt64(nil, n)
}

// skipNulls returns the single row of a write's input, unless all values of a relation are NULL. It replaces the NULLs of
// an IN list by another of the list's values.
func (b *writeBinder) skipNulls(input operators.Node, written []keyedValue, values []*eval.Expr) operators.Node {
	for from, to := 0, 0; from < len(values); from = to {
		for to < len(values) && written[to].relation == written[from].relation {
			to++
		}
		var some *eval.Expr
		input, some = b.computed(input, eval.Form(eval.OpCoalesce, values[from].Type, slices.Clone(values[from:to])...))
		input = filter(input, eval.Not(eval.IsNull(some)))
		for i := from; i < to; i++ {
			values[i] = eval.Form(eval.OpCoalesce, some.Type, values[i], some)
		}
	}
	return input
}

// hasPrecision reports a condition on a timestamp that only a query compares with all digits.
func (v keyedValue) hasPrecision() bool {
	return v.column.Type.Kind == types.Timestamp && plan.DeclaresPrecision(v.column)
}

func isRange(op string) bool { return op != "=" && op != "IN" && op != "CONTAINS" }

// namesSameRows reports whether a condition of a DELETE on a key column selects in storage what it selects in SQL. A
// bind parameter names the row that an INSERT of it would write to a table of CQL.
func (b *writeBinder) namesSameRows(x *eval.Expr, v keyedValue) bool {
	t := v.column.Type
	isFloat := eval.ClassOf(t) == eval.Floats
	switch {
	case b.st.Kind != "DELETE":
		return true
	case isRange(v.op) && isFloat: // see floatBound; a real is compared with other numbers as a double
		return t.Kind == types.Double || b.loose[x] || x.Type.Kind == types.Float || b.t.IsCounter()
	case isRange(v.op):
		return eval.HasStoredOrder(t) && !v.column.IsEnum() && v.column.Collation() == "" && !hasRank(x)
	case b.t.IsCounter(), !dialect.StrictWrites.On(b.t) && x.Op == eval.OpParam:
		return true
	case isFloat:
		n, err := strconv.ParseFloat(b.textOf(v.Expr), 64)
		rounded := t.Kind == types.Float && float64(float32(n)) != n && dialect.StrictWrites.On(b.t)
		return err == nil && n != 0 && !rounded
	}
	return !t.Contains(types.Float, types.Double) && (v.column.Kind == schema.Clustering || !t.Contains(types.Decimal))
}

// DeletesReorderedRange reports whether a write has a range of keys that are not stored in SQL's order.
func DeletesReorderedRange(st *syntax.Write, t *schema.Table) bool {
	return anyKeyCondition(st, t, func(c *schema.Column, op string) bool { return isRange(op) && !eval.HasStoredOrder(c.Type) })
}

// anyKeyCondition reports whether a test holds for a key column that a write's WHERE compares, alone or in a row.
func anyKeyCondition(st *syntax.Write, t *schema.Table, test func(c *schema.Column, op string) bool) bool {
	for _, e := range conjunctsOf(st.Where) {
		for _, operand := range e.Args {
			names := []*syntax.Expr{operand}
			if operand.IsRow() {
				names = operand.Args
			}
			for _, name := range names {
				if name.Kind != syntax.Name {
					continue
				}
				if c, ok := t.Column(name.Path[len(name.Path)-1]); ok && c.Kind < schema.Static && test(c, e.Text) {
					return true
				}
			}
		}
	}
	return false
}

// comparesOtherwise reports whether a write may find, or make, other keys in SQL than in CQL.
func comparesOtherwise(st *syntax.Write, t *schema.Table) bool {
	converted := func(c *schema.Column) bool { return plan.HasFloats(c.Type) && plan.NeedsOneFloat(t, c) }
	if slices.ContainsFunc(t.Columns, converted) {
		return true
	}
	return DeletesReorderedRange(st, t) || anyKeyCondition(st, t, func(c *schema.Column, _ string) bool {
		return isCharacter(c) || st.Kind == "DELETE" && hasSeveralForms(c)
	})
}

// comparesAsStored reports whether converting a value to a key column's type keeps the meaning of a comparison.
func (b *writeBinder) comparesAsStored(x *eval.Expr, e *syntax.Expr, c *schema.Column) bool {
	if c.Type.HasMicros() || len(c.Type.Elems) > 0 && dialect.StrictWrites.On(b.t) && !b.t.IsCounter() {
		return !x.Volatile() && e.Kind != syntax.Null && b.fits(x, ColumnType(c))
	}
	integer := func(t *types.Type) bool { return eval.IsNumber(t) && eval.ClassOf(t) == eval.Ints }
	return !x.Volatile() && e.Kind != syntax.Null && (b.fits(x, c.Type) || x.Type.Kind == c.Type.Kind || integer(x.Type) && integer(c.Type))
}

// named returns the table's column that an expression is, or nil.
func (b *writeBinder) named(e *syntax.Expr) *schema.Column {
	if e.Kind != syntax.Name || len(e.Path) > 2 {
		return nil
	}
	if f := b.st.Table; len(e.Path) == 2 && e.Path[0] != f.Alias && (f.Alias != "" || e.Path[0] != f.Name) {
		return nil
	}
	c, _ := b.t.Column(e.Path[len(e.Path)-1])
	return c
}

// isConstant reports whether an expression has neither a column nor a subquery.
func (b *writeBinder) isConstant(e *syntax.Expr) bool {
	if e.Kind == syntax.Name {
		return len(e.Path) == 1 && b.named(e) == nil
	}
	return e.Query == nil && !slices.ContainsFunc(e.Args, func(a *syntax.Expr) bool { return !b.isConstant(a) })
}

var counterOps = map[string]cql.AssignOp{"+": cql.Append, "-": cql.Subtract}

// constantSet returns SET with a bind parameter for each value, or nil if a value is not constant.
func (b *writeBinder) constantSet(values *[]keyedValue) (set []cql.Assignment) {
	for i, a := range b.st.Set {
		b.at = a.At
		c, e, op := b.columnOf(b.t, a.Column), a.Value, cql.Assign
		if c.Type.Kind == types.Counter && e.Kind == syntax.Call && (e.Text == "+" || e.Text == "-") && len(e.Args) == 2 && b.named(e.Args[0]) == c {
			e, op = e.Args[1], counterOps[e.Text]
		}
		if a.Place > 0 || !b.isConstant(e) || slices.ContainsFunc(b.st.Set[:i], func(o syntax.SetClause) bool { return o.Column == a.Column }) {
			return nil
		}
		set = append(set, cql.Assignment{Column: cql.Ident{Name: c.Name}, Op: op, Value: build.Param})
		*values = append(*values, keyedValue{Expr: e, column: c})
	}
	return set
}

// keyConditions returns WHERE likewise, or nil unless it only compares key columns with constants.
func (b *writeBinder) keyConditions(values *[]keyedValue) (where []cql.Relation) {
	for _, e := range conjunctsOf(b.st.Where) {
		if e.Kind != syntax.Call || mirrored[e.Text] == "" && e.Text != "IN" || len(e.Args) < 2 {
			return nil
		}
		c := b.named(e.Args[0])
		if c == nil || c.Kind >= schema.Static {
			return nil
		}
		for _, a := range e.Args[1:] {
			if !b.isConstant(a) {
				return nil
			}
			b.checkConstant(b.t, c, a, false)
			*values = append(*values, keyedValue{a, c, e.Text, len(where)})
		}
		if e.Text == "IN" {
			where = append(where, build.In(c.Name, slices.Repeat([]cql.Expr{build.Param}, len(e.Args)-1)...))
		} else {
			where = append(where, build.Compare(c.Name, cqlOperators[e.Text]))
		}
	}
	return where
}

// MeansTheSame reports whether CQL's plan of a write does what SQL's would. It is the cheaper one.
func MeansTheSame(st *syntax.Write, p *plan.Plan) bool {
	w, ok := p.Body.(*plan.Write)
	if !ok || st.Kind != "INSERT" && dialect.StrictWrites.On(w.Table) && !w.Counter {
		return false
	}
	if RefusesDuplicates(w.Table) || slices.ContainsFunc(w.Table.Columns, generatedAlways) || comparesOtherwise(st, w.Table) {
		return false
	}
	if p.Rules.Has(dialect.PostgresInput) || w.Table.Constraints.Generated != nil ||
		slices.ContainsFunc(w.Table.Columns, func(c *schema.Column) bool { return c.Type.HasMicros() }) {
		return false
	}
	plain := func(name string, e *syntax.Expr) bool {
		c, ok := w.Table.Column(name)
		return ok && isPlain(e, c) && (!dialect.StrictWrites.On(w.Table) || e.Kind != syntax.Number || !eval.IsTime(c.Type))
	}
	for i, name := range st.Table.Columns {
		if len(st.Values) != 1 || i >= len(st.Values[0]) || !plain(name, st.Values[0][i]) {
			return false
		}
	}
	for _, a := range st.Set {
		if !plain(a.Column, a.Value) {
			return false
		}
	}
	var compares func(left, right *syntax.Expr) bool
	compares = func(left, right *syntax.Expr) bool {
		if left.IsRow() && right.IsRow() {
			return slices.EqualFunc(left.Args, right.Args, compares)
		}
		return left.Kind == syntax.Name && plain(left.Path[0], right) || left.IsRow() && right.Kind == syntax.Marker
	}
	return !slices.ContainsFunc(conjunctsOf(st.Where), func(e *syntax.Expr) bool {
		if e.Kind != syntax.Call || len(e.Args) < 2 {
			return true
		}
		if key := e.Args[0]; key.Kind == syntax.Name {
			if c, ok := w.Table.Column(key.Path[0]); ok && (keyedValue{column: c}).hasPrecision() {
				return true // CQL would drop the microseconds
			}
		}
		if e.Text == "CONTAINS" { // key IN $1
			return !compares(e.Args[1], e.Args[0])
		}
		return slices.ContainsFunc(e.Args[1:], func(a *syntax.Expr) bool { return !compares(e.Args[0], a) })
	})
}

// isPlainNumber is false for a number that may be too small for a float, and for a negative zero. CQL rounds the first
// to 0, which SQL refuses, and keeps the sign of the second.
func isPlainNumber(text string) bool {
	const longest = 38 // a float has the magnitude of any number of so many digits
	isNegativeZero := strings.HasPrefix(text, "-") && strings.Trim(text, "-0.") == ""
	return len(text) <= longest && !strings.ContainsAny(text, "eE") && !isNegativeZero
}

// isPlain reports whether both languages read a value of a column alike. They differ in arithmetic, and in the text of
// dates and times.
func isPlain(e *syntax.Expr, c *schema.Column) bool {
	switch e.Kind {
	case syntax.Marker:
		return ColumnType(c).Equal(c.Type)
	case syntax.Null:
		return true
	case syntax.Number:
		return isPlainNumber(e.Text)
	case syntax.String:
		return c.Type.IsText()
	case syntax.Call:
		return e.Text == "-" && len(e.Args) == 1 && e.Args[0].Kind == syntax.Number && isPlainNumber("-"+e.Args[0].Text)
	case syntax.Cast: // how the parser gives true, a UUID and a blob
		kind := c.Type.Kind
		return e.Args[0].Kind == syntax.String && (kind == types.Boolean || kind == types.UUID || kind == types.Timeuuid || kind == types.Blob)
	}
	return false
}
