package ddl

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// uniqueDefinitions returns a new table's UNIQUE constraints. As in PostgreSQL, one that repeats the primary key
// or an earlier constraint is left out.
func uniqueDefinitions(t *syntax.TableDefinition) (list []cql.UniqueConstraint) {
	have := [][]string{slices.Concat(t.Key...)}
	for _, u := range t.Unique {
		if slices.ContainsFunc(have, func(columns []string) bool { return slices.Equal(columns, u.Columns) }) {
			continue
		}
		have = append(have, u.Columns)
		list = append(list, cql.UniqueConstraint{Name: cql.Ident{Name: u.Name}, Columns: build.Idents(u.Columns)})
	}
	return list
}

// addUnique builds a unique index over a table's rows.
func (s *script) addUnique(t *schema.Table, u syntax.IndexDefinition, constraint bool) error {
	for _, name := range u.Columns {
		if _, err := s.column(t, name, false); err != nil {
			return err
		}
	}
	if _, same := s.schema.Catalog.Keyspaces[t.Keyspace].Index(u.Name); same != nil {
		return s.errorf(sqlstate.DuplicateTable, "relation %s.%s already exists", t.Keyspace, u.Name)
	}
	var options map[string]string
	if constraint {
		options = map[string]string{schema.OptionConstraint: "true"}
	}
	return s.addCQL(createUnique(t, u.Name, u.Columns, options))
}

func createUnique(t *schema.Table, name string, columns []string, options map[string]string) cql.Statement {
	create := build.CreateIndex(build.NameOf(t), name, columns...)
	create.Unique, create.Options = true, build.IndexOptions(options)
	return create
}

// addColumnWithUnique is ADD COLUMN with its UNIQUE, unless IF NOT EXISTS finds the column.
func (s *script) addColumnWithUnique(t *schema.Table, a *syntax.Action) error {
	_, existed := t.Column(a.Column)
	if err := s.addColumn(t, a); err != nil || existed || a.Table.Unique == nil {
		return err
	}
	return s.addUnique(s.current(t), a.Table.Unique[0], true)
}

func (s *script) dropConstraint(t *schema.Table, a *syntax.Action) error {
	if slices.ContainsFunc(t.Uniques(), func(x *schema.Index) bool { return x.Name == a.To && !t.IsKeyIndex(x) }) {
		return s.dropIndex(t.Keyspace, a.To)
	}
	if a.To == t.Name+schema.KeyIndexSuffix {
		return s.errorf(sqlstate.FeatureNotSupported, "a primary key cannot be dropped")
	}
	return s.dropCheck(t, a)
}

// withoutUniques adds the step that replaces a table. Its unique indexes are dropped before, and built again after.
// If it has any, swap must leave the table read-only, so that no duplicate is written in between.
func (s *script) withoutUniques(t *schema.Table, swap *plan.Plan) error {
	for _, x := range t.Uniques() {
		if err := s.dropIndex(t.Keyspace, x.Name); err != nil {
			return err
		}
		undo, err := planCQL(createUnique(t, x.Name, x.Unique.Columns, x.Options), s.schema)
		if err != nil {
			return s.placed(err)
		}
		s.undoneBy(undo)
	}
	if err := s.add(swap); err != nil || len(t.Uniques()) == 0 {
		return err
	}
	unlock := sqlPlan(t, schema.SQLChange{ReadOnly: new(false)})
	s.addWork(func() error {
		s.undo = []*plan.Plan{unlock} // the old table is gone
		return nil
	})
	for _, x := range t.Uniques() {
		if err := s.addCQL(createUnique(t, x.Name, x.Unique.Columns, x.Options)); err != nil {
			return err
		}
	}
	return s.add(unlock)
}

// indexes reports whether an index depends on a column.
func indexes(x *schema.Index, c *schema.Column) bool {
	return x.Column == c.Name || x.Unique != nil && slices.Contains(x.Unique.Columns, c.Name)
}
