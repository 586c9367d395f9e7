package draft

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file keeps the layers of a large transaction (../layers.go), and copies rows from one table to another.

var (
	// copiedRows is the size of a page that is copied, and copiers how many pages are written at a time.
	copiedRows = sizes.Vary("draft.copiedRows", 2048, 2)
	copiers    = sizes.Vary("draft.copiers", 3, 1)
)

// copyCost is the estimated CPU time of storing a copied row.
const copyCost = 4 * time.Microsecond

// NewLayer creates a table that is replicated like t, and keeps its rows in the same order. Storage treats keys and cells
// as bytes, so the layer needs none of t's columns.
func (d *Draft) NewLayer(ctx context.Context, t *schema.Table) (*schema.Table, error) {
	cluster, stored := d.keeper.cluster, d.stored(t)
	if stored == nil {
		return nil, errChanged
	}
	like := cluster.Catalog().Keyspaces[stored.Keyspace]
	if like == nil {
		return nil, errChanged
	}
	if d.layerKeyspaces[like.Name] == "" {
		create := d.keyspaceLike(like, d.temporaryName())
		err := d.begin(ctx, like)
		if err == nil {
			_, _, err = cluster.ChangeSchema(ctx, create)
		}
		if err != nil {
			return nil, asConflict(err)
		}
		d.layerKeyspaces[like.Name] = create.Keyspace
	}
	d.names++
	create := &schema.Change{Op: schema.CreateTable, Keyspace: d.layerKeyspaces[like.Name], Name: fmt.Sprint("layer_", d.names)}
	create.ID, create.Columns = d.keeper.x.NewID(), []schema.ColumnDef{
		{Name: "key", Type: "blob", Kind: schema.PartitionKey}, {Name: "clustering", Type: "blob", Kind: schema.Clustering},
	}
	create.Options = map[string]string{schema.OptionTransactionalMode: schema.ModeOff, "comment": schema.LayerComment(t.Storage)}
	if t.Ordered != nil {
		create.Options[schema.OptionOrdered] = `{"shards":"` + strconv.Itoa(t.Ordered.Shards) + `"}`
	}
	if _, _, err := cluster.ChangeSchema(ctx, create); err != nil {
		return nil, asConflict(err)
	}
	layer, exists := cluster.Catalog().Table(create.Keyspace, create.Name)
	if !exists {
		return nil, errRolledBack
	}
	return layer, nil
}

func asConflict(err error) error {
	if isRefusal(err) {
		return conflict(err)
	}
	return err
}

// WriteLayer writes to one layer or staged table.
func (d *Draft) WriteLayer(ctx context.Context, writes []coordinator.Write) error {
	err := coordinator.WriteBulk(ctx, d.keeper.cluster.Write, writes)
	if err != nil && d.keeper.cluster.Catalog().Draft(d.id) == nil {
		return errRolledBack
	}
	size := 0
	for i := range writes {
		size += writes[i].Mutation.Size()
	}
	if size > 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.written[writes[0].Table.Storage] += size
	}
	return err
}

// MergeLayer writes the rows of a layer into another or into a staged table, with a timestamp, and drops the layer.
func (d *Draft) MergeLayer(ctx context.Context, from, into *schema.Table, stamp int64) error {
	k, l := d.keeper, schema.Layer{From: from.Storage, To: into.Storage, Stamp: stamp}
	var unfiled Unfiled
	if d.files(l.From, into) {
		unfiled = k.PrepareFiles(activity.WithProgress(ctx, nil), d.id, []schema.Layer{l}, k.cluster.Seconds())(true)
	}
	err := k.copyUnfiled(ctx, d.id, l, unfiled)
	if err == nil {
		_, _, err = d.keeper.cluster.ChangeSchema(ctx, &schema.Change{Op: schema.DropTable, Keyspace: from.Keyspace, Name: from.Name})
	}
	return asConflict(err)
}

// CommitLayers has Commit commit some layers. Their Stamp is added to the time of that commit.
func (d *Draft) CommitLayers(layers []schema.Layer) error {
	if err := d.CheckNoLayersLeft(); err != nil {
		return err
	}
	d.layers = layers
	return nil
}

// CheckNoLayersLeft fails if the draft has got layers that Commit has not committed. d may be nil.
func (d *Draft) CheckNoLayersLeft() error {
	if d == nil || d.layers == nil {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "internal error: the rows of a large transaction were not committed; "+
		"please report this bug").WithState(sqlstate.InternalError)
}

// copyUnfiled writes those ranges of a layer that have not been ingested.
func (k *Keeper) copyUnfiled(ctx context.Context, draft string, l schema.Layer, unfiled Unfiled) error {
	ranges, filed := unfiled[l.From]
	if !filed {
		ranges = []vnodes.Range{{Start: vnodes.MinToken, End: vnodes.MaxToken}}
	}
	for _, r := range ranges {
		if err := k.copyRows(ctx, draft, l, r); err != nil {
			return err
		}
	}
	return nil
}

// copyRows writes a range of one table into another, which the draft may have locked. With a stamp of 0 they keep their
// timestamps. It stops without an error if a table is gone.
func (k *Keeper) copyRows(ctx context.Context, draft string, l schema.Layer, r vnodes.Range) error {
	group, failed := errgroup.WithContext(ctx)
	group.SetLimit(copiers)
	spec := storeapi.ReadSpec{Storage: l.From, Range: r, RowLimit: copiedRows}
	var work sched.Estimate
	for more := true; more && failed.Err() == nil; more = spec.After != nil {
		from, exists := k.cluster.Catalog().TableByStorage(l.From)
		to, kept := k.cluster.Catalog().TableByStorage(l.To)
		if !exists || !kept {
			break
		}
		var mutations []row.Mutation
		done := make(chan error, 1)
		spec.Now = k.cluster.Seconds()
		k.cluster.Read(ctx, &coordinator.ReadRequest{Level: consistency.Quorum, Table: from, Spec: spec}, func(page []byte, err error) {
			if err == nil {
				mutations, spec.After, err = row.PageMutations(l.To, append([]byte{}, page...))
			}
			done <- err
		})
		if err := <-done; err != nil {
			return errors.Join(err, group.Wait())
		}
		rows := 0
		for i := range mutations {
			rows += max(1, len(mutations[i].Rows))
		}
		work.Add(ctx, time.Duration(rows)*copyCost)
		if l.Epoch != 0 { // It is being published.
			activity.ProgressOf(ctx).Add(rows)
		}
		group.Go(func() error { return k.writeStamped(ctx, to.HeldBy(draft), mutations, l.Stamp) })
	}
	return errors.Join(group.Wait(), ctx.Err())
}

func (k *Keeper) writeStamped(ctx context.Context, t *schema.Table, mutations []row.Mutation, stamp int64) (err error) {
	writes := make([]coordinator.Write, 0, len(mutations))
	for _, m := range mutations {
		if stamp != 0 {
			if m, err = exec.Restamp(&m, stamp); err != nil {
				return err
			}
		}
		if m.Header != nil || len(m.Rows) > 0 {
			writes = append(writes, coordinator.Write{Table: t, Mutation: m})
		}
	}
	return coordinator.WriteBulk(ctx, k.cluster.Write, writes)
}

// publish completes a committed draft. Writing a table's rows again changes none, and adds each to its change log.
func (k *Keeper) publish(ctx context.Context, d *schema.Draft, unfiled Unfiled) error {
	if len(d.Unapplied) > 0 {
		activity.ProgressOf(ctx).Phase("publishing rows", 0)
	}
	var layers []schema.Layer
	for _, id := range d.Unlogged {
		layers = append(layers, schema.Layer{From: id, To: id})
	}
	for _, l := range append(layers, d.Unapplied...) {
		if err := k.copyUnfiled(ctx, d.ID, l, unfiled); err != nil && k.cluster.Catalog().Draft(d.ID) != nil {
			return err
		}
	}
	return nil
}
