package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// maxSystemBytes bounds one PutSystem. Beyond half a memtable it is a flush of its own, which is rare: the snapshot of a large schema.
const maxSystemBytes = limits.System

// GetSystem reads an entry of the system key space (metadata log, Paxos, identity); nil, nil when absent. The result is
// the caller's.
func (e *Store) GetSystem(key string) ([]byte, error) {
	if err := e.Enter(); err != nil {
		return nil, err
	}
	defer e.Leave()
	for {
		before := e.Doubt.GlanceSystem()
		value, err := e.getSystem(key)
		if err != nil || before.SawAll() {
			return value, err
		}
		if err := e.AwaitPublished(context.Background()); err != nil {
			return nil, err
		}
	}
}

func (e *storeState) getSystem(key string) ([]byte, error) {
	value, closer, err := lend.Value(e.DB.Get(keys.AppendSystem(nil, keys.SpaceSystem, key)))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, e.systemError("read the system entry "+key, keys.AppendSystem(nil, keys.SpaceSystem, key), err)
	}
	return append([]byte{}, value...), closer.Close()
}

// PutSystem writes entries atomically and returns when they are synced, whatever the mode. A full disk does not refuse
// it: it is little, and what it carries (votes, identity) is what gets a node out of trouble. It must not be called
// from a done of Apply.
func (e *Store) PutSystem(pairs ...storeapi.Pair) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	b, err := e.systemBatch(pairs)
	if err != nil {
		return err
	}
	keys := systemKeysOf(b)
	e.Doubt.BeginSystem()
	err = e.DB.ApplyNoSyncWait(b, pebble.Sync)
	e.Doubt.EndSystem()
	if err == nil {
		err = b.SyncWait()
		e.syncLog()
	}
	if err = e.Verdict(err); err != nil {
		return err
	}
	e.syncer.witnessSync()
	return errors.Join(e.Copied.update(keys), b.Close())
}

// systemBatch returns a batch of system entries.
func (e *storeState) systemBatch(pairs []storeapi.Pair) (*pebble.Batch, error) {
	size := 0
	for i := range pairs {
		size += len(pairs[i].Key) + len(pairs[i].Value)
	}
	if size > maxSystemBytes {
		return nil, fmt.Errorf("%w: system entries of %d bytes, at most %d are allowed", storeapi.ErrTooLarge, size, maxSystemBytes)
	}
	b := e.DB.NewBatch()
	for _, p := range pairs {
		addPair(b, p)
	}
	return b, nil
}

// addPair adds an entry to a batch that is not indexed, and therefore takes anything.
func addPair(b *pebble.Batch, p storeapi.Pair) {
	var room [128]byte
	if key := keys.AppendSystem(room[:0], keys.SpaceSystem, p.Key); p.Value == nil {
		_ = b.Delete(key, nil)
	} else {
		_ = b.Set(key, p.Value, nil)
	}
}

// ApplySystem writes entries atomically and calls done as Apply does, when they are as durable as the mode promises: for entries that come with each request
// (the batch log). They have the class Deleting, so the caller has to refuse those that add data to a full disk.
//
// Errors: as Apply's.
func (e *Store) ApplySystem(pairs []storeapi.Pair, done func(error)) {
	if err := e.Enter(); err != nil {
		done(err)
		return
	}
	w := writes.Get().(*write)
	w.tables = e.Tables.Load()
	if err := e.encodeSystem(w, pairs, storeapi.Deleting); err != nil {
		e.Counts.refused.Add(1)
		w.drop()
		e.Leave()
		done(err)
		return
	}
	e.commit(w, nil, done)
}

// encodeSystem adds system entries to a batch.
func (e *Store) encodeSystem(w *write, pairs []storeapi.Pair, class storeapi.WriteClass) error {
	if w.system = true; w.batch == nil {
		w.batch = e.DB.NewBatch()
	}
	full := e.Space.AdmitClass(class)
	for _, p := range pairs {
		if p.Value != nil && full != nil {
			return full
		}
		addPair(w.batch, p)
	}
	if w.size() > maxApplyBytes {
		return fmt.Errorf("%w: system entries of %d bytes, at most %d are allowed", storeapi.ErrTooLarge, w.size(), maxApplyBytes)
	}
	e.Space.Wrote(w.size())
	return nil
}

// ScanSystem calls f for the entries with a prefix, in key order, until it returns false. value is valid until f
// returns.
func (e *Store) ScanSystem(prefix string, f func(key string, value []byte) bool) error {
	return e.ScanSystemFrom(prefix, "", f)
}

// ScanSpace walks over one space of the system key space, from behind a name on.
func (e *storeState) ScanSpace(space byte, prefix, after string, f func(name string, value []byte) bool) error {
	all := keys.AppendSystem(nil, space, prefix)
	lower := all
	if after != "" {
		lower = append(keys.AppendSystem(nil, space, after), 0)
	}
	return e.scanBetween(all, lower, keys.AppendSystem(nil, space+1, ""), f)
}

// ScanSystemRange is ScanSystem for the keys from start up to, but not including, end. Unlike a prefix, that keeps it
// from stepping over the deleted entries behind the last one.
func (e *Store) ScanSystemRange(start, end string, f func(key string, value []byte) bool) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	return e.scanBetween(nil, keys.AppendSystem(nil, keys.SpaceSystem, start), keys.AppendSystem(nil, keys.SpaceSystem, end), f)
}

func (e *storeState) scanBetween(all, lower, upper []byte, f func(name string, value []byte) bool) error {
	it, err := e.systemIterator(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return e.systemError("scan system entries", lower, err)
	}
	for ok := it.First(); ok && bytes.HasPrefix(it.Key(), all); ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			break // it.Error has it too
		}
		if !f(string(it.Key()[keys.StorageBytes+1:]), value) {
			break
		}
	}
	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return e.systemError("scan system entries", lower, err)
	}
	return nil
}

// systemIterator stands for what was visible when it was made.
func (e *storeState) systemIterator(o *pebble.IterOptions) (lend.Iterator, error) {
	for {
		before := e.Doubt.GlanceSystem()
		it, err := lend.Iter(e.DB.NewIter(o))
		if err != nil || before.SawAll() {
			return it, err
		}
		if err := errors.Join(it.Close(), e.AwaitPublished(context.Background())); err != nil {
			return nil, err
		}
	}
}

// ScanSystemFrom is ScanSystem that begins behind a key; "": at the first.
func (e *Store) ScanSystemFrom(prefix, after string, f func(key string, value []byte) bool) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	return e.ScanSpace(keys.SpaceSystem, prefix, after, f)
}

// Sync returns once all that was written before the call is on disk, whatever the mode.
func (e *Store) Sync() error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	err := e.DB.LogData(nil, pebble.Sync)
	e.syncLog()
	if err = e.Verdict(err); err != nil {
		return err
	}
	e.syncer.witnessSync()
	return nil
}

// StartPutSystem is PutSystem that calls done as Apply does. The pairs must stay as they are until then.
func (e *Store) StartPutSystem(pairs []storeapi.Pair, done func(error)) {
	if e.Mode == SyncPeriodic { // the sync waiter doesn't wait for the disk
		go func() { done(e.PutSystem(pairs...)) }()
		return
	}
	if err := e.Enter(); err != nil {
		done(err)
		return
	}
	b, err := e.systemBatch(pairs)
	if err != nil {
		e.Leave()
		done(err)
		return
	}
	w := writes.Get().(*write)
	w.batch, w.system, w.tables = b, true, e.Tables.Load()
	if err := e.applyBatch(w); err != nil {
		e.Leave()
		done(e.Verdict(err))
		return
	}
	e.syncer.syncing <- pendingSync{write: w, done: done}
}

// PutSystemUnsynced is PutSystem without a sync. A crash may lose the entries, unless a later write was synced.
func (e *storeState) PutSystemUnsynced(pairs []storeapi.Pair) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	b, err := e.systemBatch(pairs)
	if err != nil {
		return err
	}
	e.Doubt.BeginSystem()
	err = e.DB.Apply(b, pebble.NoSync)
	e.Doubt.EndSystem()
	if err = e.Verdict(err); err != nil {
		return err
	}
	return b.Close()
}

// loadSaved passes the entries with a prefix and a storage id to take, and deletes those that it declines.
func (e *storeState) loadSaved(prefix string, take func(id row.StorageID, value []byte) bool) error {
	void := e.DB.NewBatch()
	err := e.ScanSpace(keys.SpaceEngine, prefix, "", func(name string, value []byte) bool {
		if id := name[len(prefix):]; len(id) != keys.StorageBytes || !take(keys.TableOf([]byte(id)), value) {
			_ = void.Delete(keys.AppendSystem(nil, keys.SpaceEngine, name), nil) // batches that are not indexed take anything
		}
		return true
	})
	if err == nil && !void.Empty() {
		err = e.DB.Apply(void, pebble.Sync)
		e.syncLog()
		err = e.Verdict(err)
	}
	return errors.Join(err, void.Close())
}
