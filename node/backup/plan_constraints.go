package backup

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file plans what SQL gives a table beside CREATE TABLE and its indexes: enums, sequences and constraints.

// underName returns a table of the backup with the name of its target.
func underName(from *schema.Table, keyspace, name string) *schema.Table {
	t := *from
	t.Keyspace, t.Name = keyspace, name
	return &t
}

func (k *keyspacePlanner) createEnums() {
	as := *k.from
	as.Name = k.name
	for _, name := range slices.Sorted(maps.Keys(as.Enums)) {
		if has := k.keyspace().Enums[name]; has == nil {
			k.addOrLeaveOut(&k.before, "Type "+k.name+"."+name, as.CreateEnum(name))
		} else if !slices.Equal(has, as.Enums[name]) {
			k.note("Type %s.%s has other labels than in the backup. The restored columns have the backup's.", k.name, name)
		}
	}
}

// referToCopies gives a column of a table the enum and the sequence of the keyspaces that are restored with it.
func (k *keyspacePlanner) referToCopies(from *schema.Table, c *schema.Column) {
	if e := c.Enum(); e != nil && e.Keyspace != "" && slices.Contains(k.keyspaces(), e.Keyspace) {
		brackets := strings.TrimPrefix(c.SQLType, e.SQLType())
		e.Keyspace = k.keyspaceName(e.Keyspace)
		c.SQLType = e.SQLType() + brackets
	}
	if keyspace, name := plan.NamedSequenceOf(from, c); name != "" && slices.Contains(k.keyspaces(), keyspace) {
		c.Default = plan.NextOf(k.name, &schema.Table{Keyspace: k.keyspaceName(keyspace), Name: name})
	} else if text, ok := c.SQLDefault(); ok {
		c.Default = schema.SQLTerm(k.inCopy(from, text))
	}
}

// newTables returns the tables of the backup whose targets this restore creates.
func (p *planner) newTables() []*schema.Table {
	return slices.DeleteFunc(slices.Clone(p.tables), func(from *schema.Table) bool { return !p.targets[from].incomplete })
}

// createSequences creates those that the defaults of restored tables need, and that are not restored themselves.
func (p *planner) createSequences() {
	for _, from := range p.newTables() {
		to := p.targets[from]
		for _, c := range from.Columns {
			keyspace, name := plan.NamedSequenceOf(to.definition, c)
			q, wasThere := p.backup.Table(plan.NamedSequenceOf(from, c))
			if _, isThere := p.catalog.Table(keyspace, name); wasThere && !isThere {
				p.addOrLeaveOut(&p.before, "Sequence "+keyspace+"."+name, underName(q, keyspace, name).CreateInOrder())
			}
		}
	}
}

// addConstraints follows the indexes, which foreign keys may need. CHECK constraints and generated columns come before the
// rows, which have obeyed them. In a restore to a time they may be younger than the rows.
func (p *planner) addConstraints() {
	list := &p.before
	if p.earlier != nil {
		list = &p.after
	}
	for _, from := range p.newTables() {
		to := p.targets[from]
		live, _ := p.catalog.Table(to.keyspace, to.name)
		for _, statement := range p.redeclared(lackedBy(live, from), from).AddConstraints() {
			p.addConstraint(list, to, p.inCopy(from, statement))
		}
		for _, f := range from.Constraints.ForeignKeys {
			switch l := p.linkOf(from, f); {
			case live.Constraints.ForeignKey(f.Name) != nil: // made by the restore that was cut off
			case l == nil:
				p.note("The foreign key %s of %s is skipped, because the table that it refers to is not restored with it.", f.Name, to)
			default:
				p.addConstraint(&p.after, to, l.Add())
			}
		}
		p.noteLostLinks(from)
	}
}

// noteLostLinks names the foreign keys to a table that DROP … CASCADE has taken from tables which are not restored.
func (p *planner) noteLostLinks(parent *schema.Table) {
	for _, l := range p.catalogOf(parent).LinksTo(parent) {
		child := tableWithID(p.live, l.Child.ID)
		restored := slices.ContainsFunc(p.tables, func(t *schema.Table) bool { return t.ID == l.Child.ID })
		if p.as != "" || child == nil || restored || child.Constraints.ForeignKey(l.Name) != nil {
			continue
		}
		to, name := p.targets[parent], p.live.Keyspaces[child.Keyspace].NameOf(child.Name)
		p.note("%s no longer has its foreign key to %s. To add it, run: ALTER TABLE %s ADD CONSTRAINT %s %s;",
			name, to, name.Format(schema.QuoteSQL), schema.QuoteSQL(l.Name), l.Definition(to.fullName.Format(schema.QuoteSQL)))
	}
}

func (p *planner) addConstraint(list *[]string, to *target, statement string) {
	p.addOrLeaveOut(list, "A constraint of "+to.String(), statement)
	if plain := strings.TrimSuffix(statement, ";"); strings.Contains(plain, " ADD CONSTRAINT ") && !strings.HasSuffix(plain, " NOT VALID") {
		p.unchecked[statement] = plain + " NOT VALID;"
	}
}

// lackedBy returns a table of the backup under the name of its target, with only the constraints that the target lacks.
func lackedBy(live, from *schema.Table) *schema.Table {
	t := underName(from, live.Keyspace, live.Name)
	own := &t.Constraints
	if own.KeyName != "" {
		own.KeyName = derivedName(own.KeyName, from, live)
	}
	if live.Constraints.KeyName != "" {
		own.KeyName = ""
	}
	own.Checks = slices.DeleteFunc(slices.Clone(own.Checks), func(k *schema.RowCheck) bool { return live.HasConstraint(k.Name) })
	own.Generated = slices.DeleteFunc(slices.Clone(own.Generated), func(g *schema.Generated) bool {
		c, ok := live.Column(from.ColumnAt(g.Column).Name)
		return ok && live.Constraints.GenerationOf(c) != nil
	})
	return t
}

// linkOf returns a foreign key between the targets. If its parent is not restored, it refers to the table that has the
// parent's name. It returns nil if there is none.
func (p *planner) linkOf(from *schema.Table, f *schema.ForeignKey) *schema.Link {
	parent, to := tableWithID(p.catalogOf(from), f.Parent), p.targets[from]
	if parent == nil {
		return nil
	}
	l := &schema.Link{
		ForeignKey: f, Child: underName(from, to.keyspace, to.name), Parent: parent, From: from.ColumnsAt(f.Columns),
		To: parent.ColumnsAt(f.ParentColumns),
	}
	if i := slices.IndexFunc(p.tables, func(t *schema.Table) bool { return t.ID == f.Parent }); i >= 0 {
		l.Parent = underName(parent, p.targets[p.tables[i]].keyspace, p.targets[p.tables[i]].name)
	} else if _, exists := p.catalog.Table(parent.Keyspace, parent.Name); !exists || p.as != "" {
		return nil // a copy must not hold up the writers of the original's parent
	}
	return l
}

// lackingConstraints describes those of a table of the backup that its target lacks.
func (c *comparison) lackingConstraints(from, live *schema.Table) (list []string) {
	own := lackedBy(live, from).Constraints
	for _, k := range own.Checks {
		list = append(list, "constraint "+k.Name)
	}
	for _, g := range own.Generated {
		list = append(list, "the expression of column "+from.ColumnAt(g.Column).Name)
	}
	for _, f := range own.ForeignKeys {
		// A copy of one table has no use for the parents of the original. The plan has a note on it.
		restored := slices.ContainsFunc(c.asked.tables, func(t *schema.Table) bool { return t.ID == f.Parent })
		if live.Constraints.ForeignKey(f.Name) == nil && (restored || c.asked.as == "") {
			list = append(list, "foreign key "+f.Name)
		}
	}
	return list
}

// mayBecomeStricter reports whether a unique index may tell -0 from 0, or the jsonb 1.0 from 1, which a new one does not.
func mayBecomeStricter(x *schema.Index, t *schema.Table) bool {
	hasFloats := func(c *schema.Column) bool { return plan.HasFloats(c.Type) }
	isSQL := x.Shape != nil || t.SQL && len(x.Options) == 0 // CQL's statement makes the same index as before
	return isSQL && x.Unique != nil && !x.IsByValue() && (x.IsComputed() || slices.ContainsFunc(x.Columns(t), hasFloats))
}

// createByForm is createIndex for an index that goes on telling those values apart.
func (r *request) createByForm(x *schema.Index, from, to *schema.Table) string {
	end := ";"
	if x.Shape != nil && x.Shape.Where != nil {
		end = " WHERE (" + r.inCopy(from, r.redeclaredShape(x.Shape, from).Where.SQL(from)) + ");"
	}
	return strings.TrimSuffix(r.createIndex(x, from, to), end) + " WITH (by_value = false)" + end
}

// redeclare returns an expression of a table of the backup in a form that has the same meaning in a statement. One that
// can't be bound stays as it is, and its statement then fails.
func (r *request) redeclare(e schema.Expression, from *schema.Table, as *schema.Column) schema.Expression {
	if text, err := sql.WithoutHexStrings(r.backup, from, e.SQL(from), as); err == nil && text != e.SQL(from) {
		return schema.Expression{Parts: []string{text}}
	}
	return e
}

// redeclared applies redeclare to the constraints of t, which is a result of lackedBy.
func (r *request) redeclared(t, from *schema.Table) *schema.Table {
	for i, k := range t.Constraints.Checks {
		t.Constraints.Checks[i] = new(*k)
		t.Constraints.Checks[i].Condition = r.redeclare(k.Condition, from, nil)
	}
	for i, g := range t.Constraints.Generated {
		t.Constraints.Generated[i] = &schema.Generated{Column: g.Column, Value: r.redeclare(g.Value, from, from.ColumnAt(g.Column))}
	}
	return t
}

// redeclaredShape applies redeclare to a copy of an index's shape.
func (r *request) redeclaredShape(shape *schema.Shape, from *schema.Table) *schema.Shape {
	s := *shape
	s.Terms = slices.Clone(s.Terms)
	for i := range s.Terms {
		s.Terms[i].Value = r.redeclare(s.Terms[i].Value, from, nil)
	}
	if s.Where != nil {
		s.Where = new(r.redeclare(*s.Where, from, nil))
	}
	return &s
}
