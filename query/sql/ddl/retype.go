package ddl

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// setType is ALTER COLUMN TYPE. It rebuilds the table, unless all values stay as they are stored.
func (s *script) setType(t *schema.Table, c *schema.Column, a *syntax.Action) error {
	typed, err := s.typed(s.keyspaceOf(t), c.Name, a.Table.Columns[0].Type)
	if err != nil {
		return err
	}
	to, using := *c, a.Default
	if to.Type, to.SQLType = typed.Type, typed.SQLType; using != nil && isCastOf(using, c, a.Table.Columns[0].Type) {
		using = nil
	}
	if using == nil && widens(c, &to) {
		return s.add(editPlan(t, c, schema.ColumnEdit{SQLType: &to.SQLType}))
	}
	switch g := generatedFrom(t, c); {
	case !s.canRebuild(t):
		return s.errorf(sqlstate.FeatureNotSupported, "this change of type has to copy the table, which only a transactional table of "+
			"a schema or a database can: add a column, fill it with UPDATE, drop the old one and rename the new one")
	case g != nil:
		return s.errorf(sqlstate.FeatureNotSupported, "cannot alter the type of column %s, which generated column %s uses", c.Name, g.Name)
	case a.Default == nil && !sql.Assignable(sql.ColumnType(c), sql.ColumnType(&to)):
		return s.errorf(sqlstate.DatatypeMismatch, "column %s cannot be cast automatically to type %s: add USING %s::%[2]s", c.Name,
			castNameOf(&to), schema.QuoteSQL(c.Name))
	}
	if to.Default, err = s.defaultAs(t, &to, c); err != nil {
		return err
	}
	before, layout := s.schema, layoutOf(t)
	if layout.columns[slices.Index(layout.columns, c)] = &to; a.Default != nil {
		layout.using[c.Name] = "(" + s.source[a.Default.At:a.Default.End] + ")"
	}
	if err := s.rebuild(t, layout); err != nil {
		return err
	}
	if broken, err := brokenViews(before, s.schema); broken == nil {
		return err
	}
	return s.errorf(sqlstate.FeatureNotSupported, "cannot alter the type of column %s, because a view would stop working", c.Name)
}

// isCastOf reports whether an expression is a column, or its cast to its new type.
func isCastOf(e *syntax.Expr, c *schema.Column, to syntax.TypeName) bool {
	sameNumber := func(a, b *syntax.Expr) bool { return a.Text == b.Text }
	if e.Kind == syntax.Cast && e.Text == to.Name && slices.EqualFunc(e.Args[1:], to.Modifiers, sameNumber) {
		e = e.Args[0]
	}
	return e.Kind == syntax.Name && slices.Equal(e.Path, []string{c.Name})
}

// widens reports whether each stored value of a column is also one of its new type, and means the same.
func widens(from, to *schema.Column) bool {
	was, limits, wasArray := from.TypeName()
	is, wider, isArray := to.TypeName()
	isText := func(name string) bool { return name == "" || name == "text" || name == "character varying" }
	switch {
	case !from.Type.Equal(to.Type) || wasArray != isArray:
		return false
	case from.SQLType == to.SQLType:
		return true
	case to.IsEnum() || from.InMicroseconds() != to.InMicroseconds():
		return false
	case was != is && (!isText(was) || !isText(is)) && (was != "numeric" || is != ""):
		return false
	case wider == nil: // a key of decimals without a scale needs an index
		return was != "numeric" || from.Kind != schema.PartitionKey
	}
	return len(limits) == len(wider) && limits[0] <= wider[0] && slices.Equal(limits[1:], wider[1:])
}

// defaultAs returns the default of a column for its new type.
func (s *script) defaultAs(t *schema.Table, to, from *schema.Column) (term string, err error) {
	_, isSerial := plan.SequenceOf(from)
	if _, named := plan.NamedSequenceOf(t, from); from.Default == "" || isSerial || named != "" {
		return from.Default, nil
	}
	err = s.withText(from.DefaultSQL(), func(e *syntax.Expr) (err error) {
		term, err = s.defaultTerm(t, to, e, nil)
		return err
	})
	if err != nil {
		return "", s.errorf(sqlstate.DatatypeMismatch, "default for column %s cannot be cast automatically to type %s: drop it first",
			from.Name, cmp.Or(to.SQLType, castNameOf(to)))
	}
	return term, nil
}
