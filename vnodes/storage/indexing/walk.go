package indexing

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"math/bits"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A walk checks all entries of an index. Only changes that the sweeper has not followed call for a walk. Its state is
// in an entry of the engine's own space, which older releases ignore:
//
//	name    | "walk/" | index u32 BE |
//	value   | version u8 = 1 | missed changes u64 BE | since, unix seconds u64 BE | the key at which a walk goes on |
const (
	walkVersion    = 1
	walkFixedBytes = 17

	// A missed change waits for a walk at most walkPerEntry for each entry, but between walkEvery and walkAtLatest.
	walkPerEntry = 10 * time.Millisecond
	walkEvery    = time.Hour
	walkAtLatest = 24 * time.Hour
	// An index has about one entry for storedEntryBytes of its SSTables, and unflushedEntries more.
	storedEntryBytes = 16
	unflushedEntries = 4096
)

// walkEntries is how many entries one step of a walk or an audit checks.
var walkEntries = sizes.Vary("indexing.walkEntries", 512, 2)

// indexWalk is the state of an index's walks. All but missed belongs to the sweeper.
type indexWalk struct {
	missed    atomic.Int64 // changes that were not followed, since the last walk began
	since     time.Time    // when the sweeper noticed the first of them; zero: it has not
	from      []byte       // where the walk goes on; nil: there is no walk
	merge     termMerge    // of the terms at from; a restart repeats it
	loaded    bool
	following bool // the table was written to, so a crash may lose an epoch
}

// NoteMissed implements IndexHooks. Such changes are in no epoch.
func (si *Indexes) NoteMissed(t *core.Table, changes int64) {
	for _, x := range t.IndexList() {
		si.noteMissedBy(x, changes)
	}
}

func (si *Indexes) noteMissedBy(x *core.Index, changes int64) {
	if now := walkOf(x).missed.Add(changes); bits.Len64(uint64(now)) > bits.Len64(uint64(now-changes)) { // it has doubled
		si.lookForWalks()
	}
}

func (si *Indexes) lookForWalks() {
	si.mayWalk.Store(true)
	background.Signal(si.doubted)
}

// loadWalk reads an index's state, once. An index without a state gets one walk, for what its build or an older release
// has left.
func (si *Indexes) loadWalk(x *core.Index) error {
	w := walkOf(x)
	if w.loaded {
		return nil
	}
	value, closer, err := lend.Value(si.DB.Get(core.WalkKey(x.ID)))
	if err == nil {
		value = bytes.Clone(value)
		err = closer.Close()
	}
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return err
	}
	if w.loaded = true; len(value) < walkFixedBytes || value[0] != walkVersion {
		w.missed.Add(1)
		return nil
	}
	w.missed.Add(int64(binary.BigEndian.Uint64(value[1:])))
	w.since = time.Unix(min(int64(binary.BigEndian.Uint64(value[9:])), time.Now().Unix()), 0)
	w.from = append(w.from, value[walkFixedBytes:]...)
	return nil
}

// saveWalk stores an index's state without a sync. The log keeps it behind the removals that it accounts for.
func (si *Indexes) saveWalk(x *core.Index) error {
	if si.still || si.Space.Admit() != nil {
		return nil
	}
	missed := walkOf(x).missed.Load()
	if walkOf(x).following {
		missed++
	}
	value := binary.BigEndian.AppendUint64([]byte{walkVersion}, uint64(missed))
	value = binary.BigEndian.AppendUint64(value, uint64(walkOf(x).since.Unix()))
	b := si.DB.NewBatch()
	_ = b.Set(core.WalkKey(x.ID), append(value, walkOf(x).from...), nil) // fails only for indexed batches
	if err := errors.Join(si.ApplyBuilt(&x.Gone, b), b.Close()); !errors.Is(err, storeapi.ErrDropped) {
		return err
	}
	return nil
}

// beginFollowing makes sure that a walk follows a crash.
func (si *Indexes) beginFollowing(x *core.Index) error {
	if err := si.loadWalk(x); err != nil || walkOf(x).following {
		return err
	}
	walkOf(x).following = true
	return si.saveWalk(x)
}

// Close implements IndexHooks.
func (si *Indexes) Close() (err error) {
	tables := si.Tables.Load()
	if epoch := si.takeEpoch(); epoch != nil {
		for id, records := range epoch.records {
			if t := tables.Get(id); t != nil {
				si.abandon(t, records)
			}
		}
		err = epoch.frozen.Close()
	}
	for _, id := range slices.Sorted(maps.Keys(tables.Indexes)) {
		if x := tables.Indexes[id]; si.Failed.Load() == nil && si.loadWalk(x) == nil {
			walkOf(x).following = false
			err = errors.Join(err, si.saveWalk(x))
		}
	}
	return err
}

// walkDelay is how long missed changes wait for a walk: 4 s if they are half of the entries, and an hour if they are
// a sixtieth.
func walkDelay(entries, missed int64) time.Duration {
	ratio := time.Duration(min(max(entries/missed, 2), 1000))
	return min(ratio*ratio*time.Second, max(walkEvery, time.Duration(entries)*walkPerEntry), walkAtLatest)
}

// walkSome takes one step of each walk that is due. It returns the pause until its next call. Indexes take turns
// with their merges, which bounds the memory.
func (s *indexSweep) walkSome() (pause time.Duration, failed error) {
	pause = walkEvery
	indexes := s.Tables.Load().Indexes
	var merging *core.Index
	for _, x := range indexes {
		if len(walkOf(x).merge.heads) > 0 {
			merging = x
		}
	}
	for _, id := range slices.Sorted(maps.Keys(indexes)) {
		x := indexes[id]
		if hasManyTerms(x) && merging != nil && merging != x {
			continue
		}
		wait, err := s.walkIfDue(x)
		if len(walkOf(x).merge.heads) > 0 {
			merging = x
		} else if merging == x {
			merging, wait = nil, 0 // an index that was skipped may be due
		}
		if err != nil {
			wait, failed = time.Minute, err
		}
		pause = min(pause, wait)
	}
	return pause, failed
}

func (s *indexSweep) walkIfDue(x *core.Index) (pause time.Duration, err error) {
	w := walkOf(x)
	if err := s.loadWalk(x); err != nil || s.still || w.from == nil && w.missed.Load() == 0 {
		return walkEvery, err
	}
	if s.Space.Admit() != nil {
		return time.Minute, nil
	}
	lower, upper := keys.TableSpan(x.ID)
	if w.from == nil {
		if w.since.IsZero() {
			w.since = time.Now()
			return 0, s.saveWalk(x)
		}
		size, err := s.DB.EstimateDiskUsage(lower, upper)
		delay := walkDelay(int64(size/storedEntryBytes)+unflushedEntries, w.missed.Load())
		if wait := delay - time.Since(w.since); wait > 0 || err != nil {
			return wait, err
		}
		w.missed.Store(0)
		w.since, w.from = time.Time{}, lower
	}
	entries, next, err := s.nextEntries(x, w.from, &w.merge)
	if err == nil {
		err = s.removeStale(x.ID, entries)
	}
	if err != nil {
		w.merge = termMerge{}
		return 0, err
	}
	if w.from = next; bytes.Equal(next, upper) {
		w.from = nil
	}
	return 0, s.saveWalk(x)
}

func walkOf(x *core.Index) *indexWalk { return core.StateIn[indexWalk](&x.Sweeper) }
