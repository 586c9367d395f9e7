package shell

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// Outside its database, a table is called database.schema.table. CQL knows the schema by the name of its keyspace.

// withKeyspaces replaces the database and the schema in each name of so many parts by their keyspace.
func withKeyspaces(text string, parts int) string {
	return syntax.RewriteReferences(text, func(r syntax.Reference) []string {
		if len(r.Path) != parts || r.Kind != syntax.OtherReference {
			return nil
		}
		return append([]string{dbname.Keyspace(r.Path[0], r.Path[1])}, r.Path[2:]...)
	})
}

// schemaNames returns a function that gives a keyspace of a database as database.schema, and "" for any other keyspace.
// Scripts get only "", because they have always been shown keyspaces.
func (s *shell) schemaNames(ctx context.Context) func(keyspace string) string {
	var databases []string
	if s.redirect.onScreen() && s.server.isNodedb {
		databases = s.words.databaseNames(ctx)
	}
	return func(keyspace string) string {
		database, schema := dbname.Split(keyspace)
		if database == dbname.Default || !slices.Contains(databases, database) || dbname.Keyspace(database, schema) != keyspace {
			return ""
		}
		return quote(database) + "." + quote(schema)
	}
}
