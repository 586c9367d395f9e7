package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Audit holds an index or a view against its table, beside reads and writes: first each row's entries are looked for, then each entry's row. With fix, missing entries are
// written and stale ones removed. report hears of each step.
//
// Errors: ErrBuilding, ErrDropped, ErrDiskFull, and those of Read.
func (si *Indexes) Audit(ctx context.Context, id row.StorageID, fix bool, report func(storeapi.Audited)) error {
	ctx, task, end := sched.Join(ctx)
	defer end()
	a := audit{build: build{owner: si, ctx: ctx, task: task}, id: id, fix: fix}
	a.row = rowReader{ctx: ctx}
	for _, part := range []func() (bool, error){a.someRows, a.someEntries} {
		for done := false; !done; {
			var err error
			if done, err = a.step(part); err != nil {
				return err
			}
			report(a.found)
		}
	}
	if fix {
		return si.Sync()
	}
	return nil
}

// audit walks a table as a build does.
type audit struct {
	build
	id    row.StorageID
	fix   bool
	row   rowReader
	next  []byte // the entry at which someEntries goes on
	merge termMerge
	found storeapi.Audited
}

// step runs a part once, by the schema as it is now.
func (a *audit) step(part func() (bool, error)) (done bool, err error) {
	if err := a.owner.enter(); err != nil {
		return false, err
	}
	defer a.owner.leave()
	tables, dropped := a.owner.tables.Load(), fmt.Errorf("%w: index or view %d", storeapi.ErrDropped, a.id)
	if a.x = tables.indexes[a.id]; a.x == nil {
		return false, dropped
	}
	if !a.x.ready.Load() {
		return false, storeapi.ErrBuilding
	}
	a.row.t, a.found = tables.get(a.x.Table), storeapi.Audited{}
	if done, err = part(); a.x.gone.Load() {
		return false, dropped
	}
	return done, cmp.Or(err, a.row.ctx.Err())
}

// someRows looks for the entries of the next page of rows.
func (a *audit) someRows() (done bool, err error) {
	if err := a.read(a.row.t); err != nil {
		return false, err
	}
	wanted, missing := a.owner.db.NewBatch(), a.owner.db.NewBatch()
	defer func() { err = errors.Join(err, wanted.Close(), missing.Close()) }()
	stop, err := a.add(wanted)
	if err != nil {
		return false, err
	}
	if err := a.lookFor(wanted, missing); err != nil {
		return false, err
	}
	if done, a.after, err = parseIndexEntry(indexEntry(stop)); err != nil || !a.fix || missing.Empty() { // a copy: stop lies in the page
		return done, err
	}
	if err := a.owner.space.admit(); err != nil {
		return false, err
	}
	a.owner.space.wrote(missing.Len())
	return done, a.owner.applyBuilt(&a.x.gone, missing)
}

// lookFor adds those of the wanted entries to missing that the index lacks. The entries of a row are adjacent.
func (a *audit) lookFor(wanted, missing *pebble.Batch) error {
	var absent []entry // of one row
	for r := wanted.Reader(); len(r) > 0; a.found.Entries++ {
		a.task.Checkpoint()
		_, key, value, _, _ := r.Next() // This process has encoded the batch.
		one := entry{key, value}
		if len(absent) > 0 && !bytes.Equal(a.x.origin(absent[0]), a.x.origin(one)) {
			if err := a.confirm(absent, missing); err != nil {
				return err
			}
			absent = nil
		}
		if has, err := hasEntry(a.owner.db, one); err != nil {
			return err
		} else if !has {
			absent = append(absent, one)
		}
	}
	return a.confirm(absent, missing)
}

// confirm adds those of a row's absent entries to missing that are really lost.
func (a *audit) confirm(absent []entry, missing *pebble.Batch) (err error) {
	if len(absent) == 0 {
		return nil
	}
	if err := a.row.locate(a.x.origin(absent[0])); err != nil {
		return err
	}
	slices.SortFunc(absent, compareKeys)
	absent = slices.CompactFunc(absent, func(a, b entry) bool { return compareKeys(a, b) == 0 })
	for {
		before := a.owner.doubt.glanceAll()
		if absent, err = a.lost(absent); len(absent) == 0 || err != nil {
			return err
		}
		if before.sawAll() {
			break
		}
		if err := a.owner.awaitPublished(a.row.ctx); err != nil {
			return err
		}
	}
	at := a.row.at
	at.Key, at.Clustering = bytes.Clone(at.Key), append([]byte(nil), at.Clustering...)
	for _, one := range absent {
		a.found.Missing = append(a.found.Missing, at)
		_ = missing.Set(one.key, one.value, nil) // fails only for indexed batches
	}
	return nil
}

// lost looks again for some ascending entries, at a snapshot: the row may have changed since its page was read, and
// the entries have been swept.
func (a *audit) lost(entries []entry) (lost []entry, err error) {
	snapshot := a.owner.db.NewSnapshot()
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	a.row.from = snapshot
	stale, err := lacking(a.x, &a.row, entries)
	if err != nil {
		return nil, err
	}
	for _, one := range entries {
		if _, isStale := slices.BinarySearchFunc(stale, one, compareKeys); isStale {
			continue
		}
		if has, err := hasEntry(snapshot, one); err != nil {
			return nil, err
		} else if !has {
			lost = append(lost, one)
		}
	}
	return lost, nil
}

func hasEntry(from getter, one entry) (bool, error) {
	value, closer, err := lend.Value(from.Get(one.key))
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return bytes.Equal(value, one.value), closer.Close()
}

// someEntries looks for the rows of the next entries.
func (a *audit) someEntries() (done bool, err error) {
	s := indexSweep{Indexes: a.owner, ctx: a.ctx, task: a.task}
	var entries []entry
	if entries, a.next, err = s.nextEntries(a.x, a.next, &a.merge); err != nil {
		return false, err
	}
	a.found.Stale, err = s.findStale(a.x, a.row.t, entries, a.fix && a.owner.space.admit() == nil)
	_, end := keys.TableSpan(a.id)
	return bytes.Equal(a.next, end), err
}
