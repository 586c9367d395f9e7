package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// restoreViews makes the views of SQL in the restored keyspaces, in as many passes as they read each other. Those that can't be made are told of.
func (r *restoring) restoreViews(ctx context.Context) {
	left := map[string]error{} // by statement
	for _, t := range r.tables {
		ks := r.state.Catalog.Keyspaces[t.Keyspace]
		for name := range ks.SQLViews {
			left[ks.CreateSQLView(name)] = errors.New("its query has the names from before --as")
		}
	}
	for again := r.as == ""; again; {
		again = false
		for _, cql := range slices.Sorted(maps.Keys(left)) {
			if left[cql] = r.node.Execute(ctx, unlessThere("VIEW", cql)); left[cql] == nil {
				delete(left, cql)
				again = true
			}
		}
	}
	for _, cql := range slices.Sorted(maps.Keys(left)) {
		r.notes = append(r.notes, fmt.Sprintf("A view is left out (%v): %s", left[cql], cql))
	}
}
