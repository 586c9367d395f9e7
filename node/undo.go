package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/changes/undo"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// undoer is the engine's undo, which also keeps the objects of S3 buckets whole.
type undoer struct {
	*query.Engine
	objects *objectstore.Store
}

// Undo reverses changes of a table.
func (u undoer) Undo(
	ctx context.Context, s *query.Session, keyspace, table string, r *undo.UndoRequest, emit func(*undo.UndoLine) error,
) error {
	var guard undo.Guard
	switch t, ok := u.Executor().Catalog().Table(keyspace, table); {
	case ok && t.Has(schema.TraitBucket):
		guard = func(ctx context.Context, _ string, undone *plan.Row) (string, error) {
			return u.guardRecord(ctx, undone, r.DryRun)
		}
	case ok && schema.BucketChunks.Fits(t) && u.Executor().Catalog().Keyspaces[keyspace].Owner(t) != nil:
		guard = guardChunk
	}
	return u.UndoWith(ctx, s, keyspace, table, r, guard, emit)
}

// guardRecord skips a manifest whose chunks are collected: it would replace a whole object by a damaged one. Otherwise
// the chunks that the undo leaves without a record become garbage.
func (u undoer) guardRecord(ctx context.Context, undone *plan.Row, dryRun bool) (string, error) {
	t := undone.Table
	b, err := u.objects.Open(t.Keyspace, t.Name)
	if err != nil || undone.Clustering == nil {
		return "", err
	}
	column := func(name string) []byte {
		at := slices.IndexFunc(t.Columns, func(c *schema.Column) bool { return c.Name == name })
		return undone.Value(at, t.Columns[at])
	}
	if rule := b.DueRule(column); rule != nil {
		return fmt.Sprintf("the lifecycle rule %q would delete the object again: disable that rule first", rule.ID), nil
	}
	switch due, err := b.IsDueGarbage(ctx, column); {
	case err != nil:
		return "", err
	case due:
		return "the data that this record lists is about to be deleted", nil
	}
	whole, err := b.CanRevive(ctx, column)
	if whole && !dryRun {
		err = b.Supersede(ctx, column)
	}
	if whole || err != nil {
		return "", err
	}
	return "the data of that version of the object is no longer kept: restore the bucket from a backup", nil
}

func guardChunk(_ context.Context, action string, _ *plan.Row) (string, error) {
	if action == undo.ActionDelete {
		return "an object may need this chunk: delete the object instead", nil
	}
	return "", nil
}
