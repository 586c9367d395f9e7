package transaction

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// snapshot is what all statements read under REPEATABLE READ and SERIALIZABLE.
type snapshot struct {
	turn   gate // guards the rest
	taken  *txn.Snapshot
	read   *coordinator.SnapshotRead
	ended  bool
	warned bool
}

func (s *snapshot) release() {
	s.turn.Lock()
	defer s.turn.Unlock()
	if s.taken != nil && !s.ended {
		s.taken.Release()
	}
	s.ended = true
}

// Repeatable implements exec.Buffered.
func (v *Overlay) Repeatable() bool { return v.s.Repeatable && !v.b.isClosed() }

// Seconds implements exec.Cluster. For queries, values expire as of the transaction's beginning.
func (v *Overlay) Seconds() int64 {
	if v.s.Repeatable && v.s.Writes == nil {
		return v.b.validator.began
	}
	return v.Cluster.Seconds()
}

// Snapshot implements exec.Buffered.
func (v *running) Snapshot(ctx context.Context) (*txn.Snapshot, error) {
	return v.takeSnapshot(ctx, nil)
}

// takeSnapshot returns the transaction's snapshot, or nil if it needs none. first is the read that needs it, or nil.
func (v *running) takeSnapshot(ctx context.Context, first *coordinator.ReadRequest) (*txn.Snapshot, error) {
	if !v.s.Repeatable {
		return nil, nil
	}
	s := &v.b.snapshot
	s.turn.Lock()
	defer s.turn.Unlock()
	switch {
	case s.ended:
		return nil, nil
	case s.taken != nil:
		return s.taken, nil
	case v.s.Serializable && first != nil && first.Spec.Key != nil:
		// The round settles a write whose outcome was unknown, so the snapshot tells for good whether it took effect.
		if _, err := v.b.validator.fetch(ctx, &coordinator.ReadRequest{Level: consistency.Serial, Table: first.Table, Spec: first.Spec}); err != nil {
			return nil, err
		}
	}
	taken, err := v.b.x.Cluster().TakeSnapshot(ctx, txn.SnapshotRequest{All: true})
	if taken != nil {
		s.taken, s.read = taken, &coordinator.SnapshotRead{Snapshot: &taken.Snapshot}
	}
	return taken, err
}

// atSnapshot makes a read one of the transaction's snapshot, if it has one.
func (v *Overlay) atSnapshot(ctx context.Context, r *coordinator.ReadRequest) error {
	if r.Snapshot != nil || !coordinator.CanSnapshot(r.Table) || r.Spec.Nearest != nil {
		return nil
	}
	taken, err := v.takeSnapshot(ctx, r)
	switch {
	case taken == nil, v.b.Schema.isStaged(r.Table):
	case taken.Covers(r.Table):
		r.Snapshot = v.b.snapshot.read
	default:
		return conflict("table %s was created, truncated or made transactional", r.Table.FullName())
	}
	return err
}

// CheckColumn implements exec.Buffered. Adding a column writes its default to all rows, which an older snapshot lacks.
// The snapshot also lacks the values of a column that has replaced another of the same name, and a renamed label.
func (v *Overlay) CheckColumn(t *schema.Table, name string) error {
	c, ok := t.Column(name)
	if !ok {
		return nil
	}
	had := func(catalog *schema.Catalog) bool {
		version, ok := catalog.TableByStorage(t.Storage)
		if ok {
			version, ok = catalog.Public().Table(version.Keyspace, version.Name) // without the columns of drafts
		}
		return ok && slices.ContainsFunc(version.Columns, func(other *schema.Column) bool { return other.Ref() == c.Ref() })
	}
	s := &v.b.snapshot
	s.turn.Lock()
	defer s.turn.Unlock()
	if s.taken == nil || !s.taken.Covers(t) {
		return nil
	}
	then, _ := s.taken.View.Catalog.TableByStorage(t.Storage)
	if now := publicTable(v.b.x.Catalog(), t.Storage); c.IsEnum() && now != nil && !schema.KeepsLabels(then, now) {
		return conflict("a label of an enum of table %s was renamed", t.FullName())
	}
	if had(s.taken.View.Catalog) || !had(v.b.x.Cluster().Catalog()) {
		return nil
	}
	filled := c.Missing == nil && (c.Default != "" || c.NotNull()) || t.Constraints.GenerationOf(c) != nil
	if old, ok := then.Column(name); ok && old.ID != c.ID || filled {
		return conflict("column %s was added to table %s", name, t.FullName())
	}
	return nil
}

// checkUnchanged fails if a page of the present differs from the transaction's snapshot: the first to commit wins.
func (v *Overlay) checkUnchanged(ctx context.Context, r *coordinator.ReadRequest, page []byte) error {
	if !v.s.Repeatable {
		return nil
	}
	old := &coordinator.ReadRequest{Level: consistency.Quorum, Table: r.Table, Spec: r.Spec}
	if err := v.atSnapshot(ctx, old); err != nil || old.Snapshot == nil {
		return err
	}
	now, err := v.b.validator.partitionContents(&r.Spec, page, r.Table.NextColumn)
	if err != nil {
		return err
	}
	rows := windowOf(&r.Spec, r.Spec.Key, now.stop)
	old.Snapshot = &coordinator.SnapshotRead{Snapshot: old.Snapshot.Snapshot} // without a fallback
	spec := storeapi.ReadSpec{Storage: r.Spec.Storage, Token: r.Spec.Token, Key: r.Spec.Key, Slices: union(rows), Now: r.Spec.Now}
	old.Spec = spec
	page, err = v.b.validator.fetchWhole(ctx, *old)
	if err != nil {
		return err
	}
	then, err := v.b.validator.partitionContents(&spec, page, r.Table.NextColumn)
	if err == nil && !then.ofWindow(rows).agrees(now.ofWindow(rows), versions) {
		return conflict("another transaction has changed a row of table %s", r.Table.FullName())
	}
	return err
}

// SnapshotWarning says once that a statement has read some tables, but not at the transaction's snapshot. Or it is "".
func (b *Buffer) SnapshotWarning(tables []*schema.Table) string {
	s := &b.snapshot
	s.turn.Lock()
	defer s.turn.Unlock()
	plain := slices.IndexFunc(tables, func(t *schema.Table) bool {
		return !t.Virtual && !coordinator.CanSnapshot(t) && !b.Schema.IsPrivate(t)
	})
	if plain < 0 || s.warned {
		return ""
	}
	s.warned = true
	return fmt.Sprintf("%s is not a transactional table, so statements see writes to it that are made while the transaction runs",
		tables[plain].FullName())
}
