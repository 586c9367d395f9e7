package transaction

import (
	"reflect"
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Schema is the catalog as one transaction sees it, and knows which tables are the transaction's own. It is safe for
// concurrent use.
type Schema struct {
	x     *exec.Executor
	draft atomic.Pointer[draft.Draft] // nil: the transaction's schema is the cluster's
}

// UseDraft makes the transaction judge tables by a draft's schema, or for nil by the cluster's.
func (s *Schema) UseDraft(d *draft.Draft) { s.draft.Store(d) }

func (s *Schema) catalog() *schema.Catalog {
	if d := s.draft.Load(); d != nil {
		return d.Catalog()
	}
	return s.x.Catalog()
}

// isStaged reports whether a table exists only in the draft, because the transaction has created or truncated it.
func (s *Schema) isStaged(t *schema.Table) bool {
	d := s.draft.Load()
	return d != nil && d.Stages(t)
}

// IsPrivate reports whether no other transaction can write a table.
func (s *Schema) IsPrivate(t *schema.Table) bool {
	d := s.draft.Load()
	return d != nil && (d.Stages(t) || d.Holding(t).Holder != "")
}

// isDropped reports whether the draft drops or truncates a table.
func (s *Schema) isDropped(id row.StorageID) bool {
	_, visible := s.catalog().TableByStorage(id)
	return s.draft.Load() != nil && !visible
}

// isCopying reports whether the transaction itself has made a table read-only, to replace it.
func (s *Schema) isCopying(t *schema.Table) bool {
	stored, exists := s.x.Cluster().Catalog().TableByStorage(t.Storage)
	return t.ReadOnly && exists && !stored.ReadOnly
}

// current returns the newest version of a table, also of one that the draft drops.
func (s *Schema) current(id row.StorageID) (t *schema.Table, exists bool) {
	if t, exists = s.catalog().TableByStorage(id); exists {
		return t, true
	}
	return s.x.Catalog().TableByStorage(id)
}

// checkSharedSince fails if a written table is gone or has other constraints than in an earlier public catalog. A draft's
// constraints are not public, so that is another session's doing.
func (s *Schema) checkSharedSince(before *schema.Catalog, written []*schema.Table) error {
	shared := s.x.Catalog()
	for _, t := range written {
		was, now := publicTable(before, t.Storage), publicTable(shared, t.Storage)
		switch {
		case s.draft.Load() == nil || was == now || was == nil:
		case now == nil:
			return conflict("table %s was dropped or truncated", t.FullName())
		case !s.sameConstraints(was, now) || view.CheckPlanned(was, now, nil) != nil:
			return conflict("table %s was altered", t.FullName())
		}
	}
	return nil
}

// publicTable returns a table without what drafts have staged in it, or nil.
func publicTable(c *schema.Catalog, id row.StorageID) (t *schema.Table) {
	if stored, exists := c.TableByStorage(id); exists {
		t, _ = c.Table(stored.Keyspace, stored.Name)
	}
	return t
}

// hasNewChild reports whether another session has added a foreign key that refers to a written table.
func (s *Schema) hasNewChild(t *table) bool {
	return slices.ContainsFunc(s.x.Catalog().LinksTo(t.Table), func(l *schema.Link) bool {
		return !slices.ContainsFunc(t.referredBy, func(known *schema.Link) bool {
			return known.References == l.References || s.followsRewrite(known, l)
		})
	})
}

// followsRewrite reports whether a foreign key is what a rewrite of its child has made of another. A transaction that has
// taken a value from the parent has written the former references, and fails because they are gone.
func (s *Schema) followsRewrite(was, is *schema.Link) bool {
	_, stays := s.current(was.Child.Storage)
	return !stays && was.Name == is.Name && slices.Equal(was.ParentColumns, is.ParentColumns)
}

// writtenAlike reports whether two versions of a table commit their writes the same way, with the same constraints.
func (s *Schema) writtenAlike(planned, now *schema.Table) bool {
	return planned.Epoch == now.Epoch || planned.Transactional() == now.Transactional() && s.sameConstraints(planned, now)
}

// sameConstraints compares what view.CheckPlanned does not: unique indexes, the table's constraints, and enums.
// A unique index may have been dropped. A new one does not count until its build begins, which will find the rows.
func (s *Schema) sameConstraints(planned, now *schema.Table) bool {
	missed := func(x *schema.Index) bool { return x.Unique.Stage != schema.UniqueDraining }
	return !slices.ContainsFunc(addedUnique(planned, now), missed) &&
		reflect.DeepEqual(enforced(planned), enforced(now)) && schema.KeepsLabels(planned, now)
}

// addedUnique returns the unique indexes that an earlier version of a table lacks.
func addedUnique(earlier, now *schema.Table) []*schema.Index {
	known := earlier.ConstraintStorages()
	return slices.DeleteFunc(now.Indexes.Unique(), func(x *schema.Index) bool { return slices.Contains(known, x.Unique.Claims) })
}

// enforced returns a table's constraints as writers see them, who obey a constraint whether or not it is validated.
func enforced(t *schema.Table) schema.Constraints {
	c := t.Constraints
	c.Checks, c.ForeignKeys = nil, nil
	for _, k := range t.Constraints.Checks {
		c.Checks = append(c.Checks, &schema.RowCheck{Name: k.Name, Condition: k.Condition})
	}
	for _, f := range t.Constraints.ForeignKeys {
		key := *f
		key.NotValid, key.Building = false, false
		c.ForeignKeys = append(c.ForeignKeys, &key)
	}
	return c
}
