// Package purging removes purged tombstones, expired values and dropped tables, and frees their space. Start reading at
// Sweeper.Sweep.
package purging

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/zones"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sweepLooked is hit between a sweep's look at keys and their rewrite; an error ends the sweep.
var sweepLooked = fault.New("storage/sweep-looked")

var (
	// sweepBytes are looked at in one step, and sweepKeys rewritten at most: all writers wait for that, some 100 µs.
	sweepBytes = sizes.Vary("purging.sweepBytes", 64<<10, 64)
	sweepKeys  = sizes.Vary("purging.sweepKeys", 128, 1)
)

// Sweeper removes purged tombstones and expired values.
type Sweeper struct{ *core.Store }

// sweep is one walk over some zones of a table (package zones).
//
// A step looks at keys while it holds nothing, then rewrites those that have something to lose, by what they hold then, while it keeps all writers out (invariant 3 of core.Store).
// Nothing of it is synced: a crash brings back what reads hide. A header is rewritten behind the last of its rows, so that no crash uncovers one.
type sweep struct {
	e     *core.Store
	t     *core.Table
	loss  *lostspan.Loss // of its beginning
	purge row.Purge      // its Horizon follows the key at hand: see useHorizonOf
	dead  row.Purge      // what would go if all were agreed
	due   row.Purge      // what would go if the horizon were at its limit

	second int64 // dead.Horizon in unix seconds

	census    zones.Count // of the zone at hand
	zoneBytes int64       // it ends with the partition that makes it so large
	nextZone  []byte      // where it has ended for that reason; nil: it hasn't
	partition sweptPartition

	from      []byte      // the next step begins here; nil: there is none
	headerKey []byte      // of the partition under the cursor; nil: it has no header
	header    *row.Header // under headerKey
	doomed    []doomedKey

	short   []byte // no run worth a range deletion begins below
	longest *run   // of those that were deleted; nil: none was

	steps sched.Steps // in the task of walk
}

// doomedKey has something to lose.
type doomedKey struct {
	key     []byte
	covered int64 // by its partition's header
}

// Sweep removes from a table what p says, and what partitions' headers cover. now and limit, the highest horizon that is allowed now, are timestamps for the census alone.
// pace is told what each step has read, and may wait. All tombstones that were worth a round are gone afterwards.
// Other dead data goes where there is much of it, and from one more zone. The census estimates the unread zones.
// REQUIRES: nothing that a purged deletion covers is on its way here.
func (e Sweeper) Sweep(ctx context.Context, id row.StorageID, p row.Purge, now, limit int64, pace pacer) (storeapi.Census, error) {
	if err := e.Enter(); err != nil {
		return storeapi.Census{}, err
	}
	defer e.Leave()
	t, err := e.Tables.Load().Find(id)
	if err != nil {
		return storeapi.Census{}, err
	}
	if err := t.Zones.TakeTurn(ctx); err != nil {
		return storeapi.Census{}, err
	}
	defer t.Zones.EndTurn()
	limit = min(limit, now)
	s := sweep{e: e.Store, t: t, purge: p, second: time.UnixMicro(now).Unix()}
	if s.loss = e.Loss(); s.loss.Concerns(id) {
		return storeapi.Census{}, storeapi.ErrLost
	}
	s.dead = row.Purge{Horizon: now, Dropped: p.Dropped, Hidden: p.Hidden, KeepsNulls: p.KeepsNulls}
	s.due = row.Purge{Horizon: limit, Dropped: p.Dropped, Hidden: p.Hidden, KeepsNulls: p.KeepsNulls}
	if e.Space.Full.Load() {
		defer e.Compactor.Guard()() // the sweep's deletions make Pebble compact
	}
	freed, err := s.sweepZones(ctx, pace)
	if err == nil && s.longest != nil {
		err = e.Compactor.DropFiles(ctx, s.longest.From, s.longest.to)
	}
	if freed > 0 {
		e.Hooks.Blobs.LeftGarbage(id)
	}
	census := t.Zones.Census(now, limit)
	census.Freed = freed
	if err == nil || errors.Is(err, storeapi.ErrDiskFull) { // a compaction makes room for the next sweep
		err = errors.Join(err, e.afterSweep(ctx, t), e.Statistics.Save(t, false))
	}
	return census, err
}

// sweepZones walks the zones that the table's statistics choose, and returns the bytes that it has freed.
func (s *sweep) sweepZones(ctx context.Context, pace pacer) (freed int64, _ error) {
	r := zones.Request{Purge: &s.purge, Now: s.dead.Horizon, Limit: s.due.Horizon, DiskFull: s.e.Space.Full.Load}
	if s.t.Series != nil {
		r.Version = s.t.Version.Total()
	}
	r.Walk = func(lower, upper []byte, most int64) (zones.Count, []byte, error) {
		s.zoneBytes = most
		err := s.walk(ctx, lower, upper, pace)
		return s.census, s.nextZone, err
	}
	return s.t.Zones.Sweep(r)
}

// walk sweeps the keys between two bounds, or up to nextZone. Neither bound is inside a partition.
func (s *sweep) walk(ctx context.Context, lower, upper []byte, throttle pacer) (err error) {
	ctx, task, end := sched.Join(ctx)
	defer end()
	defer s.steps.End()
	pace := func(ctx context.Context, bytes int) (err error) {
		task.Disk(bytes)
		task.Wait(func() { err = throttle(ctx, bytes) })
		task.Checkpoint()
		return err
	}
	s.census, s.from, s.short, s.nextZone = zones.EmptyCount, lower, nil, nil
	if s.t.Series != nil {
		if upper, err = s.sweepSeries(ctx, pace); err != nil {
			return err
		}
	}
	s.e.Sweeps.Add(1)
	defer s.e.Sweeps.Add(-1)
	for barren := true; s.from != nil; { // nothing stayed of the last step
		if _, err := s.e.Tables.Load().Find(s.t.ID); err != nil {
			return err
		}
		if barren && s.t.Memory == nil && bytes.Compare(s.from, s.short) >= 0 {
			if err := s.dropRun(ctx, upper, pace); err != nil {
				return err
			}
		}
		rows := s.census.Rows
		if err := s.step(ctx, upper, pace); err != nil {
			return err
		}
		barren = s.census.Rows == rows
	}
	return nil
}

// step looks at some keys, and rewrites them one by one.
func (s *sweep) step(ctx context.Context, upper []byte, pace pacer) error {
	read, err := s.look(ctx, upper)
	if err == nil && len(s.doomed) > 0 {
		err = s.rewrite()
	}
	if err != nil {
		return s.failed(err)
	}
	return pace(ctx, read)
}

// failed is what the caller is told of an error of the store; nil of none.
func (s *sweep) failed(err error) error {
	if err == nil || errors.Is(err, storeapi.ErrReopened) {
		return err
	}
	return s.e.ReadError(fmt.Sprintf("sweep storage id %d", s.t.ID), err)
}

// reopened reports whether the horizon is below the sweep's now. Hide lowers it before a write below the former one is admitted, so a sweep
// that sees false while it keeps writers out removes no such write. A cut counts too, because its salvage writes old rows.
func (s *sweep) reopened() bool {
	if s.loss.Concerns(s.t.ID) {
		return true
	}
	p := s.t.Purge.Load()
	return p != nil && p.Below(&s.purge)
}

// useHorizonOf sets the sweep's horizon to that of a key's token. It must precede every decision about that key.
func (s *sweep) useHorizonOf(key []byte) {
	if s.purge.Split != nil {
		s.purge.Horizon = s.purge.HorizonAt(s.t.TokenIn(key))
	}
}

// open makes a cursor while no write is under way, so that no flush hides a row from it (doubt/published.go): that row would outlive its header's deletion.
func (s *sweep) open(from, upper []byte) (core.Cursor, error) {
	if s.t.Memory == nil {
		defer s.e.Stripes.LockAll()()
	}
	return s.e.OpenCursor(s.t, from, upper, true) // readDoomed reads them again
}

// look is the first half of a step.
func (s *sweep) look(ctx context.Context, upper []byte) (read int, err error) {
	cur, err := s.open(s.from, upper)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, cur.Close()) }()
	for ok := cur.SeekGE(s.from); ok && s.enter(cur.Key()); ok = cur.Next() {
		if read >= sweepBytes || len(s.doomed) >= sweepKeys {
			s.from = bytes.Clone(cur.Key())
			return read, nil
		}
		value, err := cur.Value()
		if err == nil {
			err = s.meet(cur.Key(), value)
		}
		if err != nil {
			return read, err
		}
		read += len(cur.Key()) + len(value)
		_ = s.steps.Add(ctx, 1+len(value)/core.StepBytes) // the pace reports that ctx has ended
	}
	s.endPartition()
	s.from = nil
	return read, nil
}

func (s *sweep) meet(key, value []byte) error {
	n := keys.Split(key)
	if n == len(key) {
		return keys.UnknownMarker(key)
	}
	if !bytes.HasPrefix(s.headerKey, key[:n]) {
		s.leavePartition()
	}
	if key[n] == keys.MarkerHeader {
		h, err := row.DecodeHeader(bytes.Clone(value))
		s.headerKey, s.header = bytes.Clone(key), &h
		return err
	}
	covered := row.NoDeletion
	if s.headerKey != nil {
		covered = s.header.Covering(key[n+1:])
	}
	s.useHorizonOf(key)
	kept := s.keptRow(value, covered)
	if !bytes.Equal(kept, value) {
		s.doomed = append(s.doomed, doomedKey{bytes.Clone(key), covered})
	}
	s.countRow(key, kept)
	return nil
}

// countRow counts what stays of a row.
func (s *sweep) countRow(key []byte, kept row.View) {
	live := kept
	first, due := s.purge.Due(kept)
	ends := due
	if due <= s.dead.Horizon {
		live = s.dead.Row(nil, kept)
		_, ends = s.dead.Due(live)
		s.census.Newest = max(s.census.Newest, s.dead.Newest(kept))
	}
	if due <= s.due.Horizon {
		s.census.NewestDue = max(s.census.NewestDue, s.due.Newest(kept))
	}
	s.census.First, s.census.Ends = min(s.census.First, first), min(s.census.Ends, ends)
	s.census.Expiring.AddRow(kept, s.purge.FreeUpTo, s.second)
	s.count(key, kept, live, due)
}

func (s *sweep) leavePartition() {
	if s.headerKey == nil {
		return
	}
	s.useHorizonOf(s.headerKey)
	kept, live := s.keptHeader(s.header), s.dead.Header(s.header)
	if first, _ := s.purge.HeaderDue(s.header); first <= s.purge.Horizon || !bytes.Equal(kept.Static, s.header.Static) {
		s.doomed = append(s.doomed, doomedKey{key: s.headerKey})
	}
	s.census.Expiring.AddRow(kept.Static, s.purge.FreeUpTo, s.second)
	first, due := s.purge.HeaderDue(&kept)
	_, ends := s.dead.HeaderDue(&live)
	if due <= s.dead.Horizon {
		s.census.Newest = max(s.census.Newest, s.dead.HeaderNewest(&kept))
	}
	if due <= s.due.Horizon {
		s.census.NewestDue = max(s.census.NewestDue, s.due.HeaderNewest(&kept))
	}
	s.census.First, s.census.Ends = min(s.census.First, first), min(s.census.Ends, ends)
	s.count(s.headerKey, kept.Append(nil), live.Append(nil), due)
	s.headerKey, s.partition.ranges = nil, len(kept.Ranges)
}

// entryBytes is what a key takes with a value; without one it is gone.
func entryBytes(key, value []byte) int64 {
	if len(value) == 0 {
		return 0
	}
	return int64(len(key) + len(value))
}

func (s *sweep) count(key, kept, live []byte, due int64) {
	if len(kept) == 0 {
		return
	}
	c := &s.census
	if len(live) > 0 {
		c.LiveRows++
	}
	c.Rows, c.Bytes, c.Due = c.Rows+1, c.Bytes+entryBytes(key, kept), min(c.Due, due)
	if due <= s.dead.Horizon {
		c.Waiting, c.DeadBytes = c.Waiting+1, c.DeadBytes+max(0, entryBytes(key, kept)-entryBytes(key, live))
	}
}

// keptRow gives what stays of a row: itself, where that is all.
func (s *sweep) keptRow(v row.View, covered int64) row.View {
	if covered != row.NoDeletion && v.CoveredBy(covered) {
		v = row.Shadow(nil, v, covered)
	}
	if s.purge.Touches(v) {
		s.noteExpired(v)
		v = s.purge.Row(nil, v)
	}
	return s.freeExpired(v)
}

// keptHeader returns what stays of a header.
func (s *sweep) keptHeader(h *row.Header) row.Header {
	if s.purge.Touches(h.Static) {
		s.noteExpired(h.Static)
	}
	kept := s.purge.Header(h)
	kept.Static = s.freeExpired(kept.Static)
	return kept
}

// kept gives what stays of a doomed key's value, and counts the rest as freed.
func (s *sweep) kept(d *doomedKey, value []byte) (kept []byte, err error) {
	s.useHorizonOf(d.key)
	if d.key[keys.Split(d.key)] == keys.MarkerRow {
		kept = s.keptRow(value, d.covered)
	} else {
		h, err := row.DecodeHeader(value)
		if err != nil {
			return nil, err
		}
		h = s.keptHeader(&h)
		kept = h.Append(nil)
	}
	s.census.Freed += max(0, entryBytes(d.key, value)-entryBytes(d.key, kept))
	s.e.Stripes.Full.Learn(xxhash.Sum64(d.key), len(kept))
	return kept, nil
}

// rewrite is the second half of a step.
func (s *sweep) rewrite() error {
	defer func() { s.doomed = s.doomed[:0] }()
	if err := sweepLooked.Hit(); err != nil {
		return err
	}
	defer s.t.Version.RaiseAll()
	if s.t.Memory != nil {
		return s.rewriteMemory(s.t.Memory)
	}
	if err := s.e.Space.AdmitFreeing(space.EighthsToSweep); err != nil {
		return err
	}
	slots := make([]uint16, len(s.doomed))
	for i := range s.doomed {
		slots[i] = doubt.SlotOf(s.t.ID, s.t.TokenIn(s.doomed[i].key))
	}
	values, unlock, err := s.lockDoomed()
	if err != nil {
		return err
	}
	b := s.e.DB.NewBatch()
	if s.reopened() {
		unlock()
		return errors.Join(storeapi.ErrReopened, b.Close())
	}
	err = s.fill(b, values)
	if err == nil {
		s.e.Doubt.Begin(slots, slots)
		err = s.e.DB.Apply(b, pebble.NoSync)
		for i := range s.doomed {
			s.e.HeaderCache.ForgetKey(s.doomed[i].key)
		}
		s.e.Doubt.End(slots)
	}
	unlock()
	s.e.Space.Wrote(b.Len())
	s.e.Pace.Await(b.Len())
	return errors.Join(s.e.Verdict(err), b.Close())
}

// fill puts what stays of the doomed keys' values. REQUIRES: all stripes.
func (s *sweep) fill(b *pebble.Batch, values [][]byte) error {
	for i, value := range values {
		d := &s.doomed[i]
		if value == nil {
			continue // its range was deleted
		}
		kept, err := s.kept(d, value)
		if err != nil {
			return err
		}
		s.e.Stripes.NotePurge(d.key)
		if len(kept) == 0 {
			_ = b.DeleteSized(d.key, uint32(len(value)), nil) // batches that are not indexed take anything
		} else {
			_ = b.Set(d.key, kept, nil)
		}
	}
	return nil
}

func (s *sweep) rewriteMemory(t *core.MemoryTable) error {
	defer t.Lock()()
	if s.reopened() {
		return storeapi.ErrReopened
	}
	for i := range s.doomed {
		d := &s.doomed[i]
		if err := t.Rewrite(d.key, func(value []byte) ([]byte, error) { return s.kept(d, value) }); err != nil {
			return err
		}
	}
	return nil
}

// sweptPartition is the partition under a sweep's cursor.
type sweptPartition struct {
	prefix []byte // empty: there is none
	before storeapi.Census
	ranges int    // the range tombstones that stay
	key    []byte // scratch
}

// enter is called before each key. It reports false if the zone is full, and the key begins the next one.
func (s *sweep) enter(key []byte) bool {
	p := &s.partition
	if s.t.Series != nil || len(p.prefix) > 0 && bytes.HasPrefix(key, p.prefix) {
		return true
	}
	sameToken := len(p.prefix) >= keys.FixedBytes && bytes.HasPrefix(key, p.prefix[:keys.FixedBytes])
	s.endPartition()
	switch prefix := key[:keys.Split(key)]; {
	case s.census.Bytes < s.zoneBytes || len(prefix) == len(key):
		p.prefix, p.before = append(p.prefix, prefix...), s.census.Census
	case sameToken:
		s.nextZone = bytes.Clone(prefix)
	default:
		s.nextZone = bytes.Clone(prefix[:keys.FixedBytes])
	}
	return s.nextZone == nil
}

// endPartition finishes the partition's header, and counts the partition.
func (s *sweep) endPartition() {
	s.leavePartition()
	if p := &s.partition; len(p.prefix) > 0 {
		token, key, _ := keys.Parse(p.key[:0], p.prefix)
		s.census.EndPartition(token, key, &p.before, max(0, p.ranges-1))
		p.prefix, p.key, p.ranges = p.prefix[:0], key, 0
	}
}

// freeExpired returns a row without the expired values that the sweep may free. It frees small ones too: repair stores
// freed cells, and reads without a time would otherwise see replicas differ until the purge.
func (s *sweep) freeExpired(v row.View) row.View {
	expired := v.ExpiredAt(s.purge.FreeUpTo)
	s.census.NextExpiry = min(s.census.NextExpiry, expired.Next)
	if s.purge.FreeUpTo == 0 || expired.Cells == 0 {
		return v
	}
	s.noteExpired(v)
	return row.Free(nil, v, s.purge.FreeUpTo)
}

// noteExpired precedes the rewrite of a row. The index entries of its expired values become stale without a write.
func (s *sweep) noteExpired(v row.View) {
	if v.HasExpiry() {
		s.e.Hooks.Indexes.NoteMissed(s.t, 1)
	}
}
