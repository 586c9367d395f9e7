package systables

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func kindRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) error {
		return e.row(fields{
			"keyspace_name": text(t.Keyspace), "table_name": text(t.Name),
			"kind": text(t.KindName()), "options": text(strings.Join(t.Options.Chosen(), " AND ")),
		})
	})
}
