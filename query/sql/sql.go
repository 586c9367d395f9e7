// Package sql turns SQL's queries into trees of query/sql/operators: names, types, subqueries made joins, and work moved down to the scans. It knows no network: rows
// come from a Source. It may import query/sql/syntax, query/sql/operators, query/cql/syntax, query/cql/plan, query/cql/build, query/wire and lower floors. Start reading at Prepare.
package sql

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of a statement.
const (
	MaxColumns = 10_000 // of all its tables and select lists
	MaxParts   = 256    // tables, subqueries and windows
)

// Statement is the Body of a plan. Immutable; the same text, hints and schema give the same one on every node.
type Statement struct {
	Root             operators.Node
	Columns          []*eval.Expr
	Scans            []*Scan
	Joins            []*Join
	Shuffles         []*Shuffle
	Hints            []*types.Type
	Cautions         Cautions
	Explain, Analyze bool
	JSON             bool     // EXPLAIN (FORMAT JSON)
	Locks            bool     // it has FOR UPDATE or FOR SHARE
	Effects          bool     // it calls a function that must not run twice, such as one that takes a lock
	Draws            bool     // it moves a sequence
	Groups           bool     // it has GROUP BY
	Write            *Write   // of INSERT, UPDATE and DELETE; it is in Root
	AllWrites        []*Write // those inside WITH, and then Write
	Compound         bool     // it has a write inside WITH
	ReadsLate        bool     // it scans a table after it has begun to write
	Copy             *Copy
	OneRow           *OneRow  // nil unless that is all it reads
	Into             *Into    // of CREATE TABLE … AS, which package ddl runs
	Views            []string // the definitions of those that it reads
	Functions        []string // the definitions of the user-defined aggregates that it calls
	JSONMarkers      []int    // the markers that become JSON values, and are texts only because nothing gives them a type

	Untyped     map[int]bool // all markers that are texts, or arrays of texts, only for that reason
	pathSteps   []int        // the markers without a type that follow -> or ->>
	conversions conversions

	Personal bool // it depends on more of its session than settings.Session.Shared

	// WarnsOfScans is set by the planner if the client has asked neither for SQL nor for ALLOW FILTERING.
	WarnsOfScans bool

	// What its runs on a node share: the plans of its reads, and whether the last has needed a snapshot.
	Reads sync.Map
	Pins  atomic.Bool
	// Cautious is how many more runs expect their tables to be written while they read.
	Cautious atomic.Int32

	columns []*eval.Expr // all, by their numbers
	layout  struct {
		sync.Once
		operators.Layout
	}
	origins struct {
		sync.Once
		list []Origin
	}
}

// Into is the table of a CREATE TABLE … PRIMARY KEY … AS outside a schema, where CQL defines the table.
type Into struct {
	Create       *plan.Plan
	Table, Query string // as SQL text
}

// TypesOf gives those of some columns, or fails.
func (s *Statement) TypesOf(columns eval.Set) (list []*types.Type) {
	if len(columns) > 1+MaxColumns/64 {
		eval.Failf("the request names more columns than a statement can have")
	}
	for _, c := range columns.List() {
		if c >= len(s.columns) {
			eval.Failf("the statement has no column %d", c)
		}
		list = append(list, s.columns[c].Type)
	}
	return list
}

// Layout returns that of Root.
func (s *Statement) Layout() operators.Layout {
	s.layout.Do(func() { s.layout.Layout = operators.LayoutOf(s.Root) })
	return s.layout.Layout
}

// Writes implements plan.SQL.
func (s *Statement) Writes() bool {
	return s.AllWrites != nil || s.Into != nil || s.Copy != nil && s.Copy.Insert != nil
}

// binder is one Prepare under way.
type binder struct {
	*Statement
	plan    *plan.Plan
	schema  *plan.Schema
	source  string
	at      int // what is being looked at, for errors
	markers []*eval.Expr
	loose   map[*eval.Expr]bool // texts, NULLs and markers, which take the type that their place asks for
	readers map[*operators.Shared]int
	perRow  []*operators.Shared // see closeDefinitions
	parts   int
	defines *syntax.From  // the innermost definition of WITH that is being bound
	written *schema.Table // by the write that is being bound
	nested  nestedWrites
	past    *Past    // the time at which tables are read here; nil: the present
	within  []string // the views that are

	rules  dialect.Rules // of the text that is being bound
	tested dialect.Rules // those that the binding has depended on

	matched     []tableColumn // see eval.Declared.Matching
	changesRows bool          // the statement can update or delete rows by a condition

	viewNames *viewBinding            // nil unless PinViews examines a view
	tables    *tableUses              // nil unless a view's text is to be rewritten
	labels    *labelFinder            // nil unless a label of an enum is to be renamed
	literals  map[*eval.Expr]*Literal // the strings of a formula or of a new view
	inSchema  bool                    // the text is an expression of a table's schema
	cqlInput  bool                    // the text is a view for which schema.HasCQLInput holds
	timed     bool                    // it has asked for the time
	exactFor  []exactParameter
}

func newBinder(text string, s *plan.Schema, keyspace string) *binder {
	b := &binder{Statement: &Statement{}, schema: s, source: text, loose: map[*eval.Expr]bool{}, readers: map[*operators.Shared]int{}}
	b.plan = &plan.Plan{Body: b.Statement, Kind: "SELECT", Catalog: s.Catalog, Session: keyspace, Qualified: true, Text: text}
	b.plan.Settings = s.Settings
	b.follow(dialect.OfSession(s.Settings))
	return b
}

// Prepare plans a parsed text. hints are the types of markers that the client knows. Errors are *wire.Error.
func Prepare(text string, parsed *syntax.Statement, s *plan.Schema, keyspace string, hints []*types.Type) (*plan.Plan, error) {
	return prepare(text, parsed, s, keyspace, hints, dialect.OfSession(s.Settings))
}

// PrepareFor is Prepare for a query without tables, whose values are meant for a table.
func PrepareFor(t *schema.Table, text string, parsed *syntax.Statement, s *plan.Schema, keyspace string) (*plan.Plan, error) {
	return prepare(text, parsed, s, keyspace, nil, RulesFor(s, t))
}

// RulesFor returns the rules of a session's SQL on a table, which need not exist yet.
func RulesFor(s *plan.Schema, t *schema.Table) dialect.Rules {
	return dialect.OfSession(s.Settings).In(s.Catalog.Keyspaces[t.Keyspace])
}

func prepare(
	text string, parsed *syntax.Statement, s *plan.Schema, keyspace string, hints []*types.Type, first dialect.Rules,
) (*plan.Plan, error) {
	bind := func(rules dialect.Rules) (*binder, error) {
		b := newBinder(text, s, keyspace)
		b.follow(rules)
		b.Explain, b.Analyze, b.Hints = parsed.Explain, parsed.Analyze, hints
		b.Locks, b.Compound = parsed.Locks, parsed.WritesInWith()
		b.plan.Hash = b.plan.HashIn(keyspace)
		return b, b.statement(parsed)
	}
	// Only binding finds the tables. If their rules differ from the session's in a way that mattered, it is repeated.
	mark := s.Memory.Used()
	b, err := bind(first)
	if rules := b.rulesOfTables(); parsed.View != nil || (rules^b.plan.Rules)&b.tested == 0 {
		b.plan.Rules = rules
	} else {
		s.Memory.ReleaseTo(mark)
		b, err = bind(rules)
	}
	if failed := s.Memory.Err(); failed != nil {
		return nil, plan.MemoryError(failed)
	}
	if err != nil {
		placed := wire.From(wire.CodeInvalid, err)
		placed.Message = (&syntax.Error{Source: text, At: min(b.at, len(text)), Message: err.Error()}).Error()
		return nil, placed
	}
	return b.plan, nil
}

func (b *binder) statement(st *syntax.Statement) (err error) {
	defer eval.Catch(&err)
	if st.View != nil {
		b.changeView(st)
		return nil
	}
	b.changesRows = changesRows(st)
	b.charge(exprBytes * len(st.Markers))
	for i := range st.Markers {
		m := &eval.Expr{Op: eval.OpParam, Type: text, Index: i}
		if b.loose[m] = i >= len(b.Hints) || b.Hints[i] == nil; !b.loose[m] {
			m.Type = b.Hints[i]
		}
		b.markers = append(b.markers, m)
	}
	var r relation
	switch {
	case st.Write != nil:
		var w *Write
		if w, r = b.write(st.Write, &scope{}); !b.Explain {
			b.Write, b.plan.Kind = w, w.Kind
		}
	case st.Copy != nil:
		r = b.copy(st)
	default:
		r = b.query(st.Query, &scope{})
	}
	switch {
	case st.Key != "":
		b.create(st, b.report(b.printed(r, false)))
	case b.Write != nil && !b.Write.Returns:
		b.plan.Columns = []plan.ColumnSpec{b.spec("rows", bigint)}
	case st.JSON:
		b.JSON, b.plan.Columns = true, []plan.ColumnSpec{b.spec("QUERY PLAN", eval.JSONText)}
	case st.Explain:
		b.plan.Columns = []plan.ColumnSpec{b.spec("plan", text)}
	default:
		r = b.report(b.printed(r, true))
		for _, f := range r.fields {
			b.plan.Columns = append(b.plan.Columns, b.spec(f.name, f.Type))
		}
	}
	if b.Compound {
		r.node = b.sequenceWrites(r)
	} else if w := b.Write; w != nil && w.Returns { // the commit follows the first page, so no later one may fail
		r.node, w.MayFailLate = b.materialized(r), !w.returnsStoredValues(r.node)
	}
	b.ReadsLate = b.AllWrites != nil && readsLate(r.node)
	b.Root, b.Columns = b.place(b.noteLateConditions(b.push(r.node, nil)), map[*operators.Shared]bool{}), r.exprs()
	b.OneRow = b.oneRow()
	if b.Write != nil && !b.Compound {
		b.Write.One = oneWriteOf(b.Statement)
	}
	b.findShuffles(b.Root, nil, false, map[operators.Node]bool{})
	for i, m := range b.markers {
		if b.noteUntyped(m); !m.Type.Equal(text) && !m.Type.Equal(eval.Texts) {
			delete(b.Untyped, i)
		}
		b.plan.Markers = append(b.plan.Markers, b.spec(cmp.Or(st.Markers[i], "p"+strconv.Itoa(i+1)), m.Type))
		b.plan.Places = append(b.plan.Places, plan.MarkerPlace{About: "marker " + strconv.Itoa(i+1)})
	}
	for _, m := range b.exactFor {
		b.plan.Markers[m.index].ExactFor = m.column
	}
	return nil
}

// spec names no table: drivers would take the table's columns for those of the result.
func (b *binder) spec(name string, t *types.Type) plan.ColumnSpec {
	if len(name) > 1024 {
		eval.FailAs(sqlstate.ProgramLimitExceeded, "a name may have at most 1024 bytes")
	}
	b.charge(t.Extent().Bytes())
	return plan.ColumnSpec{Name: strings.Clone(name), Type: t} // caches of metadata must not keep the whole text
}

// What binding is charged, in bytes.
const (
	exprBytes = 384 // a node of the syntax tree, and its Expr
	termBytes = 16  // each term below a function: later passes visit every use of a shared one
)

// charge reserves memory for the plan, or fails.
func (b *binder) charge(bytes int) { eval.Check(b.schema.Memory.Charge(bytes)) }

// check fails if planning has to stop. Loops that may run long without a charge call it.
func (b *binder) check() { eval.Check(b.schema.Memory.Check()) }

// must returns a plan of CQL, or fails with its error as one of SQL.
func must(p *plan.Plan, err error) *plan.Plan {
	if err != nil {
		refusal := sqlstate.Errorf(sqlstate.Of(err), "%s", dberr.WithoutPosition(messageOf(err)))
		eval.Fail(dberr.Of(err).Attach(refusal))
	}
	return p
}

// use plans CQL that the statement runs: who may not run that may not run this.
func (b *binder) use(st cql.Statement) *plan.Plan {
	return b.requires(must(build.Plan(st, b.schema, b.plan.Session)))
}

// requires adds the permissions and tables of a plan to the statement's.
func (b *binder) requires(p *plan.Plan) *plan.Plan {
	b.plan.Needs, b.plan.Tables, b.plan.Qualified = append(b.plan.Needs, p.Needs...), append(b.plan.Tables, p.Tables...), b.plan.Qualified && p.Qualified
	return p
}

// quote writes a name, or a path of them; empty ones are left out.
func quote(path ...string) string {
	var list []string
	for _, name := range path {
		if name != "" {
			list = append(list, `"`+strings.ReplaceAll(name, `"`, `""`)+`"`)
		}
	}
	return strings.Join(list, ".")
}

// QuoteColumns returns the quoted names of columns, with commas between them.
func QuoteColumns(columns []*schema.Column) string {
	var list []string
	for _, c := range columns {
		list = append(list, quote(c.Name))
	}
	return strings.Join(list, ", ")
}

func (b *binder) create(st *syntax.Statement, r relation) {
	if b.at = st.Into.At; len(b.markers) > 0 {
		eval.Failf("bind parameters are not allowed in CREATE TABLE … AS")
	}
	name := quote(st.Into.Keyspace, st.Into.Name)
	create := "CREATE TABLE " + name + " ("
	for _, f := range r.fields {
		t := f.Type
		if t.Kind == types.Counter {
			t = bigint
		}
		create += quote(f.name) + " " + t.String() + ", "
	}
	create += st.Key + ")" // the key is the client's text
	parsed, err := cql.ParseLimited(create, cql.Limits{Memory: b.schema.Memory})
	must(nil, err)
	p := b.requires(must(plan.Prepare(parsed, b.schema, b.plan.Session)))
	p.Text, b.plan.Kind = create, p.Kind
	b.Into = &Into{Create: p, Table: name, Query: b.source[st.Query.At:st.End]}
}

// column makes a new one.
func (b *binder) column(name string, t *types.Type) *eval.Expr {
	if len(b.columns) == MaxColumns {
		eval.FailAs(sqlstate.ProgramLimitExceeded,
			"a statement may have at most %d columns across all its tables and select lists", MaxColumns)
	}
	b.charge(exprBytes + len(name) + t.Extent().Bytes())
	b.columns = append(b.columns, eval.Column(len(b.columns), name, t))
	return b.columns[len(b.columns)-1]
}

func (b *binder) columnsOf(s eval.Set) (list []*eval.Expr) {
	for _, c := range s.List() {
		list = append(list, b.columns[c])
	}
	return list
}

func (b *binder) countPart() {
	if b.parts++; b.parts > MaxParts {
		eval.FailAs(sqlstate.ProgramLimitExceeded,
			"a statement may have at most %d tables, subqueries and windows", MaxParts)
	}
}

func messageOf(err error) string {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Message
	}
	return err.Error()
}
