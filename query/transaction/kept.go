package transaction

import (
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A row that the transaction has locked, read and then written or fenced is not fetched again. The lock keeps it as it is.
// If a writer gets past the lock, COMMIT fails, because the read is pinned.

// maxKeptBytes bounds the pages that a transaction keeps.
var maxKeptBytes = sizes.Vary("transaction.maxKeptBytes", 2<<20, 256)

// keptRow is the stored page of one locked row.
type keptRow struct {
	table *schema.Table // the version that has read it; nil: no page is kept
	page  []byte
	level consistency.Level
}

// keep keeps the page of a pinned read under an exclusive lock, if there is room. A row's lock does not cover static
// columns. REQUIRES: mu is held.
func (b *Buffer) keep(read *pinnedRead, r *coordinator.ReadRequest, page []byte) {
	t := r.Table
	if read.kept.table != nil || b.Locks == nil || !t.Transactional() || len(t.Statics) > 0 || !isPlainRow(r) {
		return
	}
	if b.keptBytes+cap(page) <= maxKeptBytes && b.Charge(cap(page)) == nil {
		read.kept, b.keptBytes = keptRow{t, page, r.Level}, b.keptBytes+cap(page)
	}
}

// KeepsRows implements exec.Buffered.
func (v *Overlay) KeepsRows() bool {
	v.b.mu.Lock()
	defer v.b.mu.Unlock()
	return v.b.keptBytes > 0
}

// isPlainRow reports whether a read is of one row at the present.
func isPlainRow(r *coordinator.ReadRequest) bool {
	return r.Spec.Key != nil && r.Spec.After == nil && r.Spec.Match == nil && r.Snapshot == nil && isOneRow(r)
}

// keptRead returns the read that has kept a row's page, or nil.
func (p *partition) keptRead(t *schema.Table, one window) *pinnedRead {
	if read := p.reads.get(treeKey{key: one.key()}); read != nil && read.kept.table == t {
		return read
	}
	return nil
}

// keptPage returns the stored page of a read, if the transaction has it. The caller must not change it.
func (b *Buffer) keptPage(r *coordinator.ReadRequest) (page []byte, ok bool) {
	if !isPlainRow(r) || r.Level.IsSerial() || b.Schema.draft.Load() != nil {
		return nil, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.find(r.Table.Storage, treeKeyOf(&r.Spec))
	if p == nil || b.closed {
		return nil, false
	}
	if validated := p.table.target && p.isWritten() || len(p.locks) > 0; !validated {
		return nil, false
	}
	read := p.keptRead(r.Table, windowOf(&r.Spec, p.key, nil))
	if read == nil || read.kept.level != r.Level || !fault.RowCache.Take() {
		return nil, false
	}
	return read.kept.page, true
}
