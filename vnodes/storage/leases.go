package storage

import (
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// maxDeferred bounds the writes that wait for leases, each on a goroutine.
const maxDeferred = 4096

// leasing is the part that keeps Leases.
type leasing struct {
	part
	leases   atomic.Pointer[storeapi.Leases] // nil while there are none
	deferred atomic.Int32
}

// SetLeases makes writes consult l. With nil, a write pays one atomic load.
func (e *Engine) SetLeases(l storeapi.Leases) {
	if l == nil {
		e.leasing.leases.Store(nil)
		return
	}
	e.leasing.leases.Store(&l)
}

// Unchanging reports whether no write of a partition is in progress. It may report false for a write of another
// partition, and always does for memory tables and series tables, whose writes are not counted by partition.
func (e *Engine) Unchanging(id row.StorageID, token vnodes.Token) bool {
	t, err := e.tables.Load().find(id)
	if err != nil || t.memory != nil || t.series != nil || t.dropping.Load() {
		return false
	}
	return e.doubt.slots[doubtSlot(id, token)].word.Load()&doubtMask == 0
}

// TryApply is ApplyWith that fails with ErrLeased instead of waiting for leases. It is for a batch of unrelated writes.
func (e *Engine) TryApply(ms []row.Mutation, pairs []storeapi.Pair, done func(error)) {
	e.apply(storeapi.Growing, ms, nil, pairs, false, done)
}

// commitLater commits a prepared write once its leases have ended. The caller and other writes go on meanwhile.
func (e *Engine) commitLater(leases storeapi.Leases, w *write, ms []row.Mutation, done func(error)) {
	if waiting := e.leasing.deferred.Add(1); !w.patient || waiting > maxDeferred {
		e.leasing.deferred.Add(-1)
		w.drop()
		e.leave()
		done(storeapi.ErrLeased)
		return
	}
	go func() { // the write has entered the engine, so Close waits for it
		release := leases.Revoke(ms)
		defer release()
		e.leasing.deferred.Add(-1)
		e.commit(w, ms, done)
	}()
}

// revokeDropped ends the leases on tables that are dropped. TRUNCATE gives a table a new storage id, and a holder
// that has not heard of it must not serve the old rows once this replica answers for the new id.
func (l *leasing) revokeDropped(dropped []row.StorageID) {
	for _, id := range dropped {
		if t := l.tables.Load().kinds.get(id); t != nil {
			t.dropping.Store(true) // for all tables before the first wait, so that their leases run out together
		}
	}
	for _, id := range slices.Sorted(slices.Values(dropped)) {
		l.revokeTable(id)
	}
}

// revokeTable ends the leases on a table. REQUIRES: Unchanging is false for it, so that no new ones are granted.
func (l *leasing) revokeTable(id row.StorageID) {
	if leases := l.leases.Load(); leases != nil {
		release := (*leases).RevokeTable(id)
		release()
	}
}
