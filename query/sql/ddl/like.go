package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// model is a table that a new one is LIKE.
type model struct {
	newTable
	from      *schema.Table
	including map[string]bool
}

// expandColumns returns the new table's columns. In n.def, it replaces each LIKE with the columns and the key that it copies.
func (n newTable) expandColumns() (columns []*schema.Column, models []model, _ error) {
	s, written := n.script, n.def.Columns
	n.def.Columns = slices.DeleteFunc(slices.Clone(written), func(d *syntax.ColumnDefinition) bool { return d.Like != nil })
	own, err := columnDefiner{s, n.keyspace}.columnsOf(n.name, n.def)
	if err != nil {
		return nil, nil, err
	}
	n.def.Columns = nil
	for _, d := range written {
		if d.Like == nil {
			n.def.Columns, columns, own = append(n.def.Columns, d), append(columns, own[0]), own[1:]
			continue
		}
		s.at = d.At
		m := model{newTable: n, including: d.Like.Including}
		if m.from, err = n.findModel(d.Like.Table); err != nil {
			return nil, nil, err
		}
		for _, c := range m.from.Declared() {
			n.def.Columns = append(n.def.Columns, &syntax.ColumnDefinition{At: d.At, Name: c.Name, NotNull: c.NotNull()})
			columns = append(columns, m.copyColumn(c))
		}
		if len(columns) > schema.MaxColumns {
			return nil, nil, s.errorf(sqlstate.ProgramLimitExceeded, "a table may have at most %d columns", schema.MaxColumns)
		}
		if err := m.copyKey(); err != nil {
			return nil, nil, err
		}
		models = append(models, m)
	}
	return columns, models, nil
}

// findModel returns the table that LIKE names. For a view, that has only columns.
func (n newTable) findModel(name *syntax.From) (*schema.Table, error) {
	s := n.script
	keyspace, err := s.schema.KeyspaceOf(name.Database, name.Keyspace)
	if err != nil {
		return nil, s.placed(err)
	}
	if keyspace = cmp.Or(keyspace, s.schema.Resolve(s.keyspace, name.Name)); s.schema.Catalog.SQLView(keyspace, name.Name) != "" {
		n.def = &syntax.TableDefinition{Query: "SELECT * FROM " + quote(dbname.Default, keyspace, name.Name)}
		columns, err := n.columnsOfQuery()
		return &schema.Table{Keyspace: n.keyspace.Name, Columns: columns}, err
	}
	t, err := s.table(keyspace, name.Name, false)
	if err != nil {
		return nil, err
	}
	return t, s.need(t, schema.MaySelect)
}

func (m model) copyColumn(from *schema.Column) *schema.Column {
	c := &schema.Column{Name: from.Name, Kind: schema.Regular, Type: from.Type, Declaration: from.Declaration}
	if dialect.SQLColumnTypes.In(m.keyspace) {
		c.Declaration = from.InSQLSchema()
	}
	if e := from.Enum(); e != nil {
		brackets := strings.TrimPrefix(c.SQLType, e.SQLType())
		e.Keyspace = cmp.Or(e.Keyspace, m.from.Keyspace)
		c.SQLType = enumType(e, m.keyspace.Name) + brackets
	}
	if c.Default = m.defaultOf(from); !m.including["comments"] {
		c.Comment = ""
	}
	if m.including["constraints"] {
		c.Checks = slices.DeleteFunc(slices.Clone(from.Checks), func(k schema.Check) bool { return k.Of == schema.Mandatory })
	}
	return c
}

// defaultOf gives an identity column a new sequence. As in PostgreSQL, a serial column shares its original's.
func (m model) defaultOf(c *schema.Column) string {
	q, hasSequence := plan.SequenceOf(c)
	keyspace, named := plan.NamedSequenceOf(m.from, c)
	text, isSQL := c.SQLDefault()
	switch isIdentity := q.Always || q.ByDefault; {
	case isIdentity && m.including["identity"]:
		q.Name = m.script.freeName(&schema.Table{Keyspace: m.keyspace.Name, Name: m.name}, []string{c.Name}, "seq", m.isTaken)
		return q.Term()
	case isIdentity, !m.including["defaults"]:
		return ""
	case hasSequence:
		return plan.NextOf(m.keyspace.Name, &schema.Table{Keyspace: m.from.Keyspace, Name: plan.SequenceName(m.from, c)})
	case named != "":
		return plan.NextOf(m.keyspace.Name, &schema.Table{Keyspace: keyspace, Name: named})
	case isSQL:
		return schema.SQLTerm(m.qualified(text))
	}
	return c.Default
}

func (m model) isTaken(name string) bool {
	return isTaken(m.script.schema.Catalog.Keyspaces[m.keyspace.Name], name)
}

// qualified returns a text of the model that means the same enums and sequences in the new table's keyspace.
func (m model) qualified(text string) string {
	return syntax.RewriteReferences(text, func(r syntax.Reference) []string {
		if found := sql.ResolveStored(m.script.schema, m.from.Keyspace, r); found != nil && m.from.Keyspace != m.keyspace.Name {
			return sql.PathOf(m.script.schema.Catalog, m.keyspace.Name, found.Object)
		}
		return nil
	})
}

func (m model) expression(e *schema.Expression, in *schema.Table) schema.Expression {
	return rewrite(m.qualified).expression(in, new(e.In(m.from, in)))
}

func (m model) copyKey() error {
	switch key, index := m.from.DeclaredKey(), m.from.PrimaryIndex(); {
	case len(key) == 0 || !m.including["indexes"]:
	case m.def.Key != nil:
		return m.script.errorf(invalidDefinition, "multiple primary keys for table %s are not allowed", m.name)
	case index != nil:
		m.def.Key = slices.Collect(slices.Chunk(build.Names(key), 1))
		m.def.KeyTiming = syntax.Timing{Deferrable: index.Shape.Deferrable, Deferred: index.Shape.Deferred}
	default:
		m.def.Key = newRebuild(m.script, m.from).key
	}
	return nil
}

// copyConstraints gives the new table the generated columns, checks and indexes that are included.
func (m model) copyConstraints(t *schema.Table) error {
	s, changes := m.script, []schema.ConstraintChange(nil)
	for _, g := range m.from.Constraints.Generated {
		if c, _ := t.Column(m.from.ColumnAt(g.Column).Name); m.including["generated"] {
			if c.Kind != schema.Regular {
				return s.errorf(sqlstate.FeatureNotSupported, "column %s cannot be generated, because it is in the key", c.Name)
			}
			generated := &schema.Generated{Column: c.Ref(), Value: m.expression(&g.Value, t)}
			changes = append(changes, schema.ConstraintChange{Generated: generated})
		}
	}
	for _, k := range m.from.Constraints.Checks {
		if m.including["constraints"] {
			check := &schema.RowCheck{Name: k.Name, Condition: m.expression(&k.Condition, t)}
			changes = append(changes, schema.ConstraintChange{Check: check})
		}
	}
	for _, change := range changes {
		if err := cmp.Or(s.mayConstrain(t, "a CHECK or a generated column"), s.add(constraintPlan(t, change))); err != nil {
			return err
		}
	}
	for _, x := range m.from.Indexes {
		if m.including["indexes"] && !m.from.IsKeyIndex(x) && !x.IsPrimary() {
			if err := m.copyIndex(*x, t); err != nil {
				return err
			}
		}
	}
	return m.checkDefaults(t)
}

// checkDefaults requires the permissions that writing the copied defaults would.
func (m model) checkDefaults(t *schema.Table) error {
	for _, c := range t.Columns {
		if text, ok := c.SQLDefault(); ok {
			if _, err := m.script.bindFormula(t, text, c); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m model) copyIndex(x schema.Index, t *schema.Table) error {
	if err := m.script.flush(); err != nil {
		return err
	}
	words, suffix := build.Names(x.Columns(m.from)), "idx"
	if x.IsConstraint() {
		suffix = "key"
	}
	if shape := x.Shape; shape != nil {
		x.Shape, words = shape.In(m.from, t), nil
		for i := range shape.Terms {
			x.Shape.Terms[i].Value = m.expression(&shape.Terms[i].Value, t)
			if parsed, bad := syntax.ParseExpr(shape.Terms[i].Value.SQL(m.from)); bad == nil {
				words = append(words, wordFor(parsed))
			}
		}
		if words = append(words, build.Names(t.ColumnsAt(x.Shape.Include))...); shape.Where != nil {
			*x.Shape.Where = m.expression(shape.Where, t)
		}
	}
	x.Name = m.script.freeName(t, words, suffix, m.isTaken)
	return m.script.add(indexPlan(t, &x))
}
