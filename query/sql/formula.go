package sql

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file binds the expressions of a table's schema: defaults, CHECK constraints, generated columns and indexes.

// CompileFormula is the plan.FormulaCompiler.
func CompileFormula(s *plan.Schema, t *schema.Table, text string, as *schema.Column) (*plan.Formula, error) {
	f, err := BindFormula(s, t, text, as)
	if err != nil {
		return nil, err
	}
	return &plan.Formula{Type: f.value.Type, Needs: f.Needs, Eval: f.eval}, nil
}

// Formula is a bound expression of a table's schema. Immutable.
type Formula struct {
	Immutable bool          // its value depends on nothing but its row
	Volatile  bool          // its value may change within one statement
	Needs     []plan.Need   // of whoever declares it
	Objects   []plan.Object // that it names
	Literals  []Literal     // whose values depend on the session that declares it, in their order

	value   *eval.Expr
	columns []*schema.Column // by their numbers in value
}

// Literal is a string in an expression that stands for a time, or for bytes and has 0x.
type Literal struct {
	At, End  int
	Type     *types.Type
	Relative bool // such as 'today'
}

// IsBytes reports whether the literal stands for bytes, or for an array of them.
func (l Literal) IsBytes() bool { return l.Type != nil && holdsBytes(l.Type) }

// ForFormulas returns a schema with the settings under which the expressions of tables are evaluated, whoever writes.
func ForFormulas(s *plan.Schema) *plan.Schema {
	names := *s
	names.Written, names.Settings = false, &settings.Session{Postgres: true, Database: settings.DefaultDatabase}
	return &names
}

// BindFormula is CompileFormula with more results. Errors are *wire.Error.
func BindFormula(s *plan.Schema, t *schema.Table, text string, as *schema.Column) (*Formula, error) {
	return bindFormula(s, t, text, as, nil)
}

func bindFormula(s *plan.Schema, t *schema.Table, text string, as *schema.Column, labels *labelFinder) (f *Formula, err error) {
	b := newBinder(text, ForFormulas(s), t.Keyspace)
	b.labels = labels
	defer func() {
		if err != nil {
			err = wire.From(wire.CodeInvalid, err)
		}
	}()
	defer eval.Catch(&err)
	f, b.written, b.literals = &Formula{columns: t.Declared()}, t, map[*eval.Expr]*Literal{}
	var r relation
	for _, c := range f.columns {
		e := b.column(c.Name, ColumnType(c))
		e.Declared, r.fields = declaredOf(t, c), append(r.fields, field{Expr: e, name: c.Name})
	}
	f.value = b.bindStored(t, text, b.withArrays(r, t).fields)
	if as != nil && !b.loose[f.value] && !Assignable(f.value.Type, ColumnType(as)) {
		eval.FailAs(sqlstate.DatatypeMismatch, "%s is of type %s, but %s is required", text, eval.TypeName(f.value.Type),
			eval.TypeName(ColumnType(as)))
	}
	if f.Volatile = f.value.Volatile(); as != nil {
		labels.noteValues(declaredOf(t, as).Enum, f.value)
		f.value = b.toColumn(f.value, as)
	}
	f.Immutable, f.Needs = !f.Volatile && !b.timed && !b.Personal && !dependsOnZone(f.value), b.plan.Needs
	f.Objects = b.plan.Objects
	for _, l := range b.literals {
		if l.Relative || l.Type != nil && isInstant(l.Type) && s.Settings.Zone() != time.UTC ||
			l.IsBytes() && RulesFor(s, t).Has(dialect.PostgresInput) {
			f.Literals = append(f.Literals, *l)
		}
	}
	slices.SortFunc(f.Literals, func(a, b Literal) int { return a.At - b.At })
	f.Literals = slices.CompactFunc(f.Literals, func(a, b Literal) bool { return a.At == b.At })
	return f, nil
}

// WithoutHexStrings returns the text of a table's stored expression in a form that a statement can declare again. A string
// of bytes such as '0x41' is hexadecimal in a stored text, and not in a statement on a database's table.
func WithoutHexStrings(catalog *schema.Catalog, t *schema.Table, text string, as *schema.Column) (_ string, err error) {
	if !strings.Contains(strings.ToLower(text), "0x") {
		return text, nil
	}
	names := &plan.Schema{Catalog: catalog}
	f, err := BindFormula(names, t, text, as)
	if err != nil {
		return "", err
	}
	defer eval.Catch(&err)
	for _, l := range slices.Backward(f.Literals) {
		if e, bad := syntax.ParseExpr(text[l.At:l.End]); l.IsBytes() && bad == nil {
			value := eval.Constant(l.Type, eval.Input{Zone: time.UTC}.Parse(l.Type, e.Text).Value(0))
			x := &eval.Run{Ctx: context.Background(), Pool: formulaMemory}
			written := x.Scalar(newBinder("", ForFormulas(names), t.Keyspace).convert(value, types.VarcharType)).S[0]
			x.Close()
			text = text[:l.At] + types.QuoteString(written) + text[l.End:]
		}
	}
	return text, nil
}

// formulaMemory has no limit for operators, because a formula has none. Its values are charged to the request.
var formulaMemory = &eval.Pool{Query: math.MaxInt64, Total: math.MaxInt64}

func (f *Formula) eval(r *plan.Row, sources *plan.Sources, memory *budget.Meter) (value []byte, err error) {
	defer func() {
		if errors.Is(err, eval.ErrMemory) || errors.Is(err, eval.ErrBusy) {
			err = plan.MemoryError(err)
		} else if err != nil {
			err = wire.From(wire.CodeInvalid, sqlstate.Default(sqlstate.DataException, err))
		}
	}()
	defer eval.Catch(&err)
	now := sources.Now()
	x := &eval.Run{Ctx: context.Background(), Pool: formulaMemory, Now: now, Began: now, Host: drawsFrom{sources}}
	x.ChargeBeside(memory)
	defer x.Close()
	row := eval.NewBatch(1, 0)
	for _, i := range f.value.Columns().List() {
		row.Put(i, eval.ValueOf(ColumnType(f.columns[i]), r.Value(0, f.columns[i])))
	}
	return x.Eval(f.value, row).Value(0), nil
}

type drawsFrom struct{ sources *plan.Sources }

func (d drawsFrom) NextValue(t *schema.Table, c *schema.Column) (int64, error) {
	return d.sources.Next(t, c)
}

// ofSchema is bindStored inside a statement, which requires no permission for it.
func (b *binder) ofSchema(t *schema.Table, text string, fields []field) *eval.Expr {
	needs, at := b.plan.Needs, b.at
	defer func() { b.plan.Needs, b.at = needs, at }()
	return b.bindStored(t, text, fields)
}

// bindStored binds an expression of a table's schema. fields begin with the table's columns.
func (b *binder) bindStored(t *schema.Table, text string, fields []field) *eval.Expr {
	e, bad := syntax.ParseExpr(text)
	if bad != nil {
		eval.FailAs(sqlstate.SyntaxError, "%s", bad.Message)
	}
	if e.Has(func(part *syntax.Expr) bool { return part.Query != nil }) {
		eval.FailAs(sqlstate.FeatureNotSupported, "a default, a constraint or an index cannot have a subquery")
	}
	defer b.inside(t.Keyspace)()
	defer func(source string, inSchema bool) { b.source, b.inSchema = source, inSchema }(b.source, b.inSchema)
	b.source, b.inSchema = text, true
	return b.newBlock(relation{&operators.One{}, fields[:min(len(fields), len(t.Declared()))]}, &scope{}).expr(e)
}

// withGenerated returns the fields of the written row with the expressions of its generated columns, which the transaction
// computes only after the statement has seen the row.
func (b *writeBinder) withGenerated(fields []field) []field {
	if b.t.Constraints.Generated == nil || b.st.Kind == "DELETE" {
		return fields
	}
	computed := slices.Clone(fields)
	for i, c := range b.t.Star() {
		if e := b.t.Constraints.GenerationOf(c); e != nil {
			computed[i].Expr = b.toColumn(b.ofSchema(b.t, e.SQL(b.t), unscanned(fields)), c)
		}
	}
	return computed
}
