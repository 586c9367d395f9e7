package transaction

import (
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// FOR UPDATE and FOR SHARE make nobody wait. COMMIT writes a tombstone of a reserved column into each locked row, and
// fails if another transaction has done so since the row was read. No query sees such a tombstone.

const (
	// A lock adds a partition to a transaction only while that has fewer than maxLockedPartitions, which leaves room
	// for its writes. maxLockBytes bounds what the locks write.
	maxLockedPartitions = MaxPartitions / 2
	maxLockBytes        = 1 << 20
	// lockBytes is what a lock writes beside its clustering key.
	lockBytes = 32
)

// rowLock is a lock of a row in some partition.
type rowLock struct {
	clustering string
	shared     bool
}

// conflicts is the last aspect of its row that a lock depends on. Shared locks do not conflict with each other.
func (l rowLock) conflicts() aspect {
	if l.shared {
		return updateLocks
	}
	return shareLocks
}

// Lock implements exec.Buffered.
func (v *View) Lock(ctx context.Context, r *exec.LockRequest) (locked bool, err error) {
	if !v.s.Locks || r.Table.ReadOnly { // the transaction ends with the statement, or nobody can commit to the table
		return true, nil
	}
	if t := r.Table; t.Log != nil && t.Options.Extra[schema.OptionDynamoDB] != "" { // its stream would report a change
		return false, nil
	}
	unread, fits := v.b.planLocks(r)
	if !fits {
		return false, nil
	}
	if unread != nil { // a scan has found these rows
		spec := storage.ReadSpec{
			Storage: r.Table.Storage, Token: r.Table.Token(r.Key), Key: r.Key, Slices: union(unread), Now: v.Seconds(),
		}
		_, err = whole(spec, func(spec *storage.ReadSpec) ([]byte, error) {
			return v.stored(ctx, &coordinator.ReadRequest{Level: consistency.Quorum, Table: r.Table, Spec: *spec}, locking)
		})
	}
	if isOverflow(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, v.b.addLocks(r)
}

// planLocks returns the rows that no pinned read covers yet, and whether the locks fit into the transaction.
func (b *Buffer) planLocks(r *exec.LockRequest) (unread window, fits bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p, size := b.find(r.Table.Storage, r.Key), 0
	if (p == nil || p.pinnedBy == 0) && b.pinned >= maxLockedPartitions {
		return nil, false
	}
	for _, clustering := range r.Rows {
		if p == nil || p.locks[rowLock{string(clustering), r.Shared}] == 0 {
			size += lockBytes + len(clustering)
		}
		if p == nil || p.pinnedRead(clustering) == nil {
			unread = append(unread, storage.Slice{Start: clustering, End: successor(clustering)})
		}
	}
	return unread, b.lockBytes+size <= maxLockBytes
}

// pinnedRead returns a pinned read that covers a row, or nil.
func (p *partition) pinnedRead(clustering []byte) *keyRead {
	if r := p.reads[windowKey(window{{Start: clustering, End: successor(clustering)}})]; r != nil && r.pinnedBy != 0 {
		return r
	}
	var newest *keyRead
	for _, r := range p.reads {
		if r.pinnedBy != 0 && (newest == nil || r.number > newest.number) && r.window.contains(clustering) {
			newest = r
		}
	}
	return newest
}

func (b *Buffer) addLocks(request *exec.LockRequest) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.find(request.Table.Storage, request.Key)
	if p == nil { // a cursor has outlived its transaction
		return nil
	}
	for _, clustering := range request.Rows {
		l, r := rowLock{string(clustering), request.Shared}, p.pinnedRead(clustering)
		if r == nil || p.locks[l] != 0 {
			continue
		}
		if err := b.Charge(entryBytes + 3*len(clustering)); err != nil {
			return err
		}
		if p.locks == nil {
			p.locks = map[rowLock]int64{}
		}
		p.locks[l], r.depends = b.last+1, max(r.depends, l.conflicts())
		b.lockBytes += lockBytes + len(clustering)
	}
	return nil
}

// makeRoom gives up the locks of scanned partitions until the round has room for more partitions and bytes. The scan
// still validates their rows. REQUIRES: mu is held.
func (b *Buffer) makeRoom(partitions, bytes int) {
	fits := func() bool {
		all := b.pinned + partitions + guardsPerTable*len(b.tables)
		return all <= MaxPartitions && fitsRound(b.bytes+b.lockBytes+bytes, all, b.keyBytes)
	}
	if b.lockBytes == 0 || fits() {
		return
	}
	for p := range b.partitions {
		if !p.yields {
			continue
		}
		for l := range p.locks {
			b.lockBytes -= lockBytes + len(l.clustering)
		}
		clear(p.reads)
		p.locks, p.pinnedBy, p.yields, b.yielded = nil, 0, false, true
		if b.recount(); fits() {
			return
		}
	}
}

// Yielded reports whether the transaction has given up locks since the last call.
func (b *Buffer) Yielded() (yielded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	yielded, b.yielded = b.yielded, false
	return yielded
}

// unlockAfter drops the locks that were taken after a savepoint. REQUIRES: mu is held.
func (b *Buffer) unlockAfter(mark int64) {
	for p := range b.partitions {
		maps.DeleteFunc(p.locks, func(l rowLock, number int64) bool {
			if number > mark {
				b.lockBytes -= lockBytes + len(l.clustering)
			}
			return number > mark
		})
	}
}

// lockWrite returns the tombstones of a partition's locks. A row that the transaction writes needs none.
func (p *partition) lockWrite() (w coordinator.Write, needed bool) {
	columns := map[string]row.ColumnID{}
	for l := range p.locks {
		switch {
		case p.rows[l.clustering] != nil:
		case !l.shared:
			columns[l.clustering] = schema.UpdateLockColumn
		case columns[l.clustering] == 0:
			columns[l.clustering] = schema.ShareLockColumn
		}
	}
	m := row.Mutation{Storage: p.table.Storage, Token: p.token, Key: p.key}
	for _, clustering := range slices.Sorted(maps.Keys(columns)) {
		var cells row.Builder
		cells.Add(row.Cell{Column: columns[clustering], Kind: row.Tombstone, Timestamp: stampOf(1)})
		m.Rows = append(m.Rows, row.Entry{Clustering: append([]byte{}, clustering...), Fragment: cells.Append(nil)})
	}
	return coordinator.Write{Table: p.table.Table, Mutation: m}, m.Rows != nil
}
