package systables

import (
	"cmp"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func droppedColumnRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) (err error) {
		for _, d := range t.Dropped {
			if d.Type == "json" { // see driverTypeName; a dropped column's type names no user type
				d.Type = "text"
			}
			err = cmp.Or(err, e.row(fields{
				"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "column_name": text(d.Name),
				"dropped_time": bigint(d.Timestamp / 1000), "kind": text(d.Kind.String()), "type": text(d.Type),
			}))
		}
		return err
	})
}
