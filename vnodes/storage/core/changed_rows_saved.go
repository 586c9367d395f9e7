package core

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// A seal is a table's changed.Log, saved in the store. It lets copies of rows outlive the process without any cost for
// each write. A table is sealed when it has had no write for a while, and when the engine closes.
//
// Invariants:
//  1. A seal follows all writes of its log in the WAL, so it is durable only if they are.
//  2. A table's rows change only after the deletion of its seal is synced. So a stored seal describes the stored rows.
//  3. Seals count only if the last process that opened the store kept invariant 2. Pebble writes an OPTIONS file with
//     a new number at each start, and such a process records the number in SealKeeperFile. An older release and a scrub
//     don't, and a checkpoint lacks the file.
//
// The engine's entry "seal/" + storage id holds the encoded log. Each release deletes the seals of other versions.
const (
	sealPrefix     = "seal/"
	SealKeeperFile = "nodedb-seals"

	// A table is sealed after sealAfter without a write, plus sealAfterByte for each byte of its seal. That bounds the
	// syncs, and the bytes (250 KB a second), that seals add for a table that is written now and then.
	sealAfter     = 10 * time.Second
	sealAfterByte = 4 * time.Microsecond
	sealLook      = 5 * time.Second

	// A seal is coarsened to maxSealBytes, or to a quarter of a memtable if that is less.
	maxSealBytes = 16 << 20

	// See lockOrder.
	sealLockTries = 10
	sealLockPause = 10 * time.Millisecond
)

// seals are the sealed tables. The lock is taken after Store.Order and Store.mu, and is held while a seal is broken.
type seals struct {
	*storeState
	count atomic.Int32 // of logs
	look  chan struct{}

	merger changeMerger

	recording chan struct{} // capacity 1; guards recorded

	sync.Mutex
	logs     map[row.StorageID]*changed.Log
	off      bool   // this process seals nothing
	keeper   string // what SealKeeperFile has to say
	recorded bool   // it does
}

func (s *seals) init(core *storeState) {
	s.storeState, s.look, s.recording = core, make(chan struct{}, 1), make(chan struct{}, 1)
	s.merger.init(s)
}

func (s *seals) start() {
	s.Jobs.Start(s.sealer())
	s.Jobs.Go(s.merger.run)
}

func (s *seals) maxBytes() int { return int(min(maxSealBytes, s.MemTableSize/4)) }

func (s *seals) wake() { background.Signal(s.look) }

// logOf returns a table's sealed log, or nil.
func (s *seals) logOf(id row.StorageID) *changed.Log {
	s.Lock()
	defer s.Unlock()
	return s.logs[id]
}

func (s *seals) add(id row.StorageID, c *changed.Log) {
	s.logs[id] = c
	s.count.Add(1)
	c.Sealed.Store(true)
}

func sealKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, sealPrefix), uint32(id))
}

// unseal precedes a write. REQUIRES: Store.Order is held shared until the write is noted.
func (s *seals) unseal(tables *TableSet, ms []row.Mutation) error {
	if s.count.Load() == 0 {
		return nil
	}
	for i := range ms {
		if c := tables.Get(ms[i].Storage).changed.Load(); c != nil && c.Sealed.Load() {
			s.Lock()
			s.breakSeal(ms[i].Storage)
			s.Unlock()
		}
	}
	return s.Verdict(nil)
}

// breakSeal deletes a table's seal, if it has one, and syncs. A failure stops the engine. REQUIRES: s is locked.
func (s *seals) breakSeal(id row.StorageID) {
	c := s.logs[id]
	if c == nil {
		return
	}
	if err := s.DB.Delete(sealKey(id), pebble.Sync); err != nil {
		s.fail(syncFailed(s.Dir, err))
	}
	s.syncLog()
	delete(s.logs, id)
	c.Sealed.Store(false)
	s.count.Add(-1)
	s.wake()
}

// BreakDropped deletes the seals of dropped tables.
func (s *seals) BreakDropped() {
	s.Lock()
	defer s.Unlock()
	tables := s.Tables.Load()
	for id := range s.logs {
		if id <= tables.Highest && tables.Get(id) == nil {
			s.breakSeal(id)
		}
	}
}

// dropLog stops noting a table's writes, and reports whether it could. A sealed log stays, because writers find the seal
// by it.
func (s *seals) dropLog(t *Table) bool {
	if !s.TryLock() { // The merger must not wait for a sync.
		return false
	}
	defer s.Unlock()
	return s.logs[t.ID] == nil && t.changed.Swap(nil) != nil
}

// unsealed returns the tables on disk that have changed rows and no seal.
func (s *seals) unsealed() (tables []*Table) {
	if s.off || s.Failed.Load() != nil {
		return nil
	}
	for _, t := range s.Tables.Load().All {
		if c := t.changed.Load(); c != nil && !c.Sealed.Load() && t.Memory == nil {
			tables = append(tables, t)
		}
	}
	return tables
}

// lockOrder locks Store.Order. It queues for the lock only while writes make progress: behind a write that waits for
// the disk, that would stop the clock of a simulation.
func (s *seals) lockOrder() {
	for tries, seen := 0, s.Counts.writes.Load(); !s.Order.TryLock(); tries++ {
		now := s.Counts.writes.Load()
		if tries >= sealLockTries && now != seen {
			s.Order.Lock()
			return
		}
		seen = now
		time.Sleep(sealLockPause)
	}
}

// sealDraft is an encoded log. It can be stored if the table has not changed since.
type sealDraft struct {
	table *Table
	log   *changed.Log
	end   uint64
	value []byte
}

// seal saves the changed rows of unsealed tables. If it cannot, the copies of their rows are rebuilt after a restart.
func (s *seals) seal(tables []*Table) {
	if len(tables) == 0 || s.Space.Full.Load() || !s.recordKeeper() {
		return
	}
	s.store(s.draft(tables))
}

func (s *seals) draft(tables []*Table) (drafts []sealDraft) {
	for _, t := range tables {
		if c := t.changed.Load(); c != nil && len(t.beingReplaced()) == 0 {
			now := c.Snapshot()
			drafts = append(drafts, sealDraft{t, c, now.End, now.Encode(s.maxBytes())})
		}
	}
	return drafts
}

func (s *seals) store(drafts []sealDraft) {
	b := s.DB.NewBatch()
	s.lockOrder()
	s.Lock()
	for _, d := range drafts {
		if t := d.table; len(t.beingReplaced()) == 0 && t.changed.Load() == d.log && d.log.Snapshot().End == d.end {
			_ = b.Set(sealKey(t.ID), d.value, nil) // batches that are not indexed take anything
			s.add(t.ID, d.log)
		}
	}
	var err error
	written := !b.Empty()
	if written {
		err = s.DB.ApplyNoSyncWait(b, pebble.Sync)
	}
	s.Unlock()
	s.Order.Unlock()
	if written && err == nil {
		err = b.SyncWait()
	}
	if err = errors.Join(err, b.Close()); err != nil {
		s.fail(syncFailed(s.Dir, err))
	}
}

// sealer returns the job that seals quiet tables. It has no timer while all tables are sealed.
func (s *seals) sealer() background.Job {
	type sighting struct {
		end   uint64
		since time.Time
	}
	var seen map[*Table]sighting
	return background.Job{Name: "table_seal", Wake: s.look, Step: func(_ context.Context, run *background.Run) error {
		var quiet []*Table
		before := seen
		seen = map[*Table]sighting{}
		for _, t := range s.unsealed() {
			c := t.changed.Load()
			if c == nil {
				continue
			}
			state := c.Snapshot()
			now := sighting{state.End, time.Now()}
			wait := sealAfter + time.Duration(min(state.Bytes(), s.maxBytes()))*sealAfterByte
			if last, ok := before[t]; ok && last.end == now.end {
				now = last
			}
			if seen[t] = now; now.end == 0 || time.Since(now.since) >= wait {
				quiet = append(quiet, t)
				delete(seen, t)
			}
		}
		if s.seal(quiet); len(s.unsealed()) > 0 {
			run.After(sealLook)
		}
		return nil
	}}
}

// keeperNow names the last opening of a store.
func keeperNow(fs vfs.FS, dir string) (string, error) {
	names, err := fs.List(dir)
	newest := uint64(0)
	for _, name := range names {
		if digits, ok := strings.CutPrefix(name, "OPTIONS-"); ok {
			number, _ := strconv.ParseUint(digits, 10, 64) // 0 for another name
			newest = max(newest, number)
		}
	}
	return fmt.Sprintf("OPTIONS-%06d\n", newest), err
}

// sealsWereKept reports whether the last process that opened a store kept its seals. Call it before Pebble opens.
func sealsWereKept(fs vfs.FS, dir string) bool {
	recorded, unread := storefile.ReadWhole(fs, fs.PathJoin(dir, SealKeeperFile))
	keeper, err := keeperNow(fs, dir)
	return unread == nil && err == nil && string(recorded) == keeper
}

// recordKeeper writes SealKeeperFile once, and reports whether that is done. A torn file names no opening.
func (s *seals) recordKeeper() bool {
	s.recording <- struct{}{}
	defer func() { <-s.recording }()
	if s.recorded {
		return true
	}
	f, err := s.FS.FS.Create(s.FS.PathJoin(s.Dir, SealKeeperFile), vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write([]byte(s.keeper))
		err = errors.Join(err, f.Sync(), f.Close(), disk.SyncDir(s.FS.FS, s.Dir))
	}
	if s.recorded = err == nil; err != nil {
		s.Logger.Warn("storage: cannot write a file; the columnar cache will be rebuilt after a restart",
			"file", SealKeeperFile, "dir", s.Dir, "err", err)
	}
	return s.recorded
}

// load reads the seals when the store opens, or deletes them if they were not kept.
func (s *seals) load(o *Options, kept bool) (err error) {
	s.logs, s.off = map[row.StorageID]*changed.Log{}, o.Scrubbing || o.Still
	if s.off {
		return nil
	}
	if s.keeper, err = keeperNow(s.FS.FS, s.Dir); err != nil {
		return err
	}
	err = s.loadSaved(sealPrefix, func(id row.StorageID, value []byte) bool {
		if c := changed.Decode(value); kept && c != nil {
			s.add(id, c)
		}
		return s.logs[id] != nil
	})
	if err == nil && len(s.logs) > 0 {
		s.recordKeeper()
	}
	return err
}
