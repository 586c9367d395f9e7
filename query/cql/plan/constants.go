package plan

import (
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// CQL and SQL accept some of the same constants, and give them different values: 7/2 for a double, log(100), or
// '20240102' for a date. This file finds such constants, so that the planner can let the table decide.

// Term is a constant in a client's CQL to which SQL may give another value.
type Term struct {
	Text   string
	Table  *schema.Table
	Column *schema.Column // that it is written to, or compared with
	Value  []byte         // in CQL; only TermOf sets it
}

// valueOf is expr for a value that is written to a column, or compared with it. want is the column's type, unless the
// value stands for a part of the column.
func (c *compiler) valueOf(e cql.Expr, col *schema.Column, want *types.Type, name string) (*Expr, error) {
	x, err := c.expr(e, want, name)
	if err != nil || c.schema.Decide == nil || want != col.Type || !mayDiffer(e, want) {
		return x, err
	}
	if value := c.schema.Decide(Term{Text: e.String(), Table: c.table, Column: col}); value != nil {
		return &Expr{Op: OpConst, Type: want, Value: value, Name: name, at: x.at}, nil
	}
	return x, nil
}

// TermOf reads a text of SQL as a constant of CQL for a column. Its Value is nil unless SQL may give it another.
func TermOf(text string, t *schema.Table, col *schema.Column, s *Schema) Term {
	term := Term{Text: text, Table: t, Column: col}
	if e, err := cql.ParseTerm(text); err == nil && mayDiffer(e, col.Type) {
		c := &compiler{schema: builtInsOnly, plan: &Plan{}}
		if x, err := c.expr(e, col.Type, col.Name); err == nil {
			term.Value, _ = x.Eval(&Env{Scratch: s.Memory}) // What CQL refuses has only SQL's meaning.
		}
	}
	return term
}

// mayDiffer reports whether a term is a constant whose value as a type may depend on the language.
func mayDiffer(e cql.Expr, t *types.Type) bool {
	literal, ok := e.(*cql.Constant)
	switch {
	case !ok:
		return len(t.Elems) == 0 && isComputedConstant(e)
	case literal.Type == cql.String:
		return t.IsMicros() || kindOf(t, types.Date, types.Time, types.Timestamp, types.Duration, types.Inet)
	}
	return kindOf(t, types.Float, types.Double) && strings.HasPrefix(literal.Text, "-") && strings.Trim(literal.Text, "-0.") == ""
}

// sharedFunctions are the functions of numbers that both languages have.
var sharedFunctions = []string{"abs", "exp", "log", "log10", "round"}

// isComputedConstant reports whether a term has only literals, arithmetic, casts and sharedFunctions.
func isComputedConstant(e cql.Expr) bool {
	switch e := e.(type) {
	case *cql.Constant:
		return true
	case *cql.Binary:
		return isComputedConstant(e.Left) && isComputedConstant(e.Right)
	case *cql.Negate:
		return isComputedConstant(e.Value)
	case *cql.Cast:
		return isComputedConstant(e.Value)
	case *cql.TupleLiteral: // one element is a term in parentheses
		return len(e.Elems) == 1 && isComputedConstant(e.Elems[0])
	case *cql.Call:
		return e.Name.Keyspace == "" && slices.Contains(sharedFunctions, e.Name.Name) && len(e.Args) == 1 &&
			isComputedConstant(e.Args[0])
	}
	return false
}

// ValuesOf returns the values that constants would have in the places of the plan's bind markers (cql.AppendShape). It
// returns nil unless the plan reads one row or is a plain write, and each constant means just what its value does.
func (p *Plan) ValuesOf(constants []cql.Constant) [][]byte {
	var t *schema.Table
	if w, ok := p.Body.(*Write); ok && w.Plain() {
		t = w.Table
	} else if sel, ok := p.Body.(*Select); ok && sel.OneRow() {
		t = sel.Table
	}
	if t == nil || dialect.SQLConstants.On(t) || len(constants) != len(p.Markers) {
		return nil
	}
	values := make([][]byte, len(constants))
	for i := range constants {
		c, want := &constants[i], p.Markers[i].Type
		if !slices.Contains(accepts[want.Kind], c.Type) || want.HasJSON() || want.IsMicros() || losesDigits(c, want) {
			return nil
		}
		value, err := want.ParseText(c.Text)
		if err != nil {
			return nil
		}
		values[i] = notNil(value)
	}
	return values
}
