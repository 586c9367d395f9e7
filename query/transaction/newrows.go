package transaction

import (
	"cmp"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// In a table that a large transaction owns, a row whose key is in neither Bloom filter is certainly new. It needs no
// lock and no read, so it goes past the buffer and straight into the layer that its statement has been filling.

// MayAddNew implements exec.Buffered.
func (v *Overlay) MayAddNew(t *schema.Table) bool {
	v.b.mu.Lock()
	defer v.b.mu.Unlock()
	return v.layerForNew(t) != nil && fault.NewRows.Take()
}

// layerForNew returns the layer that takes the statement's new rows, or nil. REQUIRES: mu is held.
func (v *Overlay) layerForNew(of *schema.Table) *layer {
	b, t := v.b, v.b.tables[of.Storage]
	if t == nil || len(t.layers) == 0 || !t.surveyed || b.sharing.shares(t) || v.s.Compound || len(of.Statics) > 0 {
		return nil
	}
	// No savepoint or cursor can begin between the statement's earlier rows and these.
	if last := t.layers[len(t.layers)-1]; last.last > v.snapshot && constraints.AcceptsAnyRows(b.Schema.catalog(), of) {
		return last
	}
	return nil
}

// AddNew implements exec.Buffered.
func (v *Overlay) AddNew(ctx context.Context, writes []coordinator.Write) (doubtful []coordinator.Write, err error) {
	b := v.b
	b.gate.Lock()
	defer b.gate.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	into := v.layerForNew(writes[0].Table)
	if err := cmp.Or(b.failedFlush, b.checkSchema()); err != nil || into == nil {
		return writes, err
	}
	t, catalog := b.tables[writes[0].Table.Storage], b.Schema.catalog()
	into.stamp = max(into.stamp+2, b.x.Cluster().Timestamp())
	fresh, grown := make([]coordinator.Write, 0, len(writes)), 0
	for i := range writes {
		m := &writes[i].Mutation
		if t.stored.mayHave(m) || t.written.mayHave(m) || t.buffersAnyOf(m) {
			doubtful = append(doubtful, writes[i])
			continue
		}
		constraints.UnsetInFreshRows(catalog, writes[i:i+1])
		if err := exec.RestampInPlace(m, into.stamp); err != nil {
			return nil, err
		}
		m.Storage, grown = into.Storage, grown+t.written.add(m)
		fresh = append(fresh, coordinator.Write{Table: into.Table, Mutation: *m})
	}
	b.mu.Unlock()
	err = b.Schema.draft.Load().WriteLayer(ctx, fresh)
	b.mu.Lock()
	if err != nil { // The layer may have a part of the rows.
		b.failedFlush = rolledBack(err)
		return nil, b.failedFlush
	}
	return doubtful, b.Charge(grown)
}

// buffersAnyOf reports whether the buffer may have a write to one of a mutation's rows.
func (t *table) buffersAnyOf(m *row.Mutation) bool {
	p := t.partitions.get(treeKey{m.Token, m.Key})
	return p != nil && (p.headers != nil || slices.ContainsFunc(m.Rows, func(e row.Entry) bool { return p.row(e.Clustering) != nil }))
}
