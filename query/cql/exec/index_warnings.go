package exec

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// exactMatchWarning returns a warning if a new index has given its column both an index that ignores case or accents and a
// global one. The global index then decides what = means.
func exactMatchWarning(after *schema.Catalog, ch *schema.Change) string {
	t, exists := after.Table(ch.Keyspace, ch.Name)
	if ch.Op != schema.CreateIndex || !exists {
		return ""
	}
	global := func(x *schema.Index) bool { return x.Column == ch.Index.Column && x.IsGlobal() }
	for _, x := range t.Indexes {
		if x.Column == ch.Index.Column && x.Analyses() && !x.Cuts() && slices.ContainsFunc(t.Indexes, global) {
			return fmt.Sprintf("Column %s has a global index, so = compares its text exactly, in spite of the options of "+
				"index %s. Drop the global index to ignore case or accents.", x.Column, x.Name)
		}
	}
	return ""
}
