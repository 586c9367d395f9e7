package recheck

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// rebuild takes the next step with a suspended table. t has the rows that it is derived from.
func (k *Keeper) rebuild(ctx context.Context, t *schema.Table, w *task) (done bool, err error) {
	global := slices.IndexFunc(t.Indexes, func(x *schema.Index) bool { return x.Storage == w.id })
	switch {
	case w.id == t.Storage:
		return true, k.recoverSequences(ctx, t, w)
	case global >= 0:
		done, err = k.rebuildGlobal(ctx, t, t.Indexes[global], w)
	default:
		done, err = k.rebuildConstraint(ctx, t, w)
	}
	if hidden, ok := k.Cluster.Catalog().TableByStorage(w.id); ok && done {
		k.Logger.Info("an index was rebuilt after damage", "table", nameOf(t), "index", hidden.Name)
	}
	return done, err
}

func (k *Keeper) rebuildGlobal(ctx context.Context, t *schema.Table, x *schema.Index, w *task) (done bool, err error) {
	if w.entries == nil {
		if err := k.SettleRows(ctx, t); err != nil {
			return false, err
		}
		w.entries = k.Entries.ScanEntries(t, x, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken})
	}
	err = w.entries.Build(ctx)
	return w.entries.Done, err
}

func (k *Keeper) rebuildConstraint(ctx context.Context, t *schema.Table, w *task) (done bool, _ error) {
	if !w.settled { // a transaction may have committed the lost claim, and not yet its row
		if err := k.SettleRounds(ctx, t); err != nil {
			return false, err
		}
		w.settled = true
	}
	next, err := k.rebuilding.Constraints(ctx, nil).RebuildPage(t, w.id, w.after)
	if err != nil {
		return false, err
	}
	w.after = next
	return next == nil, nil
}

func (k *Keeper) recoverSequences(ctx context.Context, home *schema.Table, w *task) error {
	if !w.settled { // the reservation of a node's block may be lost
		if err := k.rebuilding.Sequences().Revoke(ctx, home); err != nil {
			return err
		}
		w.settled = true
	}
	known, err := k.rebuilding.Sequences().Recover(ctx, home)
	if err != nil || known {
		return err
	}
	k.Logger.Error("a sequence may have lost its position, and no column shows it; call setval, or it may repeat numbers",
		"sequence", nameOf(home))
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.Contains(k.mu.sequences, nameOf(home)) {
		k.mu.sequences = append(k.mu.sequences, nameOf(home))
	}
	return nil
}

// pastSuspension is the cluster as a rebuild sees it: replicas answer its reads by key of suspended tables.
type pastSuspension struct{ exec.Cluster }

func (c pastSuspension) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	own := *r
	if own.Spec.Key != nil {
		own.Spec.Now = storeapi.EvenIfSuspended
	}
	c.Cluster.Read(ctx, &own, done)
}

func (c pastSuspension) Conditional(ctx context.Context, r *txn.ConditionalRequest) error {
	r.Spec.Now = storeapi.EvenIfSuspended
	return c.Cluster.Conditional(ctx, r)
}

func (c pastSuspension) Transact(ctx context.Context, r *txn.Request) error {
	own := *r
	own.Shareable = false // a client's transaction must not get these pages
	own.Reads = evenIfSuspended(r.Reads)
	own.Evaluate = func(tx *txn.Transaction) ([]coordinator.Write, error) {
		read := tx.Read
		tx.Read = func(reads ...txn.Read) ([][]byte, error) { return read(evenIfSuspended(reads)...) }
		return r.Evaluate(tx)
	}
	return c.Cluster.Transact(ctx, &own)
}

func evenIfSuspended(reads []txn.Read) []txn.Read {
	reads = slices.Clone(reads)
	for i := range reads {
		reads[i].Spec.Now = storeapi.EvenIfSuspended
	}
	return reads
}
