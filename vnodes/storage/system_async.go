package storage

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file has the variants of PutSystem that don't wait for a sync.

// StartPutSystem is PutSystem that calls done as Apply does. The pairs must stay as they are until then.
func (e *Store) StartPutSystem(pairs []storeapi.Pair, done func(error)) {
	if e.mode == SyncPeriodic { // the sync waiter doesn't wait for the disk
		go func() { done(e.PutSystem(pairs...)) }()
		return
	}
	if err := e.enter(); err != nil {
		done(err)
		return
	}
	b, err := e.systemBatch(pairs)
	if err != nil {
		e.leave()
		done(err)
		return
	}
	w := writes.Get().(*write)
	w.batch, w.system, w.tables = b, true, e.tables.Load()
	if err := e.applyBatch(w); err != nil {
		e.leave()
		done(e.verdict(err))
		return
	}
	e.syncer.syncing <- pendingSync{write: w, done: done}
}

// PutSystemUnsynced is PutSystem without a sync. A crash may lose the entries, unless a later write was synced.
func (e *engineCore) PutSystemUnsynced(pairs []storeapi.Pair) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	b, err := e.systemBatch(pairs)
	if err != nil {
		return err
	}
	e.doubt.beginSystem()
	err = e.db.Apply(b, pebble.NoSync)
	e.doubt.endSystem()
	if err = e.verdict(err); err != nil {
		return err
	}
	return b.Close()
}
