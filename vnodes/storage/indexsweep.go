package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// The sweeper removes the entries of indexes and views that their rows no longer have: at once those that reads have met, the others on a slow walk over all of them.
// Between its look at a row and its delete the value may be written again, so it looks once more while it holds the row's stripe.
const (
	// maxStaleReads and maxStaleEntries bound what waits for it: so many reads, with so many entries each. Others are met again.
	maxStaleReads   = 16
	maxStaleEntries = 4096
	// walkEvery is the least time between two walks, and walkEntries a step of one. Most walks find little, so large
	// indexes are walked less often: the time between two walks is at least walkPerStep for each step.
	walkPerStep = 50 * time.Millisecond
	walkEvery   = time.Hour
)

// walkEntries is how many entries one step of a walk or an audit checks.
var walkEntries = sizes.Vary("storage.walkEntries", 512, 2)

// entryLooked is hit between the sweeper's first look at a row and its second.
var entryLooked = fault.New("storage/entry-looked")

// entry is one of an index or a view.
type entry struct{ key, value []byte }

// doubt notes an entry that may be stale.
func (m *matcher) doubt(key, value []byte) {
	if len(m.stale) < maxStaleEntries {
		m.stale = append(m.stale, entry{bytes.Clone(key), bytes.Clone(value)})
	}
}

// sweepSoon leaves what a read has doubted to the sweeper.
func (si *Indexes) sweepSoon(m *matcher) {
	if m != nil && len(m.stale) > 0 {
		select {
		case si.stale <- m:
		default:
		}
		background.Signal(si.doubted)
	}
}

// sweeper returns the sweeper's job.
func (si *Indexes) sweeper() background.Job {
	var from []byte
	var pause time.Duration // after this walk
	due := time.Now().Add(walkEvery)
	step := func(ctx context.Context, run *background.Run) (err error) {
		task := sched.Begin(ctx)
		defer task.End()
		for range len(si.stale) {
			err = cmp.Or(si.removeStale(&task, <-si.stale), err)
		}
		if !time.Now().Before(due) {
			var failed error
			pause += walkPerStep
			if from, failed = si.walkOn(&task, from); from == nil {
				due, pause = time.Now().Add(max(walkEvery, pause)), 0
			}
			err = cmp.Or(failed, err)
		}
		run.After(time.Until(due))
		if err = si.unlessEnding(err); err != nil {
			si.logger.Warn("storage: cannot remove stale index entries", "err", err)
		}
		return err
	}
	return background.Job{Name: "index_sweep", Pause: walkEvery, Wake: si.doubted, Step: step}
}

// walkOn sweeps some entries from a key on, and gives where to go on; nil: all were seen.
func (si *Indexes) walkOn(task *sched.Task, from []byte) (next []byte, err error) {
	indexes := si.tables.Load().indexes
	for _, id := range slices.Sorted(maps.Keys(indexes)) {
		if _, upper := tableSpan(id); bytes.Compare(from, upper) >= 0 {
			continue
		}
		m, next, err := si.entriesFrom(indexes[id], from)
		if err != nil {
			return nil, err
		}
		return next, si.removeStale(task, m)
	}
	return nil, nil
}

// entriesFrom doubts up to walkEntries of an index from a key on, and gives where to go on.
func (si *Indexes) entriesFrom(x *index, from []byte) (m *matcher, next []byte, err error) {
	lower, upper := tableSpan(x.ID)
	if bytes.Compare(from, lower) > 0 {
		lower = from
	}
	it, err := si.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return nil, nil, err
	}
	m = &matcher{index: x}
	for ok := it.First(); ok && len(m.stale) < walkEntries; ok = it.Next() {
		m.doubt(it.Key(), it.Value())
	}
	if it.Valid() {
		upper = bytes.Clone(it.Key())
	}
	return m, upper, errors.Join(it.Error(), it.Close())
}

// removeStale removes those of some entries that are stale.
func (si *Indexes) removeStale(task *sched.Task, m *matcher) error {
	if err := si.enter(); err != nil {
		return err
	}
	defer si.leave()
	tables := si.tables.Load()
	x := tables.indexes[m.index.ID]
	if x == nil || si.space.admit() != nil {
		return nil
	}
	r := &rowReader{ctx: context.Background(), from: si.db, t: tables.kinds.get(x.Table)}
	_, err := si.findStale(task, x, r, m.stale, true)
	return err
}

// findStale counts those of some entries that are stale, and may remove them.
func (si *Indexes) findStale(
	task *sched.Task, x *index, r *rowReader, entries []entry, remove bool,
) (n int, err error) {
	for _, one := range entries {
		task.Checkpoint()
		if x.Vector != nil && isModelKey(one.key) {
			continue
		}
		if err := r.locate(x.origin(one)); err != nil {
			return n, err
		}
		stale, err := x.lacks(r, one.key)
		if stale {
			if n++; remove && entryLooked.Hit() == nil {
				err = si.removeEntry(x, r, one.key)
			}
		}
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// origin is where an entry's row lies: its key without table and marker.
func (x *index) origin(one entry) []byte {
	if x.Place != nil {
		return one.value
	}
	if x.Vector != nil {
		return one.key[splitKey(one.key)+1 : len(one.key)-hashBytes]
	}
	return one.key[splitKey(one.key)+1:]
}

// stripeOf is the lock that writers of what r has located share.
func (si *Indexes) stripeOf(x *index, r *rowReader) *sync.RWMutex {
	marker := byte(markerRow)
	if x.Static {
		marker = markerHeader
	}
	return &si.hot.stripes[xxhash.Sum64(slices.Concat(r.prefix, []byte{marker}, r.at.Clustering))%stripeCount]
}

// lacks reports whether the row that r has located has no such entry.
func (x *index) lacks(r *rowReader, key []byte) (bool, error) {
	v, err := r.read(x.Static)
	if x.Vector != nil {
		return err == nil && !x.hasVectorOf(v, key), err
	}
	has := err != nil
	x.entries(nil, r.prefix, r.at.Key, r.at.Clustering, v, func(own, _ []byte) { has = has || bytes.Equal(own, key) })
	return !has, err
}

// removeEntry deletes an entry unless its row has it again. It stays, too, while a write to the partition may yet be lost: no read may show that write by the entry's absence.
func (si *Indexes) removeEntry(x *index, r *rowReader, key []byte) error {
	stripe := si.stripeOf(x, r)
	word := &si.doubt.slots[doubtSlot(x.Table, r.at.Token)].word
	stripe.Lock()
	defer stripe.Unlock()
	before := si.doubt.glance(word)
	if stale, err := x.lacks(r, key); !stale || !before.sawAll(&si.doubt) || word.Load()&doubtMask != 0 {
		return err
	}
	if x.Vector != nil {
		si.vectors.noteChange(x)
	}
	defer si.dead.beginRemoval(key).end()
	return si.verdict(si.db.Delete(key, pebble.NoSync))
}
