package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const invalidForeignKey = "42830"

func actionNamed(name string) schema.Action {
	return schema.Action(max(0, slices.Index(schema.ActionNames, strings.ToUpper(name))))
}

func (s *script) addForeignKey(t *schema.Table, f *syntax.ForeignKey, empty bool) error {
	s.at = f.Parent.At
	if err := s.mayConstrain(t, "a foreign key"); err != nil {
		return err
	}
	keyspace, err := s.schema.KeyspaceOf(f.Parent.Database, f.Parent.Keyspace)
	if err != nil {
		return s.placed(err)
	}
	parent, err := s.table(cmp.Or(keyspace, s.schema.Resolve(s.keyspace, f.Parent.Name)), f.Parent.Name, false)
	if err != nil {
		return err
	}
	// A foreign key holds up the parent's writers, and tells which keys it has.
	needs := []schema.Permissions{schema.MayReference}
	if parent.Masked() { // the key tells which real values exist
		needs = append(needs, schema.MayAlter|schema.MayUnmask)
	}
	if err := cmp.Or(s.mayConstrain(parent, "a foreign key"), s.need(parent, needs...)); err != nil {
		return err
	}
	to := f.Parent.Columns
	switch {
	case dbname.IsTemporary(t.Keyspace) != dbname.IsTemporary(parent.Keyspace):
		return s.errorf(invalidDefinition, "a foreign key cannot join a temporary table and another")
	case to == nil && parent.DeclaredKey() == nil:
		return s.errorf(invalidForeignKey, `there is no primary key for referenced table "%s"`, parent.Name)
	case to == nil:
		to = build.Names(parent.DeclaredKey())
	}
	key := schema.ForeignKey{
		Name: cmp.Or(f.Name, s.freeName(t, f.Columns, "fkey", t.HasConstraint)), Full: f.Full, NotValid: f.NotValid && !empty,
		OnDelete: actionNamed(f.OnDelete), OnUpdate: actionNamed(f.OnUpdate), Deferrable: f.Deferrable, Deferred: f.Deferred,
	}
	if err := s.link(key, t, f.Columns, parent, to); err != nil || empty {
		return err
	}
	return namedConstraint{s, t, key.Name}.buildReferences()
}

// link gives a child a foreign key over columns with some names.
func (s *script) link(key schema.ForeignKey, child *schema.Table, from []string, parent *schema.Table, to []string) error {
	if err := s.flush(); err != nil { // the parent may have had no id yet
		return err
	}
	child, parent = s.current(child), s.current(parent)
	if len(from) != len(to) {
		return s.errorf(invalidForeignKey, "number of referencing and referenced columns for foreign key disagree")
	}
	isNew := key.References == 0
	key.Parent, key.Columns, key.ParentColumns, key.References = parent.ID, nil, nil, 0
	for i := range from {
		c, err := s.column(child, from[i], false)
		p, missing := s.column(parent, to[i], false)
		if err := cmp.Or(err, missing); err != nil {
			return err
		}
		if err := s.checkPair(&key, child, c, p); err != nil {
			return err
		}
		key.Columns, key.ParentColumns = append(key.Columns, c.Ref()), append(key.ParentColumns, p.Ref())
	}
	if _, found := parent.KeyOver(parent.ColumnsAt(key.ParentColumns)); !found {
		deferrable := func(x *schema.Index) bool { return x.IsDeferrable() && slices.Equal(x.Unique.Columns, to) }
		if slices.ContainsFunc(parent.Indexes, deferrable) {
			return s.errorf(sqlstate.NotInPrerequisiteState,
				`cannot use a deferrable unique constraint for referenced table "%s"`, parent.Name)
		}
		return s.errorf(invalidForeignKey, `there is no unique constraint matching given keys for referenced table "%s"`, parent.Name)
	}
	// A key that is only added again needs no lock: that of its former references keeps the parent from losing values.
	if isNew {
		if err := s.engine.Draft().Lock(s.ctx, parent); err != nil {
			return err
		}
	}
	return s.add(constraintPlan(child, schema.ConstraintChange{ForeignKey: &key}))
}

// checkPair fails unless a column of a child can refer to one of a parent.
func (s *script) checkPair(key *schema.ForeignKey, child *schema.Table, c, p *schema.Column) error {
	changes := key.OnUpdate >= schema.Cascade || key.OnDelete > schema.Cascade
	switch {
	case !sql.ColumnType(c).Equal(sql.ColumnType(p)) && (!isInteger(c) || !isInteger(p)):
		return s.errorf(sqlstate.DatatypeMismatch, `foreign key constraint "%s" cannot be implemented: columns %s and %s are of `+
			"incompatible types: %s and %s", key.Name, c.Name, p.Name, castNameOf(c), castNameOf(p))
	case c.Kind == schema.Static, changes && child.Constraints.GenerationOf(c) != nil:
		return s.errorf(sqlstate.FeatureNotSupported, "column %s cannot be in this foreign key, because it is static or generated", c.Name)
	}
	return nil
}

// dropLink requires no permission on the child: whoever may change the parent may take it away.
func (s *script) dropLink(l *schema.Link) error {
	return s.addImplied(constraintPlan(l.Child, schema.ConstraintChange{Name: l.Name}))
}

func (s *script) relink(l *schema.Link) error {
	s.adding = "" // the key may be another table's
	if err := s.link(*l.ForeignKey, l.Child, build.Names(l.From), l.Parent, build.Names(l.To)); err != nil {
		return err
	}
	return namedConstraint{s, l.Child, l.Name}.buildReferences()
}
