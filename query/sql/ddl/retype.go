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

// inPasses returns the actions of an ALTER TABLE in groups that run one after the other. As in PostgreSQL, all changes of
// type see the same old values: they are one group, after the actions that drop something.
func inPasses(actions []syntax.Action) (groups [][]syntax.Action) {
	var drops, retypes, others []syntax.Action
	for _, a := range actions {
		switch {
		case a.Verb == syntax.SetType:
			retypes = append(retypes, a)
		case a.Verb == syntax.DropColumn, a.Verb == syntax.DropConstraint, a.Verb == syntax.DropNotNull, a.Verb == syntax.DropIdentity,
			a.Verb == syntax.SetDefault && a.Default == nil && a.Identity == nil:
			drops = append(drops, a)
		default:
			others = append(others, a)
		}
	}
	if len(retypes) < 2 {
		return slices.Collect(slices.Chunk(actions, 1))
	}
	return slices.AppendSeq(append(slices.Collect(slices.Chunk(drops, 1)), retypes), slices.Chunk(others, 1))
}

// setTypes is ALTER COLUMN TYPE of some columns. It rebuilds the table once, unless all values stay as they are stored.
func (r *rebuild) setTypes(actions []syntax.Action) error {
	s, t := r.script, r.table
	before, copies := s.schema, false
	for i, a := range actions {
		s.at = a.At
		c, err := s.column(t, a.Column, false)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(actions[:i], func(earlier syntax.Action) bool { return earlier.Column == c.Name }) {
			return s.errorf(sqlstate.FeatureNotSupported, "cannot alter type of column %s twice", c.Name)
		}
		changed, converts, err := r.retyped(c, &a)
		if err != nil {
			return err
		}
		if r.columns[slices.Index(r.columns, c)], copies = changed, copies || converts; converts && a.Default != nil {
			r.using[c.Name] = "(" + s.source[a.Default.At:a.Default.End] + ")"
		}
	}
	if !copies {
		return r.redeclare()
	}
	if err := r.add(); err != nil {
		return err
	}
	if broken, err := brokenViews(before, s.schema); broken == nil {
		return err
	}
	return s.errorf(sqlstate.FeatureNotSupported, "cannot alter the type of a column of %s, because a view would stop working", t.Name)
}

// redeclare gives a table's columns the declared types of their changed copies.
func (r *rebuild) redeclare() (err error) {
	for i, c := range r.table.Declared() {
		if r.columns[i] != c && err == nil {
			err = r.script.add(editPlan(r.table, c, schema.ColumnEdit{SQLType: &r.columns[i].SQLType}))
		}
	}
	return err
}

// retyped returns a copy of a column with its new type, and whether its values have to be converted.
func (r *rebuild) retyped(c *schema.Column, a *syntax.Action) (to *schema.Column, converts bool, _ error) {
	s, t := r.script, r.table
	typed, err := columnDefiner{s, s.keyspaceOf(t)}.typed(c.Name, a.Table.Columns[0].Type)
	if err != nil {
		return nil, false, err
	}
	to = new(*c)
	to.Type, to.SQLType = typed.Type, typed.SQLType
	switch g := generatedFrom(t, c); {
	case (a.Default == nil || isCastOf(a.Default, c, a.Table.Columns[0].Type)) && widens(c, to):
		return to, false, nil
	case !s.canRebuild(t):
		err = s.errorf(sqlstate.FeatureNotSupported, "this change of type has to copy the table, which only a transactional table of "+
			"a schema or a database can: add a column, fill it with UPDATE, drop the old one and rename the new one")
	case g != nil:
		err = s.errorf(sqlstate.FeatureNotSupported, "cannot alter the type of column %s, which generated column %s uses", c.Name, g.Name)
	case a.Default == nil && !sql.Assignable(sql.ColumnType(c), sql.ColumnType(to)):
		err = s.errorf(sqlstate.DatatypeMismatch, "column %s cannot be cast automatically to type %s: add USING %s::%[2]s", c.Name,
			castNameOf(to), schema.QuoteSQL(c.Name))
	default:
		to.Default, err = r.defaultAs(to, c)
	}
	return to, true, err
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
	case !from.Type.Equal(to.Type) || wasArray != isArray || !ordersAlike(from, to):
		return false
	case from.SQLType == to.SQLType:
		return true
	case to.Type.IsInterval(), to.Type.IsAddress():
		return true
	case to.IsEnum() || from.Type.HasMicros() != to.Type.HasMicros():
		return false
	case was != is && (!isText(was) || !isText(is)) && (was != "numeric" || is != ""):
		return false
	case wider == nil: // a key of decimals without a scale needs an index
		return was != "numeric" || from.Kind != schema.PartitionKey
	}
	return len(limits) == len(wider) && limits[0] <= wider[0] && slices.Equal(limits[1:], wider[1:])
}

// defaultAs returns the default of a column for its new type.
func (r *rebuild) defaultAs(to, from *schema.Column) (term string, err error) {
	s, t := r.script, r.table
	q, isSerial := plan.SequenceOf(from)
	if q.HasOptions() {
		return q.WithNumbers(t, to, withOptions(q.Numbers(from), &syntax.SequenceOptions{Type: q.Numbers(to).Type})).Term(), nil
	}
	if _, named := plan.NamedSequenceOf(t, from); from.Default == "" || isSerial || named != "" {
		return from.Default, nil
	}
	d := columnDefault{script: s, table: t, column: to, stored: from.DefaultSQL()}
	e, bad := syntax.ParseExpr(d.stored)
	if bad == nil {
		term, err = d.term(e, nil)
	}
	if bad != nil || err != nil {
		return "", s.errorf(sqlstate.DatatypeMismatch, "default for column %s cannot be cast automatically to type %s: drop it first",
			from.Name, cmp.Or(to.SQLType, castNameOf(to)))
	}
	return term, nil
}
