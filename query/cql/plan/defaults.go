package plan

import (
	"errors"
	"fmt"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Defaults, lengths and precisions are part of the plan of a write, so they hold for every protocol and for SQL, whose
// writes are planned as CQL. A default is for a column that an INSERT omits. A value that is bound as unset leaves the
// column as it is, so tools can copy rows exactly.

// builtInsOnly is where the functions of a default are looked up: a user's function could be replaced or dropped.
var builtInsOnly = &Schema{Catalog: schema.Empty()}

// DefaultOf compiles a column's default, which is evaluated for each row. It returns nil if there is none.
func DefaultOf(col *schema.Column) (*Expr, error) {
	if col.Default == "" {
		return nil, nil
	}
	if _, ok := SequenceOf(col); ok {
		return nextValue(nil, col)
	}
	if text, ok := col.SQLDefault(); ok {
		return sqlDefault(nil, nil, col, text)
	}
	term, err := cql.ParseTerm(col.Default)
	if err != nil {
		return nil, fmt.Errorf("invalid DEFAULT of column %s: %w", col.Name, err)
	}
	c := &compiler{schema: builtInsOnly, plan: &Plan{}}
	x, err := c.expr(term, col.Type, col.Name)
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return nil, fmt.Errorf("invalid DEFAULT of column %s: %s", col.Name, dberr.WithoutPosition(refusal.Message))
	}
	return x, err
}

// FitError gives an error of schema.Column.Fit its SQLSTATE.
func FitError(err error) error {
	switch {
	case errors.Is(err, schema.ErrTooLong):
		return sqlstate.With(sqlstate.StringTooLong, err)
	case errors.Is(err, schema.ErrLabel):
		return sqlstate.With(sqlstate.InvalidTextRepresentation, err)
	case errors.Is(err, schema.ErrOverflow):
		return sqlstate.With(sqlstate.NumericValueOutOfRange, err)
	}
	return err
}

// fitted returns the value of a column as its declared length or precision keeps it.
func fitted(col *schema.Column, x *Expr) *Expr {
	if !col.HasLimit() {
		return x
	}
	fit := col.Fitter()
	f := &Function{Name: col.SQLType, Call: func(_ *Env, _ *Expr, args [][]byte) ([]byte, error) { return fit(args[0]) }}
	return &Expr{Op: OpFit, Type: x.Type, Args: []*Expr{x}, Func: f, Name: x.Name, at: x.at, about: x.about}
}

func (e *Expr) fit(env *Env) ([]byte, error) {
	v, err := e.Args[0].Eval(env)
	if err != nil || v == nil || IsUnset(v) {
		return v, err
	}
	if v, err = e.Func.Call(env, e, [][]byte{v}); err != nil {
		return nil, wire.From(wire.CodeInvalid, FitError(err))
	}
	return v, env.Charge(len(v))
}

// routed returns the expression whose value a driver can route by. Fitting changes a text only by trailing spaces,
// and a float only if it is -0 or NaN.
func (e *Expr) routed() *Expr {
	if e.Op == OpFit && (e.Type.IsText() || kindOf(e.Type, types.Float, types.Double)) {
		return e.Args[0]
	}
	return e
}

// limitCheck holds the key that an UPDATE names to its declared type: the row is created if it does not exist.
func limitCheck(col *schema.Column, at cql.Pos) Check {
	fit := col.Fitter()
	passes := func(v []byte) bool {
		kept, err := fit(v)
		return err == nil && col.Type.Compare(kept, v) == 0
	}
	return Check{Column: col, Text: "of its type " + col.SQLType, Passes: passes, At: at}
}

// give puts a column's value into an INSERT: a cell, or a relation that is appended to keys.
func (w *Write) give(keys []*Relation, col *schema.Column, x *Expr, place cql.Node) []*Relation {
	switch x = fitted(col, x); col.Kind {
	case schema.PartitionKey, schema.Clustering:
		return append(keys, &Relation{Columns: []*schema.Column{col}, Op: cql.Eq, Operand: Operand{Parts: []*Expr{x}}, Field: -1, text: place})
	case schema.Static:
		w.Statics = append(w.Statics, Cell{Column: col, Value: x})
	default:
		w.Cells = append(w.Cells, Cell{Column: col, Value: x})
	}
	return keys
}

// giveDefaults gives the columns that an INSERT omits their defaults. An INSERT of only static columns writes no row.
func (c *compiler) giveDefaults(w *Write, keys []*Relation, given func(*schema.Column) bool, place cql.Node) ([]*Relation, error) {
	noRow := len(w.Statics) > 0 && len(w.Cells) == 0 && !slices.ContainsFunc(w.Table.Clustering, given)
	for _, col := range w.Table.Columns {
		if col.Default == "" || given(col) || noRow && col.Kind != schema.PartitionKey {
			continue
		}
		if err := c.charge(exprBytes + len(col.Default)); err != nil {
			return nil, err
		}
		// Like a user's function, these take time and give another result each time.
		_, isSQL := col.SQLDefault()
		if _, ok := SequenceOf(col); ok || isSQL {
			c.plan.Calls = true
		}
		x, err := DefaultIn(c.schema, w.Table, col)
		if err != nil {
			return nil, at(place, "%v", err)
		}
		c.plan.Needs = append(c.plan.Needs, DefaultNeeds(c.schema, w.Table, col)...)
		w.GeneratesKey = w.GeneratesKey || IsNumberedKey(w.Table, col)
		w.AddsRows = w.AddsRows || IsFreshKey(w.Table, col)
		keys = w.give(keys, col, c.withOneFloat(x, col), place)
	}
	return keys, nil
}

// IsFreshKey reports whether a column's default gives each row a key of its own, and the rows share no static columns.
func IsFreshKey(t *schema.Table, col *schema.Column) bool {
	return len(t.Statics) == 0 && (IsNumberedKey(t, col) || col.Kind < schema.Static && col.Default == "uuid()")
}
