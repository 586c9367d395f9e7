package sql

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Sequences is what the functions of sequences need of Run.Host. The methods are those of exec.Executor.
type Sequences interface {
	drawer
	SetSequence(ctx context.Context, t *schema.Table, c *schema.Column, n int64, called bool) error
	SequencePosition(ctx context.Context, t *schema.Table, c *schema.Column) (last int64, called bool, err error)
	// Allow checks a permission of the role that runs the query.
	Allow(need plan.Need) error
}

// drawer is the Run.Host of a formula.
type drawer interface {
	NextValue(t *schema.Table, c *schema.Column) (int64, error)
}

// sequence is one of CREATE SEQUENCE, which has no column, or that of a serial or identity column.
type sequence struct {
	table  *schema.Table
	column *schema.Column
}

func init() {
	for _, name := range []string{"nextval", "currval", "setval"} {
		constructs[name] = (*block).sequenceCall
	}
	constructs["lastval"] = func(k *block, e *syntax.Expr) *eval.Expr {
		takes(e.Text, len(e.Args), 0, 0)
		return k.lastDrawn(e.Text, func(*eval.Run, []*eval.Vector, int) string { return "" })
	}
}

// FindSequence returns the sequence with a name in a session whose keyspace is given. The table is nil if there is none.
func FindSequence(s *plan.Schema, session string, f *syntax.From) (*schema.Table, *schema.Column) {
	keyspace, _ := s.KeyspaceOf(f.Database, f.Keyspace) // without its database, it has no keyspace
	if f.Keyspace == "" {
		keyspace = s.ResolveSequence(session, f.Name)
	}
	if k, ok := s.Catalog.Keyspace(keyspace); ok {
		return plan.FindSequence(k, f.Name)
	}
	return nil, nil
}

func sequenceNamed(s *plan.Schema, session, name string) (q sequence) {
	if f, bad := syntax.ParseName(name); bad == nil {
		q.table, q.column = FindSequence(s, session, f)
		if q.table == nil && s.Catalog.DatabaseOf(session) != "" { // CREATE SEQUENCE may have truncated the name
			f.Name = syntax.Truncate(f.Name, syntax.MaxName)
			q.table, q.column = FindSequence(s, session, f)
		}
	}
	if q.table == nil {
		eval.FailAs(sqlstate.UndefinedTable, "sequence %.200q does not exist", name)
	}
	return q
}

// SequenceIn returns the name in nextval('name') or nextval('name'::regclass), or "" for any other expression.
func SequenceIn(e *syntax.Expr) string {
	if e.Kind != syntax.Call || e.Text != "nextval" || len(e.Args) != 1 {
		return ""
	}
	return literalName(e.Args[0])
}

func literalName(e *syntax.Expr) string {
	for e.Kind == syntax.Cast && (e.Text == "regclass" || e.Text == "text") {
		e = e.Args[0]
	}
	if e.Kind == syntax.String {
		return e.Text
	}
	return ""
}

func (q sequence) need(catalog *schema.Catalog, may schema.Permissions) plan.Need {
	return plan.Need{May: may, On: plan.SequenceResource(catalog, q.table, q.column)}
}

// sequencePrivileges has for each function the privileges of which it requires one.
var sequencePrivileges = map[string]schema.Permissions{
	"nextval": plan.MayDraw, "setval": schema.MayUpdate, "currval": schema.MayUse | schema.MaySelect | schema.MayModify,
}

// id is what a session remembers the sequence's last number by.
func (q sequence) id() string {
	if q.column == nil {
		return string(q.table.ID[:])
	}
	return fmt.Sprint(string(q.table.ID[:]), q.column.Ref())
}

// KeepCurrval gives the session's currval of a column's sequence to the sequence that replaces it.
func KeepCurrval(ctx context.Context, t *schema.Table, c *schema.Column, newTable *schema.Table, newColumn *schema.Column) {
	backend := settings.BackendOf(ctx)
	if backend == nil {
		return
	}
	if n, ok := backend.Drawn(sequence{t, c}.id()); ok {
		lastval, _ := backend.Drawn("")
		backend.Drew(sequence{newTable, newColumn}.id(), n)
		backend.Drew("", lastval)
	}
}

func (q sequence) note(x *eval.Run, n int64) int64 {
	if x.Backend != nil {
		x.Backend.Drew(q.id(), n)
	}
	return n
}

// noted has the session remember the numbers that a column's default takes.
func (q sequence) noted(number *eval.Expr) *eval.Expr {
	return eval.Custom("nextval", number.Type, number, func(x *eval.Run, v []byte) []byte {
		q.note(x, types.Integer(v))
		return v
	})
}

// lastDrawn binds currval or lastval. id returns what the session remembers the number by.
func (k *block) lastDrawn(name string, id func(*eval.Run, []*eval.Vector, int) string, args ...*eval.Expr) *eval.Expr {
	read := func(required bool) *eval.Expr {
		return eval.EffectFunction(name, bigint, func(x *eval.Run, args []*eval.Vector, i int) any {
			if x.Backend != nil {
				if n, ok := x.Backend.Drawn(id(x, args, i)); ok {
					return n
				}
			}
			if required {
				eval.FailAs(sqlstate.NotInPrerequisiteState, "the sequence has not given a number in this session yet")
			}
			return nil
		}, args...)
	}
	switch w := k.returns; {
	case w == nil:
	case w.w.Change != nil && eval.AnyEffects(slices.Concat(w.w.Change.Values, w.w.NewKey)...):
		w.w.InSteps = true
	case w.w.Kind == "INSERT" && eval.ColumnsOf(args...).Empty(): // all its rows have their numbers before the first is written
		var ofRow *eval.Expr
		w.input, ofRow = k.computed(w.input, read(false))
		return eval.Form(eval.OpCoalesce, bigint, ofRow, read(true))
	}
	return read(true)
}

// sequenceCall binds nextval, currval and setval.
func (k *block) sequenceCall(e *syntax.Expr) *eval.Expr {
	if len(e.Args) == 0 { // CQL's term for a default
		return nil
	}
	signatures := [][]*types.Type{{text}}
	if e.Text == "setval" {
		signatures = [][]*types.Type{{text, bigint}, {text, bigint, boolean}}
	}
	find, name := k.findSequence(e)
	args := append([]*eval.Expr{name}, k.exprs(e.Args[1:])...)
	k.at = e.At
	k.overload(e.Text, signatures, args)
	if k.Effects = true; e.Text == "currval" {
		return k.lastDrawn(e.Text, func(x *eval.Run, args []*eval.Vector, i int) string { return find(x, args[0].S[i]).id() }, args...)
	}
	k.Draws, k.returns = true, nil // the rest of RETURNING sees this number
	return eval.EffectFunction(e.Text, bigint, func(x *eval.Run, args []*eval.Vector, i int) any {
		switch q := find(x, args[0].S[i]); e.Text {
		case "nextval":
			return q.note(x, eval.Must(x.Host.(drawer).NextValue(q.table, q.column)))
		default:
			n, called := args[1].I[i], len(args) == 2 || args[2].I[i] != 0
			if eval.Check(x.Host.(Sequences).SetSequence(x.Ctx, q.table, q.column, n, called)); called {
				q.note(x, n)
			}
			return n
		}
	}, args...)
}

// findSequence binds the first argument of a call. A name that is no literal is looked up when the statement runs.
func (k *block) findSequence(e *syntax.Expr) (find func(x *eval.Run, name string) sequence, name *eval.Expr) {
	literal, names, session := literalName(e.Args[0]), *k.schema, k.plan.Session
	if k.plan.Qualified = false; k.inSchema && (literal == "" || e.Text != "nextval") {
		eval.FailAs(sqlstate.FeatureNotSupported, "a table's schema can use a sequence only as nextval('name')")
	}
	if literal != "" {
		q := sequenceNamed(&names, session, literal)
		k.plan.Needs = append(k.plan.Needs, q.need(names.Catalog, sequencePrivileges[e.Text]))
		k.noteSequence(q)
		return func(*eval.Run, string) sequence { return q }, constant(text, literal)
	}
	if name = k.expr(e.Args[0]); !name.Type.IsText() {
		name = k.convert(name, eval.RegClass)
	}
	names.Memory, k.Personal = nil, true
	return func(x *eval.Run, name string) sequence {
		q := sequenceNamed(&names, session, name)
		eval.Check(x.Host.(Sequences).Allow(q.need(names.Catalog, sequencePrivileges[e.Text])))
		return q
	}, k.convert(name, text)
}

func (b *binder) noteSequence(q sequence) {
	if q.column == nil {
		b.noteObject(plan.Object{Keyspace: q.table.Keyspace, Name: q.table.Name})
	} else if !slices.Contains(b.plan.Numbered, q.table) {
		b.plan.Numbered = append(b.plan.Numbered, q.table)
	}
}

// sequenceRow gives the one row of a sequence; false: f names none.
func (b *binder) sequenceRow(f *syntax.From) (relation, bool) {
	if t, ok := b.schema.Catalog.Table(b.keyspaceOf(f), f.Name); ok && !t.Options.IsSequence() {
		return relation{}, false
	}
	var q sequence
	if q.table, q.column = FindSequence(b.schema, b.plan.Session, f); q.table == nil {
		return relation{}, false
	}
	b.noteTable(f, q.table.Keyspace)
	b.plan.Needs, b.plan.Qualified = append(b.plan.Needs, q.need(b.schema.Catalog, schema.MaySelect)), false
	position := eval.Custom("position", types.BlobType, nil, func(x *eval.Run, _ []byte) []byte {
		last, called, err := x.Host.(Sequences).SequencePosition(x.Ctx, q.table, q.column)
		eval.Check(err)
		return types.AppendBool(types.AppendInt64(nil, last), called)
	})
	node, position := b.computed(&operators.One{}, position)
	part := func(name string, t *types.Type, from, to int) field {
		return field{name: name, Expr: eval.Custom(name, t, position, func(_ *eval.Run, v []byte) []byte { return v[from:to] })}
	}
	fields := []field{part("last_value", bigint, 0, 8), {name: "log_cnt", Expr: eval.Integer(0)}, part("is_called", boolean, 8, 9)}
	return b.project(relation{node, fields}), true
}
