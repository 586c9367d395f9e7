package ddl

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// newDatabase returns an engine that is connected to the database app, and has run some statements there.
// Its queries return no rows, so it cannot compute a constant DEFAULT. The tests use length() instead.
func newDatabase(t *testing.T, statements ...string) *testEngine {
	t.Helper()
	e := &testEngine{t: t}
	e.schema = plan.Schema{Catalog: schema.Empty(), Memory: budget.NewMeter(t.Context(), nil)}
	e.schema.CompileFormula = sql.CompileFormula
	e.must("CREATE DATABASE app")
	e.schema.Settings = (&settings.Session{Postgres: true}).Inside("app")
	for _, text := range statements {
		if strings.HasPrefix(text, "CREATE VIEW") {
			e.createView(text)
		} else {
			e.must(text)
		}
	}
	return e
}

// createView runs a CREATE VIEW, which package sql plans.
func (e *testEngine) createView(text string) {
	e.t.Helper()
	p, err := planIn(e.Schema(), "app", text)
	if err == nil {
		_, err = e.Run(e.t.Context(), p, &exec.Params{})
	}
	if err != nil {
		e.t.Fatalf("%s: %v", text, err)
	}
}

// fork returns an engine with the same catalog, whose changes e does not see.
func (e *testEngine) fork() *testEngine { return &testEngine{t: e.t, dryEngine: e.dryEngine} }

// stateOf returns the SQLSTATE of an error. Errors of the catalog have only a reason, which a session translates.
func stateOf(err error) string {
	return cmp.Or(sqlstate.Of(err), map[dberr.Reason]string{
		dberr.UndefinedColumn:  sqlstate.UndefinedColumn,
		dberr.UndefinedType:    sqlstate.UndefinedObject,
		dberr.DuplicateColumn:  sqlstate.DuplicateColumn,
		dberr.DuplicateIndex:   sqlstate.DuplicateTable,
		dberr.DuplicateObject:  sqlstate.DuplicateObject,
		dberr.DependentObjects: sqlstate.DependentObjects,
	}[dberr.Of(err).Reason])
}

// objects returns a line for each column, constraint, index, sequence, enum and view of the schema public.
func (e *testEngine) objects() (lines []string) {
	k := e.schema.Catalog.Keyspaces["app"]
	for t := range k.Tables.All() {
		if t.Options.IsSequence() {
			lines = append(lines, "sequence "+t.Name)
		} else if t.Name != plan.SequencesTable {
			lines = slices.Concat(lines, describeColumns(t), describeConstraints(e.schema.Catalog, t))
		}
	}
	for name, labels := range k.Enums {
		lines = append(lines, "enum "+name+" "+inParentheses(labels))
	}
	for name := range k.SQLViews {
		lines = append(lines, "view "+name)
	}
	return lines
}

func inParentheses(list []string) string { return "(" + strings.Join(list, ", ") + ")" }

func describeColumns(t *schema.Table) (lines []string) {
	for _, c := range t.Declared() {
		typeName := cmp.Or(c.SQLType, castNameOf(c))
		if c.IsEnum() {
			typeName = c.Enum().Name
		}
		line := t.Name + "." + c.Name + " " + typeName
		if c.NotNull() {
			line += " NOT NULL"
		}
		if q, ok := plan.SequenceOf(c); ok {
			line += " FROM " + q.Name
		} else if _, name := plan.NamedSequenceOf(t, c); name != "" {
			line += " FROM " + name
		} else if e := t.Constraints.GenerationOf(c); e != nil {
			line += " GENERATED " + bare(e.SQL(t))
		} else if c.Default != "" {
			line += " DEFAULT " + c.DefaultSQL()
		}
		lines = append(lines, line)
	}
	return lines
}

// bare removes the parentheses of an expression, since their number is no part of its meaning here.
var bare = strings.NewReplacer("(", "", ")", "").Replace

func describeConstraints(catalog *schema.Catalog, t *schema.Table) (lines []string) {
	add := func(name, definition string) { lines = append(lines, name+": "+definition) }
	if key := t.DeclaredKey(); key != nil && t.PrimaryIndex() == nil {
		add(t.KeyName(), "PRIMARY KEY "+inParentheses(build.Names(key)))
	}
	for _, c := range t.Columns {
		for _, k := range c.Checks {
			if name := k.ConstraintName(t, c); name != "" {
				add(name, "CHECK "+k.CQL(c.Name))
			}
		}
	}
	for _, k := range t.Constraints.Checks {
		add(k.Name, bare(k.Definition(t)))
	}
	for _, l := range catalog.LinksOf(t) {
		add(l.Name, l.Definition(l.Parent.Name))
	}
	for _, x := range t.Indexes {
		add(x.Name, describeIndex(t, x))
	}
	return lines
}

func describeIndex(t *schema.Table, x *schema.Index) string {
	var terms []string
	for _, term := range x.KeyTerms(t) {
		terms = append(terms, term.Value.SQL(t)+map[bool]string{true: " DESC"}[term.Desc])
	}
	text := inParentheses(terms)
	if x.Shape != nil && x.Shape.Where != nil {
		text += " WHERE " + bare(x.Shape.Where.SQL(t))
	}
	switch {
	case x.IsPrimary():
		return "PRIMARY KEY " + text
	case x.IsConstraint():
		return "UNIQUE " + text
	case x.Unique != nil:
		return "UNIQUE INDEX " + text
	}
	return "INDEX " + text
}

// changes maps statements to the lines of objects that they remove (-) and add (+), separated by "; ".
type changes map[string]string

// expectChanges runs each statement on a fork of its own.
func (e *testEngine) expectChanges(cases changes) {
	e.t.Helper()
	before := e.objects()
	for text, lines := range cases {
		other := e.fork()
		if err := other.run(text); err != nil {
			e.t.Errorf("%s: %v", text, err)
			continue
		}
		after := other.objects()
		got := slices.Concat(missingFrom(after, before, "-"), missingFrom(before, after, "+"))
		want := slices.Sorted(strings.SplitSeq(lines, "; "))
		if slices.Sort(got); strings.Join(got, "; ") != strings.Join(want, "; ") {
			e.t.Errorf("%s:\n got %q\nwant %q", text, got, want)
		}
	}
}

func missingFrom(list, all []string, prefix string) (missing []string) {
	list = slices.Clone(list)
	for _, line := range all {
		if i := slices.Index(list, line); i >= 0 {
			list = slices.Delete(list, i, i+1) // constraints of two tables may have equal lines
		} else {
			missing = append(missing, prefix+line)
		}
	}
	return missing
}

// expectStates runs each statement on a fork of its own, and expects an error with a SQLSTATE.
func (e *testEngine) expectStates(cases map[string]string) {
	e.t.Helper()
	for text, want := range cases {
		if err := e.fork().run(text); stateOf(err) != want {
			e.t.Errorf("%s: got %q (%v), want %s", text, stateOf(err), err, want)
		}
	}
}
