package ddl

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// addPrimaryKey gives a table with a hidden key a declared one, as pg_dump does after it has loaded the rows. The key
// decides where a row is stored, so the rows are copied:
//
//  1. The table becomes read-only. A fence waits for the writes in flight, and later ones are refused.
//  2. A new table with the key is created, and filled at consistency level ALL, so that no acknowledged write is missed.
//  3. If it has fewer rows than were copied, two of them had the same key.
//  4. One schema change drops the old table and gives the new one its name.
//  5. If there are unique indexes, the table stays read-only until they are built again.
//
// A failure undoes 1 and 2. After a crash, the old table is whole and read-only, and the statement can be run again.
func (s *script) addPrimaryKey(t *schema.Table, key [][]string) error {
	if err := s.checkRebuild(t); err != nil {
		return err
	}
	if err := s.add(sqlPlan(t, schema.SQLChange{ReadOnly: new(true)})); err != nil {
		return err
	}
	s.undoneBy(sqlPlan(t, schema.SQLChange{ReadOnly: new(false)}))
	s.addFence(t)
	// The name is new for each attempt, so that two attempts at once share no table.
	name := fmt.Sprintf("nodedb_copy_%d", s.engine.Timestamp())
	create, err := s.copyPlan(t, name, key)
	if err != nil {
		return err
	}
	if err := s.add(create); err != nil {
		return err
	}
	copied, _ := s.schema.Catalog.Table(t.Keyspace, name)
	s.undoneBy(dropPlan(copied))
	s.addWork(func() error { return s.copyRows(t, copied, slices.Concat(key...)) })
	swap := sqlPlan(copied, schema.SQLChange{RenameTo: t.Name, Replaces: &t.ID, ReadOnly: new(len(t.Uniques()) > 0)})
	swap.Needs = []plan.Need{{May: schema.MayAlter, On: schema.TableResource(t.Keyspace, t.Name)}}
	return s.withoutUniques(t, swap)
}

func (s *script) checkRebuild(t *schema.Table) error {
	switch {
	case t.HiddenKey() == nil:
		return s.errorf(invalidDefinition, "multiple primary keys for table %s are not allowed", t.Name)
	case t.IsLog():
		return s.errorf(sqlstate.FeatureNotSupported, "log table %s cannot get a primary key: "+
			"create a new table and fill it with INSERT INTO … SELECT", t.Name)
	case t.Log != nil:
		return s.errorf(sqlstate.FeatureNotSupported, "table %s has a change log, whose changes have the old key: "+
			"set cdc = false, add the primary key, and enable cdc again", t.Name)
	case len(s.Actions) > 1:
		return s.errorf(sqlstate.FeatureNotSupported, "ADD PRIMARY KEY must be the only action of its ALTER TABLE")
	case len(t.Indexes) > len(t.Uniques()) || len(t.Views) > 0 || t.Masked():
		return s.errorf(sqlstate.FeatureNotSupported, "table %s has indexes, materialized views or masks: "+
			"drop them, add the primary key, and create them again", t.Name)
	}
	return s.need(t, schema.MaySelect, schema.MayModify)
}

// storedChecks returns the CHECK terms that the catalog has for a column.
func storedChecks(c *schema.Column) (checks []cql.Check, err error) {
	for _, k := range c.Checks {
		check := cql.Check{Of: k.Of, Op: k.Op, Name: k.Name}
		if k.Op != "" {
			if check.Value, err = cql.ParseTerm(k.Text); err != nil {
				return nil, err
			}
		}
		checks = append(checks, check)
	}
	return checks, nil
}

// copyPlan creates a table like t with another key.
func (s *script) copyPlan(t *schema.Table, name string, key [][]string) (*plan.Plan, error) {
	var definitions []cql.ColumnDef
	for _, c := range t.Declared() {
		checks, err := storedChecks(c)
		if err != nil {
			return nil, s.placed(err)
		}
		d, err := definition(c, checks)
		if err != nil {
			return nil, s.placed(err)
		}
		definitions = append(definitions, d)
	}
	create := &cql.CreateTable{Table: cql.Name{Keyspace: t.Keyspace, Name: name}, Columns: definitions}
	if err := s.setKey(create, key); err != nil {
		return nil, err
	}
	if t.Transactional() {
		addKeyIndex(create, s.schema.Catalog.Keyspaces[t.Keyspace], t.Name, t.Declared(), key)
	}
	p, err := planCQL(create, s.schema)
	if err != nil {
		return nil, s.placed(err)
	}
	p.Body.(*plan.Change).Options = maps.Clone(t.Options.Given())
	return p, nil
}

func (s *script) copyRows(from, to *schema.Table, key []string) error {
	locked, _ := s.engine.Schema().Catalog.Table(from.Keyspace, from.Name)
	if err := s.eachLastingRow(s.ctx, from, consistency.All, func([][]byte) {}); err != nil {
		return err
	}
	for _, column := range key {
		query := fmt.Sprintf("SELECT count(*) FROM %s WHERE %s IS NULL", nameOf(from), quote(column))
		if nulls, err := s.count(query, consistency.All); err != nil {
			return err
		} else if nulls > 0 {
			return s.errorf(sqlstate.NotNullViolation, "column %s of table %s contains null values", column, from.Name)
		}
	}
	columns := quoteAll(build.Names(from.Declared()))
	insert := fmt.Sprintf("INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %[2]s FROM %s", nameOf(to), columns, nameOf(from))
	written, err := s.count(insert, consistency.All)
	if err != nil {
		return err
	}
	distinct, err := s.count("SELECT count(*) FROM "+nameOf(to), consistency.All)
	if err != nil {
		return err
	}
	if distinct != written {
		return s.errorf(sqlstate.UniqueViolation, "could not add the primary key: %d rows of table %s have the key of another row",
			written-distinct, from.Name)
	}
	now, _ := s.engine.Schema().Catalog.Table(from.Keyspace, from.Name)
	if now == nil || locked == nil || now.Epoch != locked.Epoch || now.NextColumn != from.NextColumn {
		return s.errorf(sqlstate.NotInPrerequisiteState, "table %s was altered concurrently: try again", from.Name)
	}
	return nil
}
