package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// assigned binds a value of VALUES or SET, with PostgreSQL's assignment casts.
func (k *block) assigned(e *syntax.Expr, c *schema.Column) *eval.Expr {
	if k.at = e.At; syntax.IsDefault(k.source, e) {
		return k.defaultOf(c)
	}
	k.checkConstant(k.written, c, e, false)
	value, err := k.tryAssigned(e, c)
	if err == nil {
		return value
	}
	// A function that only CQL has, or has for this type: uuid(), or now() for a timeuuid.
	if e.Kind == syntax.Call && e.Text != strings.ToUpper(e.Text) && !c.Type.HasMicros() && !eval.HasEffects(e.Text) && e.Text != "sql" {
		term := &schema.Column{Name: c.Name, Kind: schema.Regular, Type: c.Type}
		term.Default = k.source[e.At:e.End]
		if x, refused := plan.DefaultOf(term); refused == nil {
			return fitted(cqlTerm(term.Default, x, ColumnType(c)), c)
		}
	}
	eval.Fail(err)
	return nil
}

func (k *block) tryAssigned(e *syntax.Expr, c *schema.Column) (value *eval.Expr, err error) {
	defer eval.Catch(&err)
	x := k.expr(e)
	k.at = e.At
	return k.assignedValue(x, c), nil
}

func (k *block) assignedValue(x *eval.Expr, c *schema.Column) *eval.Expr {
	if !k.loose[x] && x.Op != eval.OpParam && !Assignable(x.Type, ColumnType(c)) {
		eval.FailAs("42804", "column %s is of type %s, but the expression is of type %s; cast it",
			c.Name, eval.TypeName(ColumnType(c)), eval.TypeName(x.Type))
	}
	return k.toColumn(x, c)
}

// assignedRow binds the subquery of SET (a, b) = (SELECT …), which runs once for all its columns.
func (k *block) assignedRow(a syntax.SetClause) []*eval.Expr {
	k.countPart()
	r := k.query(a.Value.Query, k.scope)
	if k.at = a.Value.At; len(r.fields) != a.Width {
		eval.FailAs("42601", "number of columns does not match number of values")
	}
	values, record := r.exprs(), eval.Record(nil, r.exprs()...)
	row := k.ask(&operators.Apply{Sub: r.node, Test: operators.Single, Value: record}, record.Type)
	for i, value := range values {
		if !k.isNull(value) { // a NULL takes its column's type
			values[i] = eval.Field(row, i)
		}
	}
	return values
}

// Assignable is false for the casts that PostgreSQL makes only where they are written.
func Assignable(from, to *types.Type) bool {
	switch {
	case eval.IsNumber(to):
		return eval.IsNumber(from)
	case to.Kind == types.Boolean:
		return from.Kind == types.Boolean
	case to.Kind == types.Date, to.Kind == types.Time, to.Kind == types.Timestamp:
		return !from.IsText() && !eval.IsNumber(from)
	}
	return true
}

// toColumn converts a value to what a column stores.
func (b *binder) toColumn(e *eval.Expr, c *schema.Column) *eval.Expr {
	b.conversions.noteAssignment(e.Type, c.Type)
	if b.loose[e] && e.Op == eval.OpParam && c.Type.IsStoredArray() && b.has(dialect.PostgresInput) {
		e = b.convert(e, types.NewArray(ColumnType(c).Elems[0])) // a list would be described to the client as json
	}
	e = fitted(b.convert(b.exactTime(e, c), ColumnType(c)), c)
	if !plan.NeedsOneFloat(b.written, c) {
		return e
	}
	return eval.Custom("key", e.Type, e, func(_ *eval.Run, v []byte) []byte { return plan.KeyForm(c.Type, v) })
}

// fitted applies a column's length or scale. The CQL write would do so too, but RETURNING and keys need the result.
func fitted(e *eval.Expr, c *schema.Column) *eval.Expr {
	if !c.HasLimit() {
		return e
	}
	fit := c.Fitter()
	return eval.Custom(c.SQLType, ColumnType(c), e, func(_ *eval.Run, v []byte) []byte {
		if v == nil {
			return nil
		}
		v, err := fit(v)
		eval.Check(plan.FitError(err))
		return v
	})
}

func (b *binder) defaultOf(c *schema.Column) *eval.Expr {
	b.plan.Needs = append(b.plan.Needs, plan.DefaultNeeds(b.schema, b.written, c)...)
	if text, ok := c.SQLDefault(); ok {
		return b.toColumn(b.ofSchema(b.written, text, nil), c)
	}
	x := eval.Must(plan.DefaultIn(b.schema, b.written, c))
	if x == nil {
		return eval.Constant(ColumnType(c), nil)
	}
	b.charge(exprBytes + len(c.Default))
	value := cqlTerm("default", x, ColumnType(c))
	if _, ok := plan.SequenceOf(c); ok {
		value = sequence{b.written, c}.noted(value)
	}
	return fitted(value, c)
}

func cqlTerm(name string, x *plan.Expr, t *types.Type) *eval.Expr {
	return eval.Custom(name, t, nil, func(run *eval.Run, _ []byte) []byte { return run.Source.(Writer).Default(run.Ctx, x) })
}

func (b *binder) planInsert(t *schema.Table, columns []*schema.Column) *plan.Plan {
	return b.use(build.Insert(build.NameOf(t), build.Names(columns)...))
}

// assign binds SET for the rows that keys name.
func (b *writeBinder) assign(k *block, keys []*eval.Expr) {
	var set RowStatement
	var named []*schema.Column
	var row []*eval.Expr
	for _, a := range b.st.Set {
		b.at = a.At
		c := b.columnOf(b.t, a.Column)
		if slices.Contains(named, c) {
			eval.FailAs("42601", "multiple assignments to the same column %s", c.Name)
		}
		named = append(named, c)
		if a.Place == 1 {
			row = k.assignedRow(a)
		}
		var value *eval.Expr
		if a.Place > 0 {
			value = k.assignedValue(row[a.Place-1], c)
		} else {
			value = k.assigned(a.Value, c)
		}
		switch {
		case c.Kind < schema.Static && dialect.MovableKeys.On(b.t) && b.t.CanMoveRows():
			if b.w.NewKey == nil {
				b.w.NewKey = slices.Clone(b.w.Current[:len(b.keys())])
			}
			b.w.NewKey[slices.Index(b.t.Columns, c)] = value
		case c.Kind < schema.Static:
			b.w.Same = append(b.w.Same, b.function("SAME", value, b.current(c)))
		default:
			set.Columns, set.Values = append(set.Columns, c), append(set.Values, value)
		}
	}
	if set.Columns == nil { // the row counts, and is returned
		b.w.Change = &RowStatement{}
		return
	}
	where := b.t.PartitionKey
	if slices.ContainsFunc(set.Columns, func(c *schema.Column) bool { return c.Kind == schema.Regular }) {
		where = b.keys()
	}
	b.w.Change = b.keyed(set, where, keys)
}
