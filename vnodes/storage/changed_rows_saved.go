package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// A seal is a table's changedRows, saved in the store. It lets copies of rows outlive the process without any cost for
// each write. A table is sealed when it has had no write for a while, and when the engine closes.
//
// Invariants:
//  1. A seal follows all writes of its log in the WAL, so it is durable only if they are.
//  2. A table's rows change only after the deletion of its seal is synced. So a stored seal describes the stored rows.
//  3. Seals count only if the last process that opened the store kept invariant 2. Pebble writes an OPTIONS file with
//     a new number at each start, and such a process records the number in sealKeeperFile. An older release and a scrub
//     don't, and a checkpoint lacks the file.
//
// The engine's entry "seal/" + storage id holds the following. Each release deletes the seals of other versions.
//
//	| version u64 BE = 2 | end | eras | each era: at, version | the coarse run | the exact run |     numbers are uvarints
//	run  | entries | each changeEntry: at, fromBytes, length of its keys, keys |
const (
	sealPrefix     = "seal/"
	sealVersion    = 2
	sealKeeperFile = "nodedb-seals"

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

// seals are the sealed tables. The lock is taken after Engine.order and Engine.mu, and is held while a seal is broken.
type seals struct {
	part
	count atomic.Int32 // of logs
	look  chan struct{}

	merger changeMerger

	recording chan struct{} // capacity 1; guards recorded

	sync.Mutex
	logs     map[row.StorageID]*changedRows
	off      bool   // this process seals nothing
	keeper   string // what sealKeeperFile has to say
	recorded bool   // it does
}

func (s *seals) init(core *engineCore) {
	s.engineCore, s.look, s.recording = core, make(chan struct{}, 1), make(chan struct{}, 1)
	s.merger.init(s)
}

func (s *seals) start() {
	s.jobs.Start(s.sealer())
	s.jobs.Go(s.merger.run)
}

func (s *seals) maxBytes() int { return int(min(maxSealBytes, s.memTable/4)) }

func (s *seals) wake() {
	background.Signal(s.look)
}

// logOf returns a table's sealed log, or nil.
func (s *seals) logOf(id row.StorageID) *changedRows {
	s.Lock()
	defer s.Unlock()
	return s.logs[id]
}

func (s *seals) add(id row.StorageID, c *changedRows) {
	s.logs[id] = c
	s.count.Add(1)
	c.sealed.Store(true)
}

func sealKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, sealPrefix), uint32(id))
}

// unseal precedes a write. REQUIRES: Engine.order is held shared until the write is noted.
func (s *seals) unseal(tables *tableSet, ms []row.Mutation) error {
	if s.count.Load() == 0 {
		return nil
	}
	for i := range ms {
		if c := tables.kinds.get(ms[i].Storage).changed.Load(); c != nil && c.sealed.Load() {
			s.Lock()
			s.breakSeal(ms[i].Storage)
			s.Unlock()
		}
	}
	return s.verdict(nil)
}

// breakSeal deletes a table's seal, if it has one, and syncs. A failure stops the engine. REQUIRES: s is locked.
func (s *seals) breakSeal(id row.StorageID) {
	c := s.logs[id]
	if c == nil {
		return
	}
	if err := s.db.Delete(sealKey(id), pebble.Sync); err != nil {
		s.fail(syncFailed(s.dir, err))
	}
	s.syncLog()
	delete(s.logs, id)
	c.sealed.Store(false)
	s.count.Add(-1)
	s.wake()
}

// breakDropped deletes the seals of dropped tables.
func (s *seals) breakDropped() {
	s.Lock()
	defer s.Unlock()
	tables := s.tables.Load()
	for id := range s.logs {
		if id <= tables.highest && tables.kinds.get(id) == nil {
			s.breakSeal(id)
		}
	}
}

// dropLog stops noting a table's writes, and reports whether it could. A sealed log stays, because writers find the seal
// by it.
func (s *seals) dropLog(t *table) bool {
	if !s.TryLock() { // The merger must not wait for a sync.
		return false
	}
	defer s.Unlock()
	return s.logs[t.id] == nil && t.changed.Swap(nil) != nil
}

// unsealed returns the tables on disk that have changed rows and no seal.
func (s *seals) unsealed() (tables []*table) {
	if s.off || s.failed.Load() != nil {
		return nil
	}
	for _, t := range s.tables.Load().kinds.all {
		if c := t.changed.Load(); c != nil && !c.sealed.Load() && t.memory == nil {
			tables = append(tables, t)
		}
	}
	return tables
}

// lockOrder locks Engine.order. It queues for the lock only while writes make progress: behind a write that waits for
// the disk, that would stop the clock of a simulation.
func (s *seals) lockOrder() {
	for tries, seen := 0, s.counts.writes.Load(); !s.order.TryLock(); tries++ {
		now := s.counts.writes.Load()
		if tries >= sealLockTries && now != seen {
			s.order.Lock()
			return
		}
		seen = now
		time.Sleep(sealLockPause)
	}
}

// sealDraft is an encoded log. It can be stored if the table has not changed since.
type sealDraft struct {
	table *table
	log   *changedRows
	end   uint64
	value []byte
}

// seal saves the changed rows of unsealed tables. If it cannot, the copies of their rows are rebuilt after a restart.
func (s *seals) seal(tables []*table) {
	if len(tables) == 0 || s.space.full.Load() || !s.recordKeeper() {
		return
	}
	s.store(s.draft(tables))
}

func (s *seals) draft(tables []*table) (drafts []sealDraft) {
	for _, t := range tables {
		if c := t.changed.Load(); c != nil && len(t.beingReplaced()) == 0 {
			now := c.snapshot()
			drafts = append(drafts, sealDraft{t, c, now.end, now.encode(s.maxBytes())})
		}
	}
	return drafts
}

func (s *seals) store(drafts []sealDraft) {
	b := s.db.NewBatch()
	s.lockOrder()
	s.Lock()
	for _, d := range drafts {
		if t := d.table; len(t.beingReplaced()) == 0 && t.changed.Load() == d.log && d.log.snapshot().end == d.end {
			_ = b.Set(sealKey(t.id), d.value, nil) // batches that are not indexed take anything
			s.add(t.id, d.log)
		}
	}
	var err error
	written := !b.Empty()
	if written {
		err = s.db.ApplyNoSyncWait(b, pebble.Sync)
	}
	s.Unlock()
	s.order.Unlock()
	if written && err == nil {
		err = b.SyncWait()
	}
	if err = errors.Join(err, b.Close()); err != nil {
		s.fail(syncFailed(s.dir, err))
	}
}

// sealer returns the job that seals quiet tables. It has no timer while all tables are sealed.
func (s *seals) sealer() background.Job {
	type sighting struct {
		end   uint64
		since time.Time
	}
	var seen map[*table]sighting
	return background.Job{Name: "table_seal", Wake: s.look, Step: func(_ context.Context, run *background.Run) error {
		var quiet []*table
		before := seen
		seen = map[*table]sighting{}
		for _, t := range s.unsealed() {
			c := t.changed.Load()
			if c == nil {
				continue
			}
			state := c.snapshot()
			now := sighting{state.end, time.Now()}
			wait := sealAfter + time.Duration(min(state.bytes(), s.maxBytes()))*sealAfterByte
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
	recorded, unread := storefile.ReadWhole(fs, fs.PathJoin(dir, sealKeeperFile))
	keeper, err := keeperNow(fs, dir)
	return unread == nil && err == nil && string(recorded) == keeper
}

// recordKeeper writes sealKeeperFile once, and reports whether that is done. A torn file names no opening.
func (s *seals) recordKeeper() bool {
	s.recording <- struct{}{}
	defer func() { <-s.recording }()
	if s.recorded {
		return true
	}
	f, err := s.fs.FS.Create(s.fs.PathJoin(s.dir, sealKeeperFile), vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write([]byte(s.keeper))
		err = errors.Join(err, f.Sync(), f.Close(), disk.SyncDir(s.fs.FS, s.dir))
	}
	if s.recorded = err == nil; err != nil {
		s.logger.Warn("storage: cannot write a file; the columnar cache will be rebuilt after a restart",
			"file", sealKeeperFile, "dir", s.dir, "err", err)
	}
	return s.recorded
}

// load reads the seals when the store opens, or deletes them if they were not kept.
func (s *seals) load(o *Options, kept bool) (err error) {
	s.logs, s.off = map[row.StorageID]*changedRows{}, o.scrubbing || o.Still
	if s.off {
		return nil
	}
	if s.keeper, err = keeperNow(s.fs.FS, s.dir); err != nil {
		return err
	}
	void := s.db.NewBatch()
	err = s.scanSpace(keys.SpaceEngine, sealPrefix, "", func(name string, value []byte) bool {
		if c, id := decodeSeal(value), name[len(sealPrefix):]; kept && c != nil && len(id) == keys.StorageBytes {
			s.add(row.StorageID(binary.BigEndian.Uint32([]byte(id))), c)
		} else {
			_ = void.Delete(keys.AppendSystem(nil, keys.SpaceEngine, name), nil) // batches that are not indexed take anything
		}
		return true
	})
	if err == nil && !void.Empty() {
		err = s.db.Apply(void, pebble.Sync)
		s.syncLog()
		err = s.verdict(err)
	}
	if err == nil && len(s.logs) > 0 {
		s.recordKeeper()
	}
	return errors.Join(err, void.Close())
}

// encode returns a seal, which it coarsens to about some bytes at most.
func (s changeState) encode(most int) []byte {
	b := binary.BigEndian.AppendUint64(nil, sealVersion)
	put := func(numbers ...uint64) {
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
	}
	put(s.end, uint64(len(s.eras)))
	for _, e := range s.eras {
		put(e.at, e.version)
	}
	for _, r := range s.shrunk(most) {
		b = slices.Grow(b, r.bytes())
		put(uint64(len(r.entries)))
		for i, e := range r.entries {
			put(e.at, uint64(e.fromBytes), uint64(len(r.keysOf(i))))
			b = append(b, r.keysOf(i)...)
		}
	}
	return b
}

// decodeSeal returns nil for another version. Pebble's checksums cover the bytes.
func decodeSeal(b []byte) *changedRows {
	if len(b) < 8 || binary.BigEndian.Uint64(b) != sealVersion {
		return nil
	}
	b, ok := b[8:], true
	next := func() uint64 {
		number, n := binary.Uvarint(b)
		b, ok = b[max(n, 0):], ok && n > 0
		return number
	}
	c := &changedRows{changeState: changeState{end: next()}, borrowed: true}
	for n := next(); n > 0 && ok; n-- {
		c.eras = append(c.eras, era{next(), next()})
	}
	for range 2 {
		var l changeList
		for n := next(); n > 0; n-- {
			at, fromBytes, size := next(), next(), next()
			if fromBytes >= size || size > uint64(len(b)) {
				return nil
			}
			l.begin(at, int(fromBytes))
			l.keys, b = append(l.keys, b[:size]...), b[size:]
		}
		c.runs = append(c.runs, newChangeRun(l))
	}
	if !ok || len(b) > 0 || len(c.eras) == 0 {
		return nil
	}
	return c
}
