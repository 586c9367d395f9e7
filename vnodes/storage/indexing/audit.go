package indexing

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
	"github.com/nodedb/nodedb/vnodes/storage/core"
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
	a := audit{Build: Build{Owner: si, ctx: ctx, task: task}, id: id, fix: fix}
	a.row = core.RowReader{Ctx: ctx}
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
	Build
	id    row.StorageID
	fix   bool
	row   core.RowReader
	next  []byte // the entry at which someEntries goes on
	merge termMerge
	found storeapi.Audited
}

// step runs a part once, by the schema as it is now.
func (a *audit) step(part func() (bool, error)) (done bool, err error) {
	if err := a.Owner.Enter(); err != nil {
		return false, err
	}
	defer a.Owner.Leave()
	tables, dropped := a.Owner.Tables.Load(), fmt.Errorf("%w: index or view %d", storeapi.ErrDropped, a.id)
	if a.X = tables.Indexes[a.id]; a.X == nil {
		return false, dropped
	}
	if !a.X.Ready.Load() {
		return false, storeapi.ErrBuilding
	}
	a.row.Table, a.found = tables.Get(a.X.Table), storeapi.Audited{}
	if done, err = part(); a.X.Gone.Load() {
		return false, dropped
	}
	return done, cmp.Or(err, a.row.Ctx.Err())
}

// someRows looks for the entries of the next page of rows.
func (a *audit) someRows() (done bool, err error) {
	if err := a.read(a.row.Table); err != nil {
		return false, err
	}
	wanted, missing := a.Owner.DB.NewBatch(), a.Owner.DB.NewBatch()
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
	if err := a.Owner.Space.Admit(); err != nil {
		return false, err
	}
	a.Owner.Space.Wrote(missing.Len())
	return done, a.Owner.ApplyBuilt(&a.X.Gone, missing)
}

// lookFor adds those of the wanted entries to missing that the index lacks. The entries of a row are adjacent.
func (a *audit) lookFor(wanted, missing *pebble.Batch) error {
	var absent []core.Entry // of one row
	for r := wanted.Reader(); len(r) > 0; a.found.Entries++ {
		a.task.Checkpoint()
		_, key, value, _, _ := r.Next() // This process has encoded the batch.
		one := core.Entry{Key: key, Value: value}
		if len(absent) > 0 && !bytes.Equal(a.X.Origin(absent[0]), a.X.Origin(one)) {
			if err := a.confirm(absent, missing); err != nil {
				return err
			}
			absent = nil
		}
		if has, err := hasEntry(a.Owner.DB, one); err != nil {
			return err
		} else if !has {
			absent = append(absent, one)
		}
	}
	return a.confirm(absent, missing)
}

// confirm adds those of a row's absent entries to missing that are really lost.
func (a *audit) confirm(absent []core.Entry, missing *pebble.Batch) (err error) {
	if len(absent) == 0 {
		return nil
	}
	if err := a.row.Locate(a.X.Origin(absent[0])); err != nil {
		return err
	}
	slices.SortFunc(absent, compareKeys)
	absent = slices.CompactFunc(absent, func(a, b core.Entry) bool { return compareKeys(a, b) == 0 })
	for {
		before := a.Owner.Doubt.GlanceAll()
		if absent, err = a.lost(absent); len(absent) == 0 || err != nil {
			return err
		}
		if before.SawAll() {
			break
		}
		if err := a.Owner.AwaitPublished(a.row.Ctx); err != nil {
			return err
		}
	}
	at := a.row.At
	at.Key, at.Clustering = bytes.Clone(at.Key), append([]byte(nil), at.Clustering...)
	for _, one := range absent {
		a.found.Missing = append(a.found.Missing, at)
		_ = missing.Set(one.Key, one.Value, nil) // fails only for indexed batches
	}
	return nil
}

// lost looks again for some ascending entries, at a snapshot: the row may have changed since its page was read, and
// the entries have been swept.
func (a *audit) lost(entries []core.Entry) (lost []core.Entry, err error) {
	snapshot := a.Owner.DB.NewSnapshot()
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	a.row.From = snapshot
	stale, err := lacking(a.X, &a.row, entries)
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

func hasEntry(from core.Getter, one core.Entry) (bool, error) {
	value, closer, err := lend.Value(from.Get(one.Key))
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return bytes.Equal(value, one.Value), closer.Close()
}

// someEntries looks for the rows of the next entries.
func (a *audit) someEntries() (done bool, err error) {
	s := indexSweep{Indexes: a.Owner, ctx: a.ctx, task: a.task}
	var entries []core.Entry
	if entries, a.next, err = s.nextEntries(a.X, a.next, &a.merge); err != nil {
		return false, err
	}
	a.found.Stale, err = s.findStale(a.X, a.row.Table, entries, a.fix && a.Owner.Space.Admit() == nil)
	_, end := keys.TableSpan(a.id)
	return bytes.Equal(a.next, end), err
}
