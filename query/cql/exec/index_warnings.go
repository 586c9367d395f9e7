package exec

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// exactMatchWarning returns a warning if a table compares text exactly, in spite of the options of its new index.
func exactMatchWarning(after *schema.Catalog, ch *schema.Change) string {
	t, exists := after.Table(ch.Keyspace, ch.Name)
	if ch.Op != schema.CreateIndex || !exists || !t.SQL || !(&schema.Index{Using: ch.Index.Using, Options: ch.Index.Options}).Analyses() {
		return ""
	}
	return fmt.Sprintf("Table %s compares text as PostgreSQL does. So SQL does not use this index, and CQL refuses the "+
		"conditions on column %s that its options would change. Index lower(%[2]s) instead.", t.FullName(), ch.Index.Column)
}
