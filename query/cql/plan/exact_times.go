package plan

import (
	"regexp"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A timestamp column that keeps milliseconds drops finer digits, and a condition on it drops them too. In a key that
// would make one row of several, so a write of such digits to a key is refused. Whoever converts a client's time to
// milliseconds checks it: the compiler a literal, and the protocol's server a bind parameter (ColumnSpec.ExactFor).

// DeclaresPrecision reports a column such as timestamp(3). As in PostgreSQL, it rounds what is written, also in a key,
// and is compared with all digits of a value.
func DeclaresPrecision(c *schema.Column) bool {
	_, modifiers, _ := c.TypeName()
	return len(modifiers) > 0
}

// NeedsExactTimes reports whether a column keeps milliseconds and tells rows apart.
func NeedsExactTimes(t *schema.Table, c *schema.Column) bool {
	if !c.Type.Contains(types.Timestamp) || DeclaresPrecision(c) {
		return false
	}
	covers := func(x *schema.Index) bool { return slices.Contains(x.Unique.Columns, c.Name) }
	return c.Kind < schema.Static || slices.ContainsFunc(t.Indexes.Unique(), covers)
}

var finerTime = regexp.MustCompile(`:\d\d\.\d{3}0*[1-9]`)

// HasFinerTime reports whether a text has a time with digits below a millisecond.
func HasFinerTime(text []byte) bool { return finerTime.Match(text) }

// FinerTimeError is the refusal of such a time for a column for which NeedsExactTimes holds.
func FinerTimeError(column string) error {
	return wire.Errorf(wire.CodeInvalid, "Column %s keeps milliseconds, and is part of a primary key or a unique index, "+
		"so a finer time could replace another row. Round the time first, as with date_trunc('milliseconds', …), or "+
		"use a table of a database, which keeps microseconds", column).WithState(sqlstate.DatetimeFieldOverflow)
}

// requireExactTimes checks the literals that the statement's writes give to keys, and marks such bind parameters.
func (p *Plan) requireExactTimes() (err error) {
	for _, w := range p.Writes() {
		if w.JSON != nil || !w.Inserts && !w.Updates {
			continue
		}
		require := func(c *schema.Column, values ...*Expr) {
			if err == nil && NeedsExactTimes(w.Table, c) {
				err = p.requireExact(c, values)
			}
		}
		for _, cell := range w.Cells {
			require(cell.Column, cell.Value)
		}
		relations := slices.Clone(w.Where.Keys)
		for i := range w.Where.Clustering {
			relations = append(relations, w.Where.Clustering[i].Relations...)
		}
		for _, r := range relations {
			for i, c := range r.Columns {
				require(c, r.valuesOf(i)...)
			}
		}
	}
	return err
}

// valuesOf returns the expressions that have values for the relation's i-th column. Some of them are nil.
func (r *Relation) valuesOf(i int) []*Expr {
	values := []*Expr{r.ListOf}
	for _, o := range append([]Operand{r.Operand}, r.List...) {
		if values = append(values, o.Whole); i < len(o.Parts) {
			values = append(values, o.Parts[i])
		}
	}
	return values
}

func (p *Plan) requireExact(c *schema.Column, values []*Expr) error {
	for _, x := range values {
		switch {
		case x == nil:
		case x.rounded, x.Op == OpCall && x.Func.Name == "fromjson" && HasFinerTime(x.Args[0].Value):
			return FinerTimeError(c.Name)
		case x.Op == OpCall && x.Func.Name == "fromjson" && x.Type.Contains(types.Timestamp):
			x.Func = withExactTimes(*x.Func, c)
		case x.Op == OpMarker:
			p.Markers[x.Index].ExactFor = c.Name
		case x.Op == OpCall && !x.Type.Contains(types.Timestamp): // such as to_date, which drops more on purpose
		default:
			if err := p.requireExact(c, x.Args); err != nil {
				return err
			}
		}
	}
	return nil
}

// withExactTimes returns a from_json that checks its text when it runs.
func withExactTimes(f Function, c *schema.Column) *Function {
	decode := f.Call
	f.Call = func(env *Env, e *Expr, args [][]byte) ([]byte, error) {
		if HasFinerTime(args[0]) {
			return nil, FinerTimeError(c.Name)
		}
		return decode(env, e, args)
	}
	return &f
}

// losesDigits reports whether a literal is finer than its type.
func losesDigits(e *cql.Constant, t *types.Type) bool {
	return t.Kind == types.Timestamp && e.Type == cql.String && HasFinerTime([]byte(e.Text))
}
