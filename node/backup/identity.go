package backup

import (
	"context"
	"fmt"
	"slices"
)

// Statements and routes name a table, and another table may take that name while a restore runs. So the restore notes
// the IDs of its tables. Nodes refuse rows for another ID, and the IDs are compared before the last statements.

// identify notes the IDs of the tables that the first statements have created.
func (r *restoring) identify(ctx context.Context) error {
	catalog, err := liveCatalog(ctx, r.node)
	if err != nil {
		return err
	}
	for _, from := range r.tables {
		if to := r.targets[from]; !to.existed {
			t, ok := catalog.Table(to.keyspace, to.name)
			if !ok {
				return fmt.Errorf("%s was dropped or renamed during the restore", to)
			}
			to.id = t.ID
		}
	}
	return nil
}

// checkIdentities fails if a table no longer has its name. A table that was merged into keeps a comment that it was
// given meanwhile.
func (r *restoring) checkIdentities(ctx context.Context) error {
	catalog, err := liveCatalog(ctx, r.node)
	if err != nil {
		return err
	}
	for _, from := range r.tables {
		to := r.targets[from]
		switch t := tableWithID(catalog, to.id); {
		case t == nil:
			return fmt.Errorf("%s was dropped during the restore", to)
		case nameOf(t) != to.stored():
			return fmt.Errorf("%s was renamed to %s during the restore: give it its name back", to, t.FullName())
		case !to.incomplete && !t.Options.Merging():
			end := to.setComment(to.comment)
			r.after = slices.DeleteFunc(r.after, func(statement string) bool { return statement == end })
		}
	}
	return nil
}
