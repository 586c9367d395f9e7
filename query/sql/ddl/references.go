package ddl

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// references keeps this invariant at the end of every script: each name of an enum, a sequence or a regclass in a stored
// expression or view means the object that it meant before. If the object has another name now, or another object hides it,
// the text is rewritten. If the object is gone, CASCADE drops what has the text. Otherwise the statement is refused.
type references struct {
	script  *script
	before  *plan.Schema
	renamed map[plan.Object]string // the new names of enums; a sequence is known by the ids of its table and column
}

// storedText is an expression or a view.
type storedText struct {
	keyspace, text string
	owner          string // for messages
	replace        func(rewrite) error
	drop           func() error // drops the owner
}

// rewrite gives a text its new names.
type rewrite func(text string) string

func (with rewrite) expression(t *schema.Table, e *schema.Expression) schema.Expression {
	text := with(e.SQL(t))
	if parsed, bad := syntax.ParseExpr(text); bad == nil {
		return storedExpression(t, text, parsed)
	}
	return *e // it did not work before either
}

func (r references) keep() error {
	for again := r.namesChange(); again; {
		again = false
		for _, stored := range r.texts() {
			dropped, err := r.keepIn(stored)
			if err != nil {
				return err
			}
			if again = dropped; again { // other texts may have gone with it
				break
			}
		}
	}
	return nil
}

// namesChange reports whether the name of any such object has lost its meaning. It looks only at what has changed.
func (r references) namesChange() bool {
	before, now := r.before.Catalog, r.script.schema.Catalog
	changes := func(keyspace string, kind syntax.ReferenceKind, was, is []string) bool {
		return slices.ContainsFunc(slices.Concat(was, is), func(name string) bool {
			return slices.Contains(was, name) != slices.Contains(is, name) &&
				r.lost(keyspace, syntax.Reference{Kind: kind, Path: []string{name}}) != nil
		})
	}
	for name, was := range before.Keyspaces {
		is := now.Keyspaces[name]
		if is == nil || is != was && changes(name, syntax.TypeReference, slices.Collect(maps.Keys(was.Enums)), slices.Collect(maps.Keys(is.Enums))) {
			return true
		}
	}
	for was, is := range now.ChangesSince(before) {
		if changes(cmp.Or(was, is).Keyspace, syntax.RelationReference, relationNames(was), relationNames(is)) {
			return true
		}
	}
	return false
}

// relationNames returns the names of a table and of its sequences. t may be nil.
func relationNames(t *schema.Table) (names []string) {
	if t == nil {
		return nil
	}
	for _, c := range sequence.ColumnsOf(t) {
		if c != nil {
			names = append(names, plan.SequenceName(t, c))
		}
	}
	return append(names, t.Name)
}

// lost returns what a name meant before the script, or nil if it still means that.
func (r references) lost(keyspace string, name syntax.Reference) *sql.Referent {
	was := sql.ResolveStored(r.before, keyspace, name)
	if was == nil {
		return nil
	}
	if is := sql.ResolveStored(r.script.schema, keyspace, name); is != nil && is.Object == was.Object {
		return nil
	}
	return was
}

// nameNow returns the name that an object has after the script, or "" if it is gone.
func (r references) nameNow(was *sql.Referent) string {
	k := r.script.schema.Catalog.Keyspaces[was.Keyspace]
	switch {
	case k == nil:
		return ""
	case was.IsType && k.Enums[was.Name] != nil:
		return was.Name
	case was.IsType:
		return r.renamed[was.Object]
	}
	for t := range k.Tables.All() {
		switch {
		case t.ID != was.Table.ID:
		case was.Column == nil:
			return t.Name
		case t.ColumnAt(was.Column.Ref()) != nil:
			return plan.SequenceName(t, t.ColumnAt(was.Column.Ref()))
		}
	}
	return ""
}

func (r references) keepIn(stored storedText) (dropped bool, _ error) {
	s, moved, gone := r.script, false, ""
	follow := func(name syntax.Reference) []string {
		was := r.lost(stored.keyspace, name)
		if was == nil {
			return nil
		}
		now := plan.Object{Keyspace: was.Keyspace, Name: r.nameNow(was)}
		if moved = true; now.Name == "" {
			gone = was.Name
			return nil
		}
		return sql.PathOf(s.schema.Catalog, stored.keyspace, now)
	}
	syntax.RewriteReferences(stored.text, follow)
	cascades := s.Cascade || s.Kind == "DROP DATABASE" || slices.ContainsFunc(s.Actions, func(a syntax.Action) bool { return a.Cascade })
	switch {
	case !moved:
		return false, nil
	case gone != "" && !cascades:
		return false, s.errorf(dependentObjects, "%s depends on %s: drop it first, or use CASCADE", stored.owner, gone)
	case s.requireDraft() != nil:
		return false, ErrNeedsDraft
	case gone != "":
		s.remark("drop cascades to %s", stored.owner)
		return true, stored.drop()
	}
	return false, stored.replace(func(text string) string { return syntax.RewriteReferences(text, follow) })
}

// texts returns all stored texts.
func (r references) texts() (list []storedText) {
	s := r.script
	for _, t := range s.allTables() {
		list = append(append(list, r.ofColumns(t)...), r.ofConstraints(t)...)
	}
	for _, keyspace := range slices.Sorted(maps.Keys(s.schema.Catalog.Keyspaces)) {
		views := s.schema.Catalog.Keyspaces[keyspace].SQLViews
		for _, name := range slices.Sorted(maps.Keys(views)) {
			replace := func(with rewrite) error {
				return s.replaceViews([]schema.Change{sql.ReplaceView(keyspace, name, with(views[name]))})
			}
			drop := func() error {
				return cmp.Or(s.dropView(keyspace, name), dropper{script: s, cascade: true}.dropBrokenViews(r.before))
			}
			list = append(list, storedText{keyspace, views[name], "view " + name, replace, drop})
		}
	}
	return list
}

func (r references) ofColumns(t *schema.Table) (list []storedText) {
	s := r.script
	for _, c := range t.Columns {
		if c.Default == "" && t.Constraints.GenerationOf(c) == nil {
			continue
		}
		owner := "column " + c.Name + " of table " + t.Name
		named, _ := s.schema.Catalog.Table(plan.NamedSequenceOf(t, c)) // sequenceChange.rename has given the default its new name
		if text, ok := c.SQLDefault(); ok && named == nil {
			replace := func(with rewrite) error {
				return s.addImplied(editPlan(t, c, schema.ColumnEdit{Default: new(schema.SQLTerm(with(text)))}))
			}
			drop := func() error { return s.addAll(editPlan(t, c, schema.ColumnEdit{Default: new("")})) }
			list = append(list, storedText{t.Keyspace, text, "the default of " + owner, replace, drop})
		}
		if e := t.Constraints.GenerationOf(c); e != nil {
			replace := func(with rewrite) error {
				generated := &schema.Generated{Column: c.Ref(), Value: with.expression(t, e)}
				return s.addImplied(constraintPlan(t, schema.ConstraintChange{Generated: generated}))
			}
			list = append(list, storedText{t.Keyspace, e.SQL(t), owner, replace, func() error { return dropper{script: s, cascade: true}.dropColumn(t, c) }})
		}
	}
	return list
}

// ofConstraints includes the indexes.
func (r references) ofConstraints(t *schema.Table) (list []storedText) {
	s := r.script
	for _, k := range t.Constraints.Checks {
		remove := func() *plan.Plan { return constraintPlan(t, schema.ConstraintChange{Name: k.Name}) }
		replace := func(with rewrite) error {
			check := &schema.RowCheck{Name: k.Name, Condition: with.expression(t, &k.Condition), NotValid: k.NotValid}
			return s.addImplied(remove(), constraintPlan(t, schema.ConstraintChange{Check: check}))
		}
		drop := func() error { return s.addAll(remove()) }
		list = append(list, storedText{t.Keyspace, k.Condition.SQL(t), "constraint " + k.Name + " of table " + t.Name, replace, drop})
	}
	for _, x := range t.Indexes {
		if x.IsComputed() {
			replace := func(with rewrite) error { return r.recreate(t, x, with) }
			drop := func() error { return dropper{script: s, cascade: true}.dropIndex(t.Keyspace, x.Name) }
			list = append(list, storedText{t.Keyspace, x.Create(t), "index " + x.Name, replace, drop})
		}
	}
	return list
}

func (r references) recreate(t *schema.Table, x *schema.Index, with rewrite) error {
	renamed := *x
	if renamed.Shape = x.Shape.In(t, t); x.Shape.Where != nil { // a copy
		*renamed.Shape.Where = with.expression(t, x.Shape.Where)
	}
	for i := range x.Shape.Terms {
		renamed.Shape.Terms[i].Value = with.expression(t, &x.Shape.Terms[i].Value)
	}
	return r.script.addImplied(dropIndexPlan(t, x), indexPlan(t, &renamed))
}
