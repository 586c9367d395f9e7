package sql

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A view is bound where it is named, as a subquery would be. So its reader sees the masks of all that it reads, and
// needs their permissions unless the view has an owner (readAsOwner).

// changeView makes the plan one of CREATE VIEW or DROP VIEW.
func (b *binder) changeView(st *syntax.Statement) {
	v := st.View
	b.at, b.plan.Qualified = v.At, false
	keyspace := cmp.Or(b.nameOf(v.From).Keyspace, b.plan.Session)
	if keyspace == "" {
		eval.FailAs(sqlstate.InvalidSchemaName,
			"No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.%s", v.Name)
	}
	if !v.Drop && v.Keyspace == "" && b.readsTemporary(st.Query) {
		keyspace = b.schema.Settings.Temporary
		b.plan.Warn(plan.WarnAlone, "view "+v.Name+" will be a temporary view")
	}
	ch := &plan.Change{Change: schema.Change{Op: schema.DropSQLView, Keyspace: keyspace, Name: v.Name, IfExists: v.If}}
	b.plan.Body, b.plan.Kind = ch, "DROP VIEW"
	if v.Replace {
		b.plan.Needs = append(b.plan.Needs, needsToReplace(b.schema.Catalog, keyspace, v.Name)...)
	}
	if v.Drop {
		b.plan.Needs = append(b.plan.Needs, plan.Need{May: schema.MayDrop, On: schema.TableResource(keyspace, v.Name)})
		return
	}
	if len(st.Markers) > 0 {
		eval.Failf("bind parameters are not allowed in CREATE VIEW")
	}
	b.plan.Kind, b.plan.Needs = "CREATE VIEW", append(b.plan.Needs, plan.Need{May: schema.MayCreate, On: schema.TablesResource(keyspace)})
	if own := b.schema.Settings.OwnDatabase(); own != "" && b.schema.Catalog.DatabaseOf(keyspace) == own ||
		dbname.IsTemporary(keyspace) {
		if st = b.withSchemas(st, keyspace); b.has(dialect.FixedViews) {
			st = b.withOffsets(st)
		}
	}
	// A view that another role has created since is not replaced, because needsToReplace has not seen its owner.
	isNew := b.schema.Catalog.HasPrivileges(keyspace) && b.schema.Catalog.SQLView(keyspace, v.Name) == ""
	ch.Op, ch.More.Replace = schema.CreateSQLView, v.Replace && !isNew
	definition := b.schema.Catalog.DefinitionToStore(keyspace, b.source[v.Definition:st.End])
	ch.Options = map[string]string{schema.DefinitionOption: definition}
	seen := map[string]bool{}
	for _, f := range b.defined(keyspace, st, definition).fields {
		if seen[f.name] {
			eval.FailAs(sqlstate.DuplicateColumn, "a view can't have two columns named %s", f.name)
		}
		seen[f.name] = true
	}
}

// readsTemporary reports whether a query in a database names a temporary table or view.
func (b *binder) readsTemporary(q *syntax.Query) bool {
	session := b.schema.Settings
	if session.OwnDatabase() == "" || b.schema.Catalog.Keyspaces[session.Temporary] == nil {
		return false
	}
	trial := newBinder(b.source, b.schema, b.plan.Session)
	trial.tables = &tableUses{}
	return !eval.Fails(func() { trial.query(q, &scope{}) }) &&
		slices.ContainsFunc(trial.tables.list, func(use tableUse) bool { return use.keyspace == session.Temporary })
}

// defined binds the query of a CREATE VIEW. Its names are those of the view's keyspace, whatever surrounds it.
// definition is the view as the catalog stores it.
func (b *binder) defined(keyspace string, st *syntax.Statement, definition string) relation {
	name := quote(keyspace, st.View.Name)
	if slices.Contains(b.within, name) {
		eval.Failf("a view cannot reference itself")
	}
	defer b.inside(keyspace)()
	defer func(within []string, cqlInput bool) { b.within, b.cqlInput = within, cqlInput }(b.within, b.cqlInput)
	b.within = append(b.within, name)
	b.cqlInput = schema.HasCQLInput(definition, b.schema.Catalog.IsFrom06(keyspace))
	r := b.query(st.Query, &scope{})
	b.at = st.View.At
	b.noteAliased(r.fields[:min(len(r.fields), len(st.View.Columns))])
	return r.named(&syntax.From{Alias: st.View.Name, Columns: st.View.Columns})
}

// view gives the rows of a view; false: f names none.
func (b *binder) view(f *syntax.From) (relation, bool) {
	keyspace := b.keyspaceOf(f)
	if b.schema.Catalog.SQLView(keyspace, f.Name) == "" || isOnlyCatalog(b.schema, keyspace) {
		return relation{}, false
	}
	b.noteTable(f, keyspace)
	b.noteObject(plan.Object{Keyspace: keyspace, Name: f.Name})
	first := len(b.plan.Needs)
	r, err := b.stored(b.schema.Catalog.Keyspaces[keyspace], f.Name)
	if b.at = f.At; err != nil {
		eval.Failf("in view %s: %w", b.schema.Catalog.NameOf(keyspace, f.Name), err)
	}
	b.noteSource(f, r)
	readAsOwner(b.plan, first, schema.TableResource(keyspace, f.Name))
	b.plan.Qualified = b.plan.Qualified && f.Keyspace != ""
	return r, true
}

// stored binds a view of the catalog.
func (b *binder) stored(k *schema.Keyspace, name string) (r relation, err error) {
	defer eval.Catch(&err)
	defer func(source string) { b.source = source }(b.source)
	b.source = viewSource(name, k.SQLViews[name])
	b.charge(len(b.source))
	b.Views = append(b.Views, b.source)
	st, bad := syntax.Parse(b.source)
	if bad != nil {
		return r, bad
	}
	return b.defined(k.Name, st, k.SQLViews[name]), nil
}

func viewSource(name, definition string) string {
	return "CREATE VIEW " + quote(name) + " " + definition
}

// ViewColumns returns the names of a view's columns, and whether the view can be read under a schema.
func ViewColumns(s *plan.Schema, keyspace, view string) (names []string, works bool) {
	r, err := newBinder("", s, keyspace).stored(s.Catalog.Keyspaces[keyspace], view)
	for _, f := range r.fields {
		names = append(names, f.name)
	}
	return names, err == nil
}
