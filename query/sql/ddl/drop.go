package ddl

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const dependentObjects = sqlstate.DependentObjects

// dropper drops objects. With cascade it also drops what depends on them, and otherwise it refuses.
type dropper struct {
	script  *script
	cascade bool
}

// dropAll drops each named object, and deals with the foreign keys and the views that depend on one of them.
func (d dropper) dropAll() error {
	before := d.script.schema
	drop := map[string]func(keyspace, name string) error{
		"DROP SCHEMA": d.dropSchema, "DROP TABLE": d.dropTable, "DROP VIEW": d.script.dropView, "DROP SEQUENCE": d.dropSequence,
		"DROP TYPE": d.dropType,
	}[d.script.Kind]
	if err := d.script.eachName(drop); err != nil {
		return err
	}
	return d.dropBrokenViews(before)
}

// drops reports whether the statement names a table, or its schema.
func (d dropper) drops(t *schema.Table) bool {
	s := d.script
	return slices.ContainsFunc(s.Names, func(name *syntax.From) bool {
		if name.Database != "" && name.Keyspace == "" {
			return s.schema.Catalog.DatabaseOf(t.Keyspace) == name.Database
		}
		return keyspaceOf(s.DDL, name, s.schema, s.keyspace) == t.Keyspace && (name.Name == "" || name.Name == t.Name)
	})
}

func (d dropper) dropTable(keyspace, name string) error {
	k := d.script.schema.Catalog.Keyspaces[keyspace]
	if t, ok := d.script.schema.Catalog.Table(keyspace, name); ok && t.Options.IsSequence() { // CQL knows it as a table
		return d.dropSequence(keyspace, name)
	}
	t, err := d.script.table(keyspace, name, d.script.If || k != nil && k.WentWithBucket(name))
	if t == nil {
		return err
	}
	if err := d.dropMaterializedViews(t); err != nil {
		return err
	}
	if err := d.dropLinksTo(t, func(l *schema.Link) bool { return l.Child != t }); err != nil {
		return err
	}
	p := dropPlan(t)
	p.Body.(*plan.Change).IfExists = d.script.If
	if err := d.script.add(p); err != nil {
		return err
	}
	return d.dropOwnedSequences(t, t.Columns...)
}

func (d dropper) dropMaterializedViews(t *schema.Table) error {
	s := d.script
	for _, v := range t.NamedViews() {
		if !d.cascade {
			return s.errorf(dependentObjects, "materialized view %s depends on table %s: drop it first, or use CASCADE", v.Name, t.Name)
		}
		s.remark("drop cascades to materialized view %s", s.schema.Catalog.NameOf(t.Keyspace, v.Name))
		if err := s.addCQL(&cql.DropView{View: cql.Name{Keyspace: t.Keyspace, Name: v.Name}}); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) dropView(keyspace, name string) error {
	if _, ok := s.schema.Catalog.Table(keyspace, name); ok {
		return s.errorf(sqlstate.WrongObjectType, "%s is a table, not a view", s.schema.Catalog.NameOf(keyspace, name))
	}
	if s.schema.Catalog.SQLView(keyspace, name) == "" {
		return s.missing(s.If, sqlstate.UndefinedTable, "view "+name)
	}
	return s.add(dropViewPlan(keyspace, name))
}

func dropViewPlan(keyspace, name string) *plan.Plan {
	change := schema.Change{Op: schema.DropSQLView, Keyspace: keyspace, Name: name, IfExists: true}
	return changePlan(change, schema.MayDrop, schema.TableResource(keyspace, name))
}

// brokenViews returns the views that worked under an earlier schema, and now fail or lack a column that they had.
func brokenViews(before, now *plan.Schema) (broken [][2]string, err error) {
	pins, err := sql.PinViews(before, now) // as the engine will when it runs the change
	if err != nil {
		return nil, err
	}
	keyspaces := now.Catalog.Keyspaces
	for _, keyspace := range slices.Sorted(maps.Keys(keyspaces)) {
		if dbname.IsTemporary(keyspace) && keyspace != now.Settings.Keyspace(dbname.Temporary) {
			continue // its session may have ended, or its node may be down
		}
		for _, view := range slices.Sorted(maps.Keys(keyspaces[keyspace].SQLViews)) {
			mark := now.Memory.Used()
			had, worked := sql.ViewColumns(before, keyspace, view)
			has, works := sql.ViewColumns(pins.Schema, keyspace, view)
			if err := now.Memory.Check(); err != nil {
				return nil, plan.MemoryError(err)
			}
			now.Memory.ReleaseTo(mark)
			if worked && (!works || slices.ContainsFunc(had, func(name string) bool { return !slices.Contains(has, name) })) {
				broken = append(broken, [2]string{keyspace, view})
			}
		}
	}
	return broken, nil
}

// CheckDrop refuses to drop a table that a view reads, as DROP TABLE does in a schema that CREATE SCHEMA made.
func CheckDrop(before *plan.Schema, t *schema.Table) error {
	if k, ok := before.Catalog.Keyspace(t.Keyspace); !ok || !dialect.DependentViews.In(k) {
		return nil
	}
	drop, after := dropPlan(t).Body.(*plan.Change), *before
	drop.IfExists = true
	var err error
	if after.Catalog, err = applied(before.Catalog, drop); err != nil {
		return wire.From(wire.CodeInvalid, err)
	}
	broken, err := brokenViews(before, &after)
	if len(broken) > 0 {
		return wire.Errorf(wire.CodeInvalid, "view %s depends on table %s: drop it first",
			strings.Join(broken[0][:], "."), t.FullName()).WithState(dependentObjects)
	}
	return err
}

func (d dropper) dropBrokenViews(before *plan.Schema) error {
	broken, err := brokenViews(before, d.script.schema)
	if err != nil {
		return err
	}
	if len(broken) > 0 && !d.cascade {
		return d.script.errorf(dependentObjects, "view %s depends on what would be dropped: drop it first, or use CASCADE",
			before.Catalog.NameOf(broken[0][0], broken[0][1]))
	}
	for _, view := range broken {
		d.script.remark("drop cascades to view %s", before.Catalog.NameOf(view[0], view[1]))
		if err := d.script.add(d.cascaded(view[0], dropViewPlan(view[0], view[1]))); err != nil {
			return err
		}
	}
	if len(broken) > 0 { // a view may read only the intact columns of one that is now dropped
		return d.dropBrokenViews(before)
	}
	return nil
}

// cascaded lets a step of CASCADE in a keyspace go without permissions, if that is in the database of all that the
// statement names. As in PostgreSQL, another role's objects cannot keep an owner from dropping something.
func (d dropper) cascaded(keyspace string, p *plan.Plan) *plan.Plan {
	s, catalog := d.script, d.script.locks.catalogAtStart
	database := catalog.DatabaseOf(keyspace)
	elsewhere := func(name *syntax.From) bool {
		return catalog.DatabaseOf(keyspaceOf(s.DDL, name, s.schema, s.keyspace)) != database
	}
	if database != "" && !slices.ContainsFunc(s.Names, elsewhere) {
		p.Needs = nil
	}
	return p
}

func (d dropper) dropColumn(t *schema.Table, c *schema.Column) error {
	before := d.script.schema
	if err := d.dropMaterializedViews(t); err != nil {
		return err
	}
	if c.Kind < schema.Static && d.script.canRebuild(t) {
		if err := d.dropPrimaryKey(t); err != nil {
			return err
		}
		t = d.script.current(t)
		c, _ = t.Column(c.Name)
	}
	if err := d.dropDependents(t, c); err != nil {
		return err
	}
	if err := d.script.addCQL(&cql.AlterTable{Table: build.NameOf(t), Drop: []cql.Ident{{Name: c.Name}}}); err != nil {
		return err
	}
	if err := d.dropOwnedSequences(t, c); err != nil {
		return err
	}
	for _, k := range c.Checks { // a constraint with a name may have terms on other columns
		if k.Name == "" {
			continue
		}
		if _, err := (namedConstraint{d.script, d.script.current(t), k.Name}).renameCheck(""); err != nil {
			return err
		}
	}
	return d.dropBrokenViews(before)
}

// dropDependents drops the constraints and indexes that a column is in.
func (d dropper) dropDependents(t *schema.Table, c *schema.Column) error {
	s := d.script
	for g := generatedFrom(t, c); g != nil; g = generatedFrom(t, c) {
		if !d.cascade {
			return s.errorf(dependentObjects, "generated column %s depends on column %s: drop it first, or use CASCADE", g.Name, c.Name)
		}
		s.remark("drop cascades to column %s of table %s", g.Name, t.Name)
		if err := d.dropColumn(t, g); err != nil {
			return err
		}
		t = s.current(t)
	}
	var drops []*plan.Plan
	if t.Constraints.GenerationOf(c) != nil {
		drops = endGeneration(t, c)
	}
	for _, k := range t.Constraints.Checks {
		if slices.Contains(k.Condition.Columns, c.Ref()) {
			drops = append(drops, constraintPlan(t, schema.ConstraintChange{Name: k.Name}))
		}
	}
	for _, f := range t.Constraints.ForeignKeys {
		if slices.Contains(f.Columns, c.Ref()) {
			drops = append(drops, constraintPlan(t, schema.ConstraintChange{Name: f.Name}))
		}
	}
	err := s.addAll(drops...)
	for i := 0; i < len(t.Indexes) && err == nil; i++ {
		if t.Indexes[i].Covers(c) {
			err = d.dropIndex(t.Keyspace, t.Indexes[i].Name)
		}
	}
	return err
}

func (d dropper) dropPrimaryKey(t *schema.Table) error {
	s := d.script
	overKey := func(l *schema.Link) bool { return l.Index == nil || t.IsKeyIndex(l.Index) }
	if !s.canRebuild(t) {
		return s.errorf(sqlstate.FeatureNotSupported, "only a transactional table of a schema or a database can lose its primary key")
	}
	if err := d.dropLinksTo(t, overKey); err != nil {
		return err
	}
	r := newRebuild(s, s.current(t))
	r.key, r.keyName = nil, ""
	return r.add()
}

// dropLinksTo drops some of the foreign keys that refer to a table. Without cascade it fails instead, unless the statement
// drops their tables too.
func (d dropper) dropLinksTo(t *schema.Table, which func(*schema.Link) bool) error {
	for _, l := range d.script.schema.Catalog.LinksTo(t) {
		switch {
		case !which(l):
			continue
		case strings.HasPrefix(d.script.Kind, "DROP ") && d.script.Kind != "DROP INDEX" && d.drops(l.Child):
		case !d.cascade:
			return d.script.errorf(dependentObjects, "constraint %s on table %s depends on table %s: drop it first, or use CASCADE",
				l.Name, l.Child.Name, t.Name)
		default:
			d.script.remark("drop cascades to constraint %s on table %s", l.Name, l.Child.Name)
		}
		if err := d.script.dropLink(l); err != nil {
			return err
		}
	}
	return nil
}

func (d dropper) dropIndex(keyspace, name string) error {
	if k, ok := d.script.schema.Catalog.Keyspace(keyspace); ok {
		if t, x := k.Index(name); x != nil {
			if err := d.dropLinksTo(t, func(l *schema.Link) bool { return needsIndex(l, x) }); err != nil {
				return err
			}
			d.noteKeptLinks(t, x)
			return d.script.addCQL(&cql.DropIndex{Index: cql.Name{Keyspace: keyspace, Name: name}, IfExists: true})
		}
		if t := keyNamed(k, name); t != nil && !d.script.If {
			return d.script.errorf(dependentObjects, "cannot drop index %s, because it is the primary key of table %s",
				name, t.FullName())
		}
	}
	return d.script.missing(d.script.If, sqlstate.UndefinedObject, "index "+name)
}

// noteKeptLinks warns of the foreign keys that CASCADE keeps, because another key has the columns of a dropped index.
// PostgreSQL ties each foreign key to one index, and may drop them. The catalog does not record such a tie.
func (d dropper) noteKeptLinks(t *schema.Table, x *schema.Index) {
	if !d.cascade || x.Unique == nil || x.IsComputed() {
		return
	}
	columns := slices.Sorted(slices.Values(x.Unique.Columns))
	for _, l := range d.script.schema.Catalog.LinksTo(t) {
		if slices.Equal(columns, slices.Sorted(slices.Values(build.Names(l.To)))) && !needsIndex(l, x) {
			d.script.notice("dropping %s does not cascade to constraint %s on table %s, because table %s has another "+
				"unique key with the same columns", x.Name, l.Name, l.Child.Name, t.Name)
		}
	}
}

func (d dropper) dropSequence(keyspace, name string) error {
	s := d.script
	var t *schema.Table
	var c *schema.Column
	if k, ok := s.schema.Catalog.Keyspace(keyspace); ok {
		t, c = plan.FindSequence(k, name)
	}
	if t == nil {
		return s.missing(s.If, sqlstate.UndefinedTable, "sequence "+name)
	}
	users := []use{{t, c}}
	if c == nil {
		users = sequenceChange{s, t, nil}.users()
	}
	if len(users) > 0 && !d.cascade {
		return s.errorf(dependentObjects, "the default of column %s of table %s depends on sequence %s: drop it first, or use CASCADE",
			users[0].column.Name, users[0].table.Name, name)
	}
	if err := d.dropDefaults(users); err != nil {
		return err
	}
	if c == nil {
		return s.add(dropPlan(t))
	}
	return nil
}

// dropDefaults drops the defaults of the columns that use a sequence which is being dropped.
func (d dropper) dropDefaults(users []use) error {
	for _, u := range users {
		d.script.remark("drop cascades to the default of column %s of table %s", u.column.Name, u.table.Name)
		p := editPlan(u.table, u.column, schema.ColumnEdit{Default: new("")})
		if _, isSerial := plan.SequenceOf(u.column); !isSerial { // otherwise this step is what drops the sequence
			p = d.cascaded(u.table.Keyspace, p)
		}
		if err := d.script.addAll(p); err != nil {
			return err
		}
	}
	return nil
}

// dropOwnedSequences drops the sequences of columns that are gone, unless another column has one as its default.
func (d dropper) dropOwnedSequences(t *schema.Table, columns ...*schema.Column) (err error) {
	s := d.script
	for _, q := range s.ownedSequences(t, columns) {
		switch {
		case err != nil, d.drops(q):
		case slices.ContainsFunc(sequenceChange{s, q, nil}.users(), func(u use) bool { return s.Kind != "DROP TABLE" || !d.drops(u.table) }):
			err = sequenceChange{s, q, nil}.setOwner("", "")
		default:
			err = s.addAll(dropPlan(q))
		}
	}
	return err
}

func (d dropper) dropType(keyspace, name string) error {
	e, columns := d.script.enum(keyspace, name)
	if k, ok := d.script.schema.Catalog.Keyspace(keyspace); ok && k.Types[name] != nil {
		return d.script.addCQL(&cql.DropType{Type: cql.Name{Keyspace: keyspace, Name: name}})
	} else if e == nil {
		return d.script.missing(d.script.If, sqlstate.UndefinedObject, "type "+name)
	}
	if err := d.dropEnumColumns(name, columns); err != nil {
		return err
	}
	err := d.script.addAll(enumPlan(schema.DropType, e, schema.MayDrop))
	d.script.expectEnum(keyspace, name, nil)
	return err
}

func (d dropper) dropEnumColumns(name string, columns []use) error {
	s := d.script
	for _, u := range columns {
		if !d.cascade {
			return s.errorf(dependentObjects, "column %s of table %s depends on type %s: drop it first, or use CASCADE", u.column.Name,
				u.table.Name, name)
		}
		s.remark("drop cascades to column %s of table %s", u.column.Name, u.table.Name)
		c, exists := s.current(u.table).Column(u.column.Name)
		if !exists { // it was generated from another of the columns
			continue
		}
		if err := s.requireDraft(); err != nil {
			return err
		}
		if err := d.dropColumn(s.current(u.table), c); err != nil {
			return err
		}
	}
	return nil
}

func (d dropper) dropSchema(name, _ string) error {
	s := d.script
	k, ok := s.schema.Keyspace(name)
	switch {
	case !ok:
		return s.missing(s.If, sqlstate.InvalidSchemaName, "schema "+s.shown(name))
	case k.Place.Schema == dbname.Public && s.schema.Settings.OwnDatabase() != "":
		return d.emptyPublic(k)
	case d.cascade:
		for _, enum := range slices.Sorted(maps.Keys(k.Enums)) {
			_, columns := s.enum(name, enum)
			if err := d.dropEnumColumns(enum, slices.DeleteFunc(columns, func(u use) bool { return d.drops(u.table) })); err != nil {
				return err
			}
		}
		return d.dropKeyspace(k)
	}
	p, err := planCQL(&cql.DropKeyspace{Name: name}, s.schema)
	if err != nil {
		return s.placed(err)
	}
	if err := d.dropSequences(name); err != nil {
		return err
	}
	change := p.Body.(*plan.Change)
	change.IfExists, change.SQL().IfEmpty = s.If, true
	if _, _, err := s.schema.Catalog.Apply(&change.Change, 0); err != nil {
		return s.errorf(dependentObjects, "%v", err)
	}
	return s.add(p)
}

// dropSequences drops the table of a keyspace's sequences if it is the only one left, as it would keep DROP SCHEMA from
// succeeding.
func (d dropper) dropSequences(keyspace string) error {
	k, ok := d.script.schema.Catalog.Keyspace(keyspace)
	if !ok || k.Tables.Len() != 1 || k.Tables.Get(plan.SequencesTable) == nil {
		return nil
	}
	return d.script.add(dropPlan(k.Tables.Get(plan.SequencesTable)))
}

// dropKeyspace drops a keyspace with all in it, and the foreign keys and defaults that refer into it.
func (d dropper) dropKeyspace(k *schema.Keyspace) error {
	s := d.script
	for _, t := range k.Tables.Sorted() {
		if err := (dropper{script: s, cascade: true}).dropLinksTo(t, func(l *schema.Link) bool { return l.Child.Keyspace != k.Name }); err != nil {
			return err
		}
	}
	users := s.columnsWith(func(t *schema.Table, c *schema.Column) bool {
		keyspace, name := plan.NamedSequenceOf(t, c)
		return name != "" && keyspace == k.Name && t.Keyspace != k.Name
	})
	if err := d.dropDefaults(users); err != nil {
		return err
	}
	p, err := planCQL(&cql.DropKeyspace{Name: k.Name, IfExists: s.If}, s.schema)
	if err != nil {
		return s.placed(err)
	}
	if s.Kind == "DROP DATABASE" {
		p.Needs[0].Or = &plan.Need{May: schema.Owns, On: schema.DatabaseResource(k.Place.Database)}
	}
	return s.add(p)
}

// emptyPublic is DROP SCHEMA public. The keyspace stays, because it stands for its database.
func (d dropper) emptyPublic(k *schema.Keyspace) (err error) {
	s := d.script
	if !d.cascade && !isEmpty(k) {
		return s.errorf(dependentObjects, "cannot drop schema public because other objects depend on it: use DROP SCHEMA … CASCADE")
	}
	err = cmp.Or(s.engine.Allow(changePlan(schema.Change{}, schema.MayDrop, schema.TablesResource(k.Name))),
		s.requireDraft())
	for _, name := range slices.Sorted(maps.Keys(k.SQLViews)) {
		err = cmp.Or(err, s.dropView(k.Name, name))
	}
	for _, name := range k.Tables.Names() {
		if err == nil && name != plan.SequencesTable && s.current(k.Tables.Get(name)) != nil { // a sequence goes with its owner
			err = d.dropTable(k.Name, name)
		}
		if err == nil { // there may be more than MaxSteps
			err = s.flush()
		}
	}
	types := k.TypesInOrder()
	slices.Reverse(types)
	for _, name := range slices.AppendSeq(types, maps.Keys(k.Enums)) {
		err = cmp.Or(err, d.dropType(k.Name, name))
	}
	err = cmp.Or(err, s.dropSchemaProperties(k))
	roles, on := s.schema.Catalog.Roles, schema.SchemaResource(k.Name)
	for _, role := range append(roles.Names(), schema.PublicRole) { // its privileges go with it
		if held := roles.GrantedTo(role, on[0]); held != 0 && held&schema.Owns == 0 {
			err = cmp.Or(err, s.add(grantPlan(role, on, held, true, nil)))
		}
	}
	return err
}

func (d dropper) dropDatabase() error {
	name, before := d.script.Names[0].Database, d.script.schema
	switch d.script.at = d.script.Names[0].At; {
	case !before.Catalog.HasDatabase(name):
		return d.script.missing(d.script.If, unknownDatabase, "database "+name)
	case before.Settings.OwnDatabase() == name:
		return d.script.errorf("55006", "cannot drop the currently open database")
	}
	public := dbname.Keyspace(name, dbname.Public) // it goes last, because the database's owner goes with it
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(before.Catalog.Keyspaces)),
		func(k string) bool { return k == public })
	for _, keyspace := range append(others, public) {
		k := d.script.schema.Catalog.Keyspaces[keyspace]
		if k.Place.Database != name || dbname.IsTemporary(keyspace) { // those end with their sessions
			continue
		}
		if k.Place.Schema != dbname.Public && d.script.requireDraft() != nil {
			return ErrNeedsDraft
		}
		if err := d.dropKeyspace(k); err != nil {
			return err
		}
	}
	return nil
}
