package cells

import (
	"errors"

	"github.com/nodedb/nodedb/query/wire"
)

// SQLTypesQuery lists the columns of a table with their SQL types. It is how a client finds json columns, which
// system_schema and result metadata show as text. Its values are the names of the keyspace and of the table.
const SQLTypesQuery = "SELECT column_name, sql_type FROM system_views.declared_columns WHERE keyspace_name = ? AND table_name = ?"

// JSONColumns returns the names of the json columns, given the outcome of SQLTypesQuery. Cassandra and older releases
// refuse the query, and have no such columns.
func JSONColumns(rows [][][]byte, err error) (map[string]bool, error) {
	if e, ok := errors.AsType[*wire.Error](err); ok && (e.Code == wire.CodeInvalid || e.Code == wire.CodeUnauthorized) {
		return nil, nil
	}
	names := map[string]bool{}
	for _, row := range rows {
		if len(row) == 2 && (string(row[1]) == "json" || string(row[1]) == "jsonb") {
			names[string(row[0])] = true
		}
	}
	return names, err
}

// TypeName is the column's type in CREATE TABLE.
func (c *Column) TypeName() string {
	if c.JSON {
		return "json"
	}
	return c.Type.String()
}
