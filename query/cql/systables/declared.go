package systables

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// sqlTypeOf also names the json type, which system_schema shows as text.
func sqlTypeOf(c *schema.Column) string {
	if c.SQLType == "" && c.Type.Kind == types.JSON {
		return "jsonb"
	}
	return c.SQLType
}

func declaredColumnRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) error {
		if schema.IsSystem(t.Keyspace) {
			return nil
		}
		columns := t.Declared()
		if t.HiddenKey() != nil {
			columns = slices.Concat(columns, t.PartitionKey, t.Clustering)
		}
		for i, c := range columns {
			var checks []string
			for _, k := range c.Checks {
				checks = append(checks, k.CQL(c.Name))
			}
			err := e.row(fields{
				"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "position": integer(int32(i)),
				"column_name": text(c.Name), "sql_type": text(sqlTypeOf(c)), "default_value": text(c.Default),
				"checks":  text(strings.Join(checks, " AND ")),
				"comment": text(c.Comment), "not_null": boolean(c.NotNull()), "hidden": boolean(c.Hidden), "sql_schema": boolean(t.SQL),
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}
