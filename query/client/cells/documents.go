package cells

import (
	"errors"

	"github.com/nodedb/nodedb/query/wire"
)

// SQLTypesQuery lists the columns of a table with their SQL types. It is how a client finds json columns, which
// system_schema and result metadata show as text. Its values are the names of the keyspace and of the table.
const SQLTypesQuery = "SELECT column_name, sql_type FROM system_views.declared_columns WHERE keyspace_name = ? AND table_name = ?"

// SQLTypes returns the SQL types of columns by name, given the outcome of SQLTypesQuery. Cassandra refuses the query,
// and has no such types.
func SQLTypes(rows [][][]byte, err error) (map[string]string, error) {
	if e, ok := errors.AsType[*wire.Error](err); ok && (e.Code == wire.CodeInvalid || e.Code == wire.CodeUnauthorized) {
		return nil, nil
	}
	declared := map[string]string{}
	for _, row := range rows {
		if len(row) == 2 {
			declared[string(row[0])] = string(row[1])
		}
	}
	return declared, err
}

// TypeName is the column's type in CREATE TABLE.
func (c *Column) TypeName() string {
	if c.JSON {
		return "json"
	}
	return c.Type.String()
}
