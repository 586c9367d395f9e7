package ddl

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// uniqueDefinitions returns a new table's UNIQUE constraints. As in PostgreSQL, one that repeats the primary key
// or an earlier constraint is left out. So is one that needs a shape.
func uniqueDefinitions(t *syntax.TableDefinition) (list []cql.UniqueConstraint) {
	have := [][]string{slices.Concat(t.Key...)}
	for _, u := range t.Unique {
		if u.NullsEqual || slices.ContainsFunc(have, func(columns []string) bool { return slices.Equal(columns, u.Columns) }) {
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
	if u.NullsEqual {
		return s.addShaped(t, &u, constraint)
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
