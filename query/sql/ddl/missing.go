package ddl

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file adds a column with a default without touching a row: the catalog keeps the value of the existing rows
// (vnodes/schema/missing.go).

// addWithMissing adds the column of a definition with its default and NOT NULL. It adds no step and reports false if the
// rows have to be written instead.
func (s *script) addWithMissing(t *schema.Table, a *syntax.Action, definitions []cql.ColumnDef, term string) (bool, error) {
	declared := a.Table.Columns[0]
	if term == "" || declared.Default == nil || !s.canRebuild(t) ||
		len(t.Views) > 0 || t.LogsWritesOnly() || slices.ContainsFunc(s.Actions, setsOptions) {
		return false, nil
	}
	// The draft's lock keeps other writers out between the steps, so NOT NULL holds without a scan.
	if err := cmp.Or(s.need(t, schema.MaySelect, schema.MayModify), s.requireDraftFor(t)); err != nil {
		return false, err
	}
	p, err := planCQL(&cql.AlterTable{Table: build.NameOf(t), Add: definitions}, s.schema)
	if err != nil {
		return false, s.placed(err)
	}
	change := p.Body.(*plan.Change)
	next, err := applied(s.schema.Catalog, change)
	if err != nil {
		return false, s.placed(err)
	}
	altered, _ := next.Table(t.Keyspace, t.Name)
	c, _ := altered.Column(a.Column)
	value := columnDefault{script: s, table: altered, column: c}.onlyValue(declared.Default, term)
	refuses := func(k plan.Check) bool { return k.Column == c && !k.Passes(value) }
	if !altered.Missing().Allows(c, value) || slices.ContainsFunc(plan.ChecksOf(altered), refuses) {
		return false, nil
	}
	change.SQL().SetMissing(c.Name, &schema.Missing{Value: value, Since: s.engine.Timestamp()})
	if err := s.add(p); err != nil {
		return false, err
	}
	s.undoneBy(alterPlan(t, schema.Change{Dropped: []string{c.Name}}))
	return true, s.add(editPlan(t, c, schema.ColumnEdit{Default: &term, NotNull: new(declared.NotNull)}))
}

// onlyValue returns the value that a default, which is stored as term, would give all rows. It returns nil if they may
// get different values. It does so for an error too, which counts only if the table has a row.
func (d columnDefault) onlyValue(e *syntax.Expr, term string) []byte {
	c := *d.column
	c.Default = term
	var value []byte
	var err error
	if text, isSQL := c.SQLDefault(); isSQL {
		switch f, unbound := sql.BindFormula(d.script.schema, d.table, text, &c); {
		case unbound != nil || f.Volatile:
		case f.Immutable:
			value, err = d.evaluate(&c)
		default:
			value, err = d.inSession(e)
		}
	} else if isConstant(e) || readsClock(term) && !e.Has(func(e *syntax.Expr) bool { return functionOf(e) == "clock_timestamp" }) {
		value, err = d.evaluate(&c)
	}
	if value == nil || err != nil {
		return nil
	}
	if value, err = c.Fit(value); err != nil {
		return nil
	}
	return value
}

// readsClock recognizes the terms of volatileTerm that depend on nothing but the time.
func readsClock(term string) bool {
	return strings.HasPrefix(strings.TrimPrefix(strings.ToLower(term), "totimestamp("), "current")
}

// evaluate computes a default that depends on no setting of the session.
func (d columnDefault) evaluate(c *schema.Column) ([]byte, error) {
	x, err := plan.DefaultIn(d.script.schema, d.table, c)
	if err != nil {
		return nil, err
	}
	now := time.UnixMicro(d.script.engine.Timestamp())
	return x.Eval(&plan.Env{Sources: &plan.Sources{Now: func() time.Time { return now }}, Scratch: d.script.rows.memory})
}

// inSession computes a default with the session's role, time zone and start of the transaction.
func (d columnDefault) inSession(e *syntax.Expr) (value []byte, err error) {
	query, want := "SELECT "+d.cast(e, castNameOf(d.column)), sql.ColumnType(d.column)
	rows := d.script.rows
	rows.params, rows.asClient = rows.paramsAt(d.script.params.Level), true
	rows.params.SQLValues = true // otherwise a timestamp would come in milliseconds
	err = rows.eachRow(query, rows.params.Level, func(columns []plan.ColumnSpec, row [][]byte) error {
		if columns[0].Type.Equal(want) {
			value = slices.Clone(row[0])
		}
		return nil
	})
	return value, err
}

func setsOptions(a syntax.Action) bool {
	return a.Verb == syntax.SetOptions || a.Verb == syntax.SetTablespace
}
