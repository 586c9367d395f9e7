package transaction

import (
	"context"
	"maps"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A child whose lock is lost or not taken gets past FOR UPDATE of its parent. This file keeps the parent's deletion from
// cascading to such a child, which the transaction's queries may not have seen.

// maxObservedChildren is how many entries of a parent's children ObserveChildren reads.
const maxObservedChildren = 256

// familyKey names the partition that has the entries of a parent's children.
type familyKey struct {
	references row.StorageID
	key        string
}

// family is the children, by one foreign key, of a row that was selected FOR UPDATE.
type family struct {
	familyKey
	number int64 // of the next write when the row was locked
	known  int64 // an entry with a later timestamp is a conflict
}

// families has the family of each row that a transaction has selected FOR UPDATE.
type families struct {
	mu         sync.Mutex
	watched    map[familyKey]*family
	unobserved map[row.StorageID][]*family // by the table of the children, which stays a key
}

// watchChildren records the families of a page of locked rows. With a snapshot, any newer child is a conflict anyway.
func (v *Overlay) watchChildren(t *schema.Table, page []byte) error {
	b := v.b
	if v.s.Repeatable || b.Schema.IsPrivate(t) {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.Schema.catalog().LinksTo(t) {
		if l.OnDelete < schema.Cascade || b.closed {
			continue
		}
		parts, _, err := row.PageMutations(t.Storage, page)
		for _, m := range parts {
			for i := 0; i < len(m.Rows) && err == nil; i++ {
				err = b.watch(l, constraints.RowKey{Key: m.Key, Clustering: m.Rows[i].Clustering}, m.Rows[i].Fragment)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watch records one family. REQUIRES: mu is held.
func (b *Buffer) watch(l *schema.Link, parent constraints.RowKey, cells row.View) error {
	key, err := constraints.ChildrenKey(l, parent, cells)
	f := &family{familyKey{l.References, string(key)}, b.last + 1, b.x.Cluster().Timestamp()}
	if err != nil || key == nil || !b.families.add(l.Child.Storage, f) {
		return err
	}
	return b.Charge(entryBytes)
}

// add records a family with children in a table, and reports whether it is new.
func (fs *families) add(child row.StorageID, f *family) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.watched[f.familyKey] != nil {
		return false
	}
	if fs.watched == nil {
		fs.watched, fs.unobserved = map[familyKey]*family{}, map[row.StorageID][]*family{}
	}
	fs.watched[f.familyKey], fs.unobserved[child] = f, append(fs.unobserved[child], f)
	return true
}

// rollBackTo forgets the families of the rows that were locked after a savepoint.
func (fs *families) rollBackTo(mark int64) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	maps.DeleteFunc(fs.watched, func(_ familyKey, f *family) bool { return f.number > mark })
}

func (fs *families) hasLockedParents(child *schema.Table) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	_, has := fs.unobserved[child.Storage]
	return has
}

// ObserveChildren begins a statement that may be the first to look for the children of locked rows. It reads their
// entries at SERIAL, which ends the commits in flight. So the statement sees each child that is no conflict later.
func (v *Overlay) ObserveChildren(ctx context.Context) error {
	fs := &v.b.families
	for _, t := range v.s.Reads {
		fs.mu.Lock()
		list := fs.unobserved[t.Storage]
		fs.mu.Unlock()
		if list == nil {
			continue
		}
		if err := inParallel(list, func(f **family) error { return v.observe(ctx, *f) }); err != nil {
			return exec.WireError(err)
		}
		fs.mu.Lock()
		fs.unobserved[t.Storage] = nil
		fs.mu.Unlock()
	}
	return nil
}

func (v *Overlay) observe(ctx context.Context, f *family) error {
	t, exists := v.Catalog().TableByStorage(f.references)
	if !exists {
		return nil
	}
	key := []byte(f.key)
	spec := storeapi.ReadSpec{
		Storage: t.Storage, Token: vnodes.PartitionToken(key), Key: key, Now: v.Seconds(), RowLimit: maxObservedChildren,
	}
	page, err := v.b.validator.fetch(ctx, &coordinator.ReadRequest{Level: consistency.Serial, Table: t, Spec: spec})
	if err != nil {
		return err
	}
	newest, complete, err := newestEntry(t.Storage, page)
	v.b.families.mu.Lock()
	defer v.b.families.mu.Unlock()
	if complete { // the partition's later rounds have later timestamps, whatever the clocks say
		f.known = newest
	}
	return err
}

// checkChildren fails if a page has the entry of a child that FOR UPDATE of its parent has not kept out.
func (fs *families) checkChildren(spec *storeapi.ReadSpec, page []byte) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.watched[familyKey{spec.Storage, string(spec.Key)}]
	if f == nil {
		return nil
	}
	newest, _, err := newestEntry(spec.Storage, page)
	if newest > f.known {
		return conflict("another client has referred to a row that was selected FOR UPDATE")
	}
	return err
}

// newestEntry returns the latest timestamp of a child's entry in a page, or 0, and whether no page follows.
func newestEntry(references row.StorageID, page []byte) (newest int64, complete bool, err error) {
	parts, stop, err := row.PageMutations(references, page)
	for _, m := range parts {
		for _, e := range m.Rows {
			if c, ok := row.View(e.Fragment).Find(schema.ClaimPartition); ok && c.Kind == row.Live {
				newest = max(newest, c.Timestamp)
			}
		}
	}
	return newest, err == nil && (stop == nil || stop.Done), err
}
