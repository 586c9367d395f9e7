package ddl

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has schemas, indexes, comments, and dropping with what depends on it.

const (
	dependentObjects = "2BP01"
	noOwners         = "OWNER TO changed nothing: there are no owners. Use GRANT to give a role permissions"
)

func (s *script) createSchema() error {
	name := s.Names[0].Keyspace
	s.at = s.Names[0].At
	if _, ok := s.schema.Keyspace(name); ok {
		return s.exists(sqlstate.DuplicateSchema, "schema", name, "")
	}
	nodes := s.engine.NodesByDatacenter()
	replication, advice := "{'class': 'NetworkTopologyStrategy'", ""
	for _, dc := range slices.Sorted(maps.Keys(nodes)) {
		replication += fmt.Sprintf(", %s: %d", types.QuoteString(dc), min(nodes[dc], build.Replicas))
		if nodes[dc] < build.Replicas {
			advice = ". After adding nodes, raise it to 3 with ALTER KEYSPACE"
		}
	}
	replication += "}"
	s.notice("schema %s has replication = %s%s", name, replication, advice)
	create := build.CreateKeyspace(name, nodes)
	create.IfNotExists = s.If // for a client that races with another
	create.Options = append(create.Options, build.Option(schema.SQLSchemaOption, true))
	return s.addCQL(create)
}

// dropAll drops each named object, and then deals with the views that read one of them.
func (s *script) dropAll(drop func(keyspace, name string) error) error {
	before := s.schema
	if err := s.eachName(drop); err != nil {
		return err
	}
	return s.dropBrokenViews(before, s.Cascade)
}

func (s *script) dropSchema(name, _ string) error {
	if _, ok := s.schema.Keyspace(name); !ok {
		return s.missing(s.If, sqlstate.InvalidSchemaName, "schema "+name)
	}
	p, err := planCQL(&cql.DropKeyspace{Name: name}, s.schema)
	if err != nil {
		return s.placed(err)
	}
	change := p.Body.(*plan.Change)
	if change.IfExists = s.If; s.Cascade {
		return s.add(p)
	}
	if err := s.dropSequences(name); err != nil {
		return err
	}
	change.SQL().IfEmpty = true
	if _, _, err := s.schema.Catalog.Apply(&change.Change, 0); err != nil {
		return s.errorf(dependentObjects, "%v", err)
	}
	return s.add(p)
}

func (s *script) dropTable(keyspace, name string) error {
	k := s.schema.Catalog.Keyspaces[keyspace]
	t, err := s.table(keyspace, name, s.If || k != nil && k.WentWithBucket(name))
	if t == nil {
		return err
	}
	if err := s.dropMaterializedViews(t, s.Cascade); err != nil {
		return err
	}
	p := dropPlan(t)
	p.Body.(*plan.Change).IfExists = s.If
	return s.add(p)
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

func (s *script) createIndex(t *schema.Table) error {
	for _, name := range s.Index.Columns {
		if _, err := s.column(t, name, false); err != nil {
			return err
		}
	}
	if _, same := s.schema.Catalog.Keyspaces[t.Keyspace].Index(s.Index.Name); same != nil {
		return s.exists(sqlstate.DuplicateTable, "index", t.Keyspace, s.Index.Name)
	}
	if s.Index.Global {
		return s.addGlobal(t)
	}
	if s.Index.Unique {
		return s.addUnique(t, *s.Index, false)
	}
	// An index only makes queries faster, so less than was asked for is no reason to fail.
	c, _ := t.Column(s.Index.Columns[0])
	indexed := slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Column == c.Name && x.Class() == "" })
	repeats := indexed && s.Index.Name == "" && (s.If || len(s.Index.Columns) == 1)
	if repeats || c.Kind == schema.PartitionKey && len(t.PartitionKey) == 1 {
		s.notice("no index was created: rows of %s are already found by column %s", t.Name, c.Name)
		return s.need(t, schema.MayAlter)
	}
	if len(s.Index.Columns) > 1 {
		s.notice("an index has one column: only %s is indexed", c.Name)
	}
	create := build.CreateIndex(build.NameOf(t), s.Index.Name, c.Name)
	create.IfNotExists, create.Options = s.If, duplicateOption(t, c)
	if c.Type.IsCollection() && !c.Type.IsMultiCell() {
		create.Targets[0].Of = "full"
	}
	return s.addCQL(create)
}

// duplicateOption returns the clause that lets a column have a further index, which stays when the others are dropped.
func duplicateOption(t *schema.Table, c *schema.Column) []cql.Property {
	taken := map[string]bool{}
	for _, x := range t.Indexes {
		if x.Column == c.Name && x.Class() == "" && x.Unique == nil {
			taken[x.Options[schema.OptionDuplicate]] = true
		}
	}
	if !taken[""] {
		return nil
	}
	n := 1
	for taken[strconv.Itoa(n)] {
		n++
	}
	return build.IndexOptions(map[string]string{schema.OptionDuplicate: strconv.Itoa(n)})
}

// addGlobal is CREATE INDEX … USING global.
func (s *script) addGlobal(t *schema.Table) error {
	switch {
	case s.Index.Unique:
		return s.errorf(sqlstate.FeatureNotSupported, "a unique index cannot be global: create a unique index and a global index")
	case len(s.Index.Columns) > 1:
		return s.errorf(sqlstate.FeatureNotSupported, "a global index has one column: index the most selective one")
	}
	create := build.CreateIndex(build.NameOf(t), s.Index.Name, s.Index.Columns[0])
	create.IfNotExists, create.Using = s.If, "global"
	return s.addCQL(create)
}

func (s *script) dropIndex(keyspace, name string) error {
	if k, ok := s.schema.Catalog.Keyspace(keyspace); ok {
		if _, x := k.Index(name); x != nil {
			return s.addCQL(&cql.DropIndex{Index: cql.Name{Keyspace: keyspace, Name: name}, IfExists: true})
		}
	}
	return s.missing(s.If, sqlstate.UndefinedObject, "index "+name)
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
