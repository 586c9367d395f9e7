package ddl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxExpression bounds the bytes of a CHECK, a generated column and a term of an index.
const maxExpression = 64 << 10

// expressions turns the expressions of a statement into those that a table stores, and tries them on its rows.
type expressions struct {
	script *script
	table  *schema.Table
}

// store returns an expression of the statement as a table stores it.
func (x expressions) store(e *syntax.Expr, as *schema.Column, immutable bool) (schema.Expression, error) {
	s, t := x.script, x.table
	stored := storedExpression(t, s.source, e)
	if text := sql.QualifyReferences(s.schema, s.keyspace, t.Keyspace, stored.SQL(t)); text != stored.SQL(t) {
		if qualified, bad := syntax.ParseExpr(text); bad == nil {
			stored = storedExpression(t, text, qualified)
		}
	}
	s.at = e.At
	if slices.ContainsFunc(t.ColumnsAt(stored.Columns), func(c *schema.Column) bool { return c.Mask != nil }) {
		if err := s.need(t, schema.MayUnmask); err != nil { // the expression sees the real values
			return stored, err
		}
	}
	if e.End-e.At > maxExpression {
		return stored, s.errorf(sqlstate.ProgramLimitExceeded, "an expression of a table may have at most %d KiB", maxExpression>>10)
	}
	f, err := s.bindFormula(t, stored.SQL(t), as)
	if err == nil && f.Literals != nil {
		i := slices.IndexFunc(f.Literals, sql.Literal.IsBytes)
		if i >= 0 && !dialect.OfSession(s.schema.Settings).Has(dialect.PostgresInput) { // DESCRIBE may have printed it
			return stored, s.errorf("42P08", "%s is ambiguous: a database takes it for characters, but in the expressions "+
				`that earlier releases stored it is hexadecimal. Write the bytes as '\x…'`, stored.SQL(t)[f.Literals[i].At:f.Literals[i].End])
		}
		if stored, err = x.withFixedLiterals(stored.SQL(t), f.Literals); err == nil {
			f, err = s.bindFormula(t, stored.SQL(t), as)
		}
	}
	if err == nil && immutable && !f.Immutable {
		err = s.errorf("42P17", "this expression must depend on nothing but its row: it cannot use the time, the session, "+
			"its time zone or chance. Use AT TIME ZONE to take a timestamp with time zone apart")
	}
	return stored, err
}

// fixLiterals writes some literals as this session reads them now, so that they mean the same to all writers.
func (s *script) fixLiterals(t *schema.Table, text string, literals []sql.Literal) (string, error) {
	for _, l := range slices.Backward(literals) {
		typeName := strings.Replace(eval.TypeName(l.Type), "blob", "bytea", 1) // a cast to blob reads CQL's 0x
		fixed, err := s.literalOf(t, "CAST("+text[l.At:l.End]+" AS "+typeName+")::text")
		if err != nil {
			return "", err
		}
		text = text[:l.At] + fixed + text[l.End:]
	}
	return text, nil
}

// withFixedLiterals is fixLiterals for an expression over the table's columns.
func (x expressions) withFixedLiterals(text string, literals []sql.Literal) (schema.Expression, error) {
	s, t := x.script, x.table
	text, err := s.fixLiterals(t, text, literals)
	if err != nil {
		return schema.Expression{}, err
	}
	e, bad := syntax.ParseExpr(text)
	if bad != nil {
		return schema.Expression{}, s.errorf(sqlstate.SyntaxError, "%s", bad.Message)
	}
	return storedExpression(t, text, e), nil
}

// validating is the phase of a statement that checks the existing rows with a query.
const validating = "validating rows"

// isUnfilled returns a test for the column that is being added, if it is null in all rows.
func (s *script) isUnfilled(t *schema.Table) func(*schema.Column) bool {
	return func(c *schema.Column) bool {
		return c.Name == s.adding && c.Default == "" && t.Constraints.GenerationOf(c) == nil
	}
}

// excludesNull reports whether a valid CHECK says that a column IS NOT NULL, alone or as a term of AND.
func excludesNull(t *schema.Table, c *schema.Column) bool {
	return slices.ContainsFunc(t.Constraints.Checks, func(k *schema.RowCheck) bool {
		e, bad := syntax.ParseExpr(k.Condition.SQL(t))
		return !k.NotValid && bad == nil && saysNotNull(e, c.Name)
	})
}

func saysNotNull(e *syntax.Expr, column string) bool {
	calls := func(e *syntax.Expr, name string) bool {
		return e.Kind == syntax.Call && e.Text == name && len(e.Args) > 0
	}
	if calls(e, "NOT") && calls(e.Args[0], "IS NULL") {
		tested := e.Args[0].Args[0]
		return tested.Kind == syntax.Name && slices.Equal(tested.Path, []string{column})
	}
	return calls(e, "AND") && slices.ContainsFunc(e.Args, func(term *syntax.Expr) bool { return saysNotNull(term, column) })
}

// verifyCheck adds the step that fails if a row violates a constraint.
func (x expressions) verifyCheck(check *schema.RowCheck) error {
	s, t := x.script, x.table
	rows, columns := nameOf(t), slices.Compact(t.ColumnsAt(check.Condition.Columns))
	if len(columns) == 1 && s.isUnfilled(t)(columns[0]) { // one row stands for all
		rows = fmt.Sprintf("(SELECT %s FROM %s LIMIT 1) AS q", quote(columns[0].Name), rows)
	}
	return x.verify(fmt.Sprintf("SELECT 1 FROM %s WHERE NOT (%s) LIMIT 1", rows, check.Condition.SQL(t)), func() error {
		return s.errorf(sqlstate.CheckViolation, `check constraint "%s" of relation "%s" is violated by some row`, check.Name, t.Name)
	})
}

// verify adds the step that runs a query over a table's expressions, and calls a function for each of its rows.
func (x expressions) verify(query string, found func() error) error {
	s, t := x.script, x.table
	s.addWork(func() error {
		defer s.schema.Memory.ReleaseTo(s.schema.Memory.Used())
		activity.ProgressOf(s.ctx).Phase(validating, 0)
		p, err := planIn(sql.ForFormulas(s.engine.Schema()).Inside(t.Keyspace), t.Keyspace, query)
		if err != nil {
			return err
		}
		return s.rows.eachRowOf(s.ctx, p, consistency.Quorum, func([]plan.ColumnSpec, [][]byte) error { return found() })
	})
	return s.need(t, schema.MaySelect)
}

// verifyTerms adds the step that fails if an expression of an index does for some row.
func (x expressions) verifyTerms(shape *schema.Shape) error {
	t := x.table
	var counts []string
	for _, term := range shape.Terms {
		counts = append(counts, "count("+term.Value.SQL(t)+")")
	}
	query := "SELECT " + strings.Join(counts, ", ") + " FROM " + nameOf(t)
	if shape.Where != nil {
		query += " WHERE " + shape.Where.SQL(t)
	}
	return x.verify(query, func() error { return nil })
}

// storedExpression cuts the text of an expression at the names of a table's columns.
func storedExpression(t *schema.Table, source string, e *syntax.Expr) (stored schema.Expression) {
	done := e.At
	for _, name := range syntax.NamesIn(source, e) {
		c, ok := t.Column(name.Path[len(name.Path)-1])
		if !ok || len(name.Path) > 1 && name.Path[len(name.Path)-2] != t.Name { // such as current_date
			continue
		}
		stored.Parts, stored.Columns, done = append(stored.Parts, source[done:name.At]), append(stored.Columns, c.Ref()), name.End
	}
	if stored.Parts = append(stored.Parts, source[done:e.End]); e.Kind == syntax.Name && stored.Columns != nil {
		stored.Parts = []string{"", ""}
	}
	return stored
}
