package ddl

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has comments, and dropping with what depends on it.

const (
	dependentObjects = sqlstate.DependentObjects
	noOwners         = "OWNER TO changed nothing: there are no owners. Use GRANT to give a role permissions"
)

// dropAll drops each named object, and deals with the foreign keys and the views that depend on one of them.
func (s *script) dropAll() error {
	before := s.schema
	drop := map[string]func(keyspace, name string) error{
		"DROP SCHEMA": s.dropSchema, "DROP TABLE": s.dropTable, "DROP VIEW": s.dropView, "DROP SEQUENCE": s.dropSequence,
		"DROP TYPE": s.dropType,
	}[s.Kind]
	if err := s.eachName(drop); err != nil {
		return err
	}
	return s.dropBrokenViews(before, s.Cascade)
}

// drops reports whether the statement names a table, or its schema.
func (s *script) drops(t *schema.Table) bool {
	return slices.ContainsFunc(s.Names, func(name *syntax.From) bool {
		if name.Database != "" && name.Keyspace == "" {
			return s.schema.Catalog.DatabaseOf(t.Keyspace) == name.Database
		}
		return keyspaceOf(s.DDL, name, s.schema, s.keyspace) == t.Keyspace && (name.Name == "" || name.Name == t.Name)
	})
}

func (s *script) dropTable(keyspace, name string) error {
	k := s.schema.Catalog.Keyspaces[keyspace]
	if t, ok := s.schema.Catalog.Table(keyspace, name); ok && t.Options.IsSequence() { // CQL knows it as a table
		return s.dropSequence(keyspace, name)
	}
	t, err := s.table(keyspace, name, s.If || k != nil && k.WentWithBucket(name))
	if t == nil {
		return err
	}
	if err := s.dropMaterializedViews(t, s.Cascade); err != nil {
		return err
	}
	if err := s.dropLinksTo(t, s.Cascade, func(l *schema.Link) bool { return l.Child != t }); err != nil {
		return err
	}
	p := dropPlan(t)
	p.Body.(*plan.Change).IfExists = s.If
	if err := s.add(p); err != nil {
		return err
	}
	return s.dropOwnedSequences(t, t.Columns...)
}

func (s *script) dropMaterializedViews(t *schema.Table, cascade bool) error {
	for _, v := range t.NamedViews() {
		if !cascade {
			return s.errorf(dependentObjects, "materialized view %s depends on table %s: drop it first, or use CASCADE", v.Name, t.Name)
		}
		s.remark("drop cascades to materialized view %s.%s", t.Keyspace, v.Name)
		if err := s.addCQL(&cql.DropView{View: cql.Name{Keyspace: t.Keyspace, Name: v.Name}}); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) dropView(keyspace, name string) error {
	if _, ok := s.schema.Catalog.Table(keyspace, name); ok {
		return s.errorf(sqlstate.WrongObjectType, "%s.%s is a table, not a view", keyspace, name)
	}
	if s.schema.Catalog.SQLView(keyspace, name) == "" {
		return s.missing(s.If, sqlstate.UndefinedTable, "view "+name)
	}
	change := schema.Change{Op: schema.DropSQLView, Keyspace: keyspace, Name: name, IfExists: true}
	return s.add(changePlan(change, schema.MayDrop, schema.TablesResource(keyspace)))
}

// brokenViews returns the views that worked under an earlier schema, and now fail or lack a column that they had.
func brokenViews(before, now *plan.Schema) (broken [][2]string, err error) {
	after, _, err := sql.PinViews(before, now) // as the engine will when it runs the change
	if err != nil {
		return nil, err
	}
	keyspaces := now.Catalog.Keyspaces
	for _, keyspace := range slices.Sorted(maps.Keys(keyspaces)) {
		for _, view := range slices.Sorted(maps.Keys(keyspaces[keyspace].SQLViews)) {
			mark := now.Memory.Used()
			had, worked := sql.ViewColumns(before, keyspace, view)
			has, works := sql.ViewColumns(after, keyspace, view)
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
	if k, ok := before.Catalog.Keyspace(t.Keyspace); !ok || !k.SQL {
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
		return wire.Errorf(wire.CodeInvalid, "view %s depends on table %s.%s: drop it first",
			strings.Join(broken[0][:], "."), t.Keyspace, t.Name).WithState(dependentObjects)
	}
	return err
}

func (s *script) dropBrokenViews(before *plan.Schema, cascade bool) error {
	broken, err := brokenViews(before, s.schema)
	if err != nil {
		return err
	}
	if len(broken) > 0 && !cascade {
		return s.errorf(dependentObjects, "view %s depends on what would be dropped: drop it first, or use CASCADE",
			strings.Join(broken[0][:], "."))
	}
	for _, view := range broken {
		s.remark("drop cascades to view %s.%s", view[0], view[1])
		if err := s.dropView(view[0], view[1]); err != nil {
			return err
		}
	}
	if len(broken) > 0 { // a view may read only the intact columns of one that is now dropped
		return s.dropBrokenViews(before, cascade)
	}
	return nil
}

func (s *script) comment(t *schema.Table) error {
	if s.Column == "" {
		return s.addCQL(build.SetOptions(build.NameOf(t), build.Option("comment", s.Comment)))
	}
	c, err := s.column(t, s.Column, false)
	if err != nil {
		return err
	}
	return s.add(editPlan(t, c, schema.ColumnEdit{Comment: &s.Comment}))
}
