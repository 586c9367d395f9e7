package indexing

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const sweeperJob = "index_sweep"

// removalsPerBatch bounds the deletions for which writers of indexed tables wait.
var removalsPerBatch = sizes.Vary("indexing.removalsPerBatch", 64, 1)

// removalsPerPass is the number of removed entries from which the sweeper passes over their tombstones. They fill a few
// blocks.
var removalsPerPass = sizes.Vary("indexing.removalsPerPass", 1024, 8)

// entryLooked is hit between the sweeper's look at some rows and the removal of their entries.
var entryLooked = fault.New("storage/entry-looked")

// SweepSoon implements IndexHooks.
func (si *Indexes) SweepSoon(x *core.Index, stale []core.Entry) {
	select {
	case si.stale <- doubtedRead{x, stale}:
	default:
	}
	background.Signal(si.met)
}

// IsIdle implements IndexHooks.
func (si *Indexes) IsIdle() bool { return len(si.stale) == 0 }

// cleaner returns the job that removes the stale entries which reads have met. These never wait for an epoch or a walk.
func (si *Indexes) cleaner() background.Job {
	step := si.sweepStep(func(s *indexSweep, _ *background.Run) (err error) {
		for range len(s.stale) {
			m := <-s.stale
			err = cmp.Or(s.removeStale(m.index.ID, m.stale), err)
		}
		return errors.Join(err, s.passRemoved())
	})
	return background.Job{Name: "index_cleanup", Wake: si.met, Step: step}
}

// sweeper returns the sweeper's job.
func (si *Indexes) sweeper() background.Job {
	var walkDue time.Time
	step := si.sweepStep(func(s *indexSweep, run *background.Run) (err error) {
		if due, ok := si.epochDue(); ok && !time.Now().Before(due) {
			err = s.followEpoch(si.takeEpoch())
		}
		if si.mayWalk.Swap(false) || !time.Now().Before(walkDue) {
			pause, failed := s.walkSome()
			walkDue, err = time.Now().Add(pause), errors.Join(err, failed)
		}
		if time.Now().Before(walkDue) {
			err = errors.Join(err, s.passRemoved())
		}
		run.After(time.Until(walkDue))
		if due, ok := si.epochDue(); ok && due.Before(walkDue) {
			run.After(time.Until(due))
		}
		return err
	})
	return background.Job{Name: sweeperJob, Pause: walkEvery, Wake: si.doubted, Step: step}
}

// sweepStep returns the step of a job that removes entries.
func (si *Indexes) sweepStep(work func(*indexSweep, *background.Run) error) func(context.Context, *background.Run) error {
	removed := map[row.StorageID]removedSpan{}
	return func(ctx context.Context, run *background.Run) error {
		ctx, task, end := sched.Join(ctx)
		defer end()
		if si.Enter() != nil {
			return nil
		}
		defer si.Leave()
		s := indexSweep{Indexes: si, ctx: ctx, task: task, removed: removed}
		defer s.steps.End()
		err := si.UnlessEnding(work(&s, run))
		if err != nil {
			si.Logger.Warn("storage: cannot remove stale index entries", "err", err)
		}
		return err
	}
}

// indexSweep is one run of the sweeper or the cleaner, or one step of an audit. Its user keeps the engine open.
type indexSweep struct {
	*Indexes
	ctx     context.Context // has task
	task    *sched.Task
	steps   sched.Steps
	removed map[row.StorageID]removedSpan // since the last passRemoved; nil: nobody asks
}

// removedSpan is where entries of an index were removed.
type removedSpan struct {
	first, last []byte
	count       int
}

// step counts a little work. ended reports the error.
func (s *indexSweep) step() { _ = s.steps.Add(s.ctx, 1) }

// ended returns why the sweep has to stop, or nil.
func (s *indexSweep) ended() error {
	if s.Closing.Load() {
		return storeapi.ErrClosed
	}
	return s.ctx.Err()
}

// removeStale removes those of some entries that are stale.
func (s *indexSweep) removeStale(id row.StorageID, entries []core.Entry) error {
	tables := s.Tables.Load()
	x := tables.Indexes[id]
	if x == nil || len(entries) == 0 {
		return nil
	}
	if s.Space.Admit() != nil {
		s.noteMissedBy(x, int64(len(entries)))
		return nil
	}
	_, err := s.findStale(x, tables.Get(x.Table), entries, true)
	return err
}

// eachRow has r locate the row of each entry, and calls read. x is as in a prefetcher.
func (s *indexSweep) eachRow(x *core.Index, r *core.RowReader, entries []core.Entry, read func(core.Entry) error) error {
	ahead := core.Prefetcher{From: r.From, Table: r.Table, Index: x}
	return ahead.Each(entries, func(one core.Entry) (int, bool, error) {
		if s.task.Checkpoint(); ahead.Cold() {
			s.task.Disk(core.BlockBytes)
		}
		if err := cmp.Or(s.ended(), r.Locate(ahead.Origin(one))); err != nil {
			return 0, true, err
		}
		s.rowsChecked.Add(1)
		err := read(one)
		return len(r.Page), false, err
	})
}

// findStale counts those of some entries that are stale, and may remove them. It reads their rows without any lock.
//
// A row gains an entry only by a write that has the entry in its batch. Such a write is visible before the row is read,
// or it takes the entry off the watch, or it is applied after the removal. So no live entry is removed.
func (s *indexSweep) findStale(x *core.Index, t *core.Table, entries []core.Entry, remove bool) (int, error) {
	entries = slices.DeleteFunc(slices.Clone(entries), func(one core.Entry) bool { return x.Vector != nil && vectors.IsModelKey(one.Key) })
	slices.SortFunc(entries, func(a, b core.Entry) int {
		return cmp.Or(bytes.Compare(x.Origin(a), x.Origin(b)), compareKeys(a, b))
	})
	entries = slices.CompactFunc(entries, func(a, b core.Entry) bool { return compareKeys(a, b) == 0 })
	watch, end := s.watch(entries)
	defer end()
	// A row may have thousands of entries, so it is read once for all of them.
	sameRow := func(a, b core.Entry) bool { return bytes.Equal(x.Origin(a), x.Origin(b)) }
	rows := slices.CompactFunc(slices.Clone(entries), sameRow)
	found, r := staleEntries{}, s.NewRowReader(s.ctx, s.DB, t)
	r.Shared = s.OpenAscending(s.DB, t, len(rows))
	err := s.eachRow(x, r, rows, func(first core.Entry) error {
		n := 1
		for n < len(entries) && sameRow(entries[n], first) {
			n++
		}
		own := entries[:n]
		entries = entries[n:]
		return s.checkRow(x, r, own, &found)
	})
	r.Shared.Close()
	slices.SortFunc(found.stale, compareKeys)
	if err != nil || !remove || len(found.stale) == 0 || entryLooked.Hit() != nil {
		return len(found.stale), err
	}
	if slices.ContainsFunc(found.slots, s.Doubt.Has) { // no read may show a write that can still be lost, by the absence of an entry
		err = s.awaitSync()
	}
	for some := range slices.Chunk(found.stale, removalsPerBatch) {
		if s.task.Checkpoint(); err == nil {
			err = s.removeUnwritten(x, watch, some)
		}
	}
	s.noteRemoved(x, found.stale)
	return len(found.stale), err
}

// staleEntries are the entries that their rows lack, and the slots of those rows' partitions.
type staleEntries struct {
	stale []core.Entry
	slots []uint16
}

func compareKeys(a, b core.Entry) int { return bytes.Compare(a.Key, b.Key) }

// checkRow adds those of some entries to found that the row which r has located lacks.
func (s *indexSweep) checkRow(x *core.Index, r *core.RowReader, entries []core.Entry, found *staleEntries) error {
	for slot := doubt.SlotOf(r.Table.ID, r.At.Token); ; {
		before := s.Doubt.GlanceAt(slot)
		stale, err := lacking(x, r, entries)
		if len(stale) == 0 || err != nil {
			return err
		}
		if before.SawAll() {
			found.stale, found.slots = append(found.stale, stale...), append(found.slots, slot)
			return nil
		}
		if err := s.awaitSync(); err != nil {
			return err
		}
	}
}

func (s *indexSweep) awaitSync() (err error) {
	s.task.Wait(func() { err = s.AwaitPublished(s.ctx) })
	return err
}

// lacking returns those of some entries that the row which r has located lacks. The entries ascend.
func lacking(x *core.Index, r *core.RowReader, entries []core.Entry) (lacking []core.Entry, _ error) {
	v, err := r.Read(x.Static)
	if err != nil {
		return nil, err
	}
	has := make([]bool, len(entries))
	if x.Vector == nil {
		x.Entries(nil, r.Prefix, r.At.Key, r.At.Clustering, v, func(own, _ []byte) {
			if i, found := slices.BinarySearchFunc(entries, core.Entry{Key: own}, compareKeys); found {
				has[i] = true
			}
		})
	}
	for i, one := range entries {
		if !has[i] && (x.Vector == nil || !x.Vectors.HasVectorOf(v, one.Key)) {
			lacking = append(lacking, one)
		}
	}
	return lacking, nil
}

// removeUnwritten deletes those of some entries that are still on their watch.
func (s *indexSweep) removeUnwritten(x *core.Index, watch *entryWatch, entries []core.Entry) error {
	size := len(entries) * len(entries[0].Key)
	s.Space.Wrote(size)
	s.task.Wait(func() { s.Pace.Await(size) })
	defer s.Stripes.LockAny()()
	s.changes.Lock()
	defer s.changes.Unlock()
	b := s.DB.NewBatch()
	var pending deadrun.Pending
	for _, one := range entries {
		if !watch.unwritten[string(one.Key)] {
			continue
		}
		if x.Vector != nil {
			s.Vectors.NoteChange(x.Vectors)
		}
		pending = append(pending, s.Dead.BeginRemoval(one.Key)...)
		_ = b.Delete(one.Key, nil) // fails only for indexed batches
	}
	defer pending.End()
	return errors.Join(s.Verdict(s.DB.Apply(b, pebble.NoSync)), b.Close())
}

// noteRemoved adds sorted entries to the span of their index.
func (s *indexSweep) noteRemoved(x *core.Index, entries []core.Entry) {
	if s.removed == nil || x.Vector != nil {
		return
	}
	span := s.removed[x.ID]
	if first := entries[0].Key; span.count == 0 || bytes.Compare(first, span.first) < 0 {
		span.first = bytes.Clone(first)
	}
	if last := entries[len(entries)-1].Key; bytes.Compare(last, span.last) > 0 {
		span.last = bytes.Clone(last)
	}
	span.count += len(entries)
	s.removed[x.ID] = span
}

// passRemoved walks over the tombstones that many removals have left in Pebble. That makes them dead runs
// (deadrun/DESIGN.md), which even the first query skips.
func (s *indexSweep) passRemoved() (err error) {
	for _, id := range slices.Sorted(maps.Keys(s.removed)) {
		span := s.removed[id]
		if s.Tables.Load().Indexes[id] == nil {
			delete(s.removed, id)
		} else if span.count >= removalsPerPass {
			delete(s.removed, id)
			err = errors.Join(err, s.passSpan(id, span))
		}
	}
	return err
}

// passSpan passes a span in both directions. A cursor skips only the runs that begin at its live entry, so the span is
// first widened to the live entries around it.
func (s *indexSweep) passSpan(id row.StorageID, span removedSpan) error {
	lower, upper := keys.TableSpan(id)
	lower, err := s.pass(storeapi.Slice{Start: lower, End: span.first}, true, 0)
	if err == nil {
		upper, err = s.pass(storeapi.Slice{Start: span.last, End: upper}, false, 0)
	}
	for i, backward := range []bool{false, true, false} { // the first pass gives the index dead runs, if they pay
		if err == nil && (i == 0 || s.Dead.Of(id) != nil) {
			_, err = s.pass(storeapi.Slice{Start: lower, End: upper}, backward, span.count)
		}
	}
	return err
}

// pass moves a cursor past at most so many live entries, and returns the key or the bound at which it has stopped.
func (s *indexSweep) pass(span storeapi.Slice, backward bool, live int) (stop []byte, err error) {
	it, err := core.OpenEntries(s.DB, s.ViewDead(s.DB, keys.TableOf(span.Start)), span.Start, span.End, backward)
	if err != nil {
		return nil, err
	}
	ok := it.First(span.Start, span.End)
	for ; ok && live > 0; ok = it.Following() {
		live--
		s.step()
	}
	if stop = span.End; ok {
		stop = bytes.Clone(it.Key())
	} else if backward {
		stop = span.Start
	}
	return stop, it.Close()
}

// maxStaleReads bounds the reads whose doubted entries wait for the cleaner. Others are met again.
const maxStaleReads = 32

// doubtedRead is the entries that a read has doubted.
type doubtedRead struct {
	index *core.Index
	stale []core.Entry
}
