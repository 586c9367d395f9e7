package core

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/stall"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

const (
	BriefSnapshot       = briefSnapshot
	CloseFlush          = closeFlush
	CollapsePause       = collapsePause
	CompactionJob       = compactionJob
	FlushJob            = flushJob
	HeaderEntryOverhead = headerEntryOverhead
	HeldMemTables       = heldMemTables
	IdleAfter           = idleAfter
	L0StopWrites        = l0StopWrites
	LargeRow            = largeRow
	MaxApplyBytes       = maxApplyBytes
	MaxInFlight         = maxInFlight
	MaxSealBytes        = maxSealBytes
	MaxSystemBytes      = maxSystemBytes
	MemTableBytes       = memTableBytes
	Overdue             = overdue
	OvertakesPerUrgency = overtakesPerUrgency
	PaceL0              = paceL0
	PaceSecondLook      = paceSecondLook
	PaceSlowest         = paceSlowest
	RampMemTables       = rampMemTables
	SealAfter           = sealAfter
	SealLook            = sealLook
	SizeBucketBits      = sizeBucketBits
	TablesPerPage       = tablesPerPage
)

type (
	CacheRoom         = cacheRoom
	IdleFlush         = idleFlush
	ManualCompactions = manualCompactions
	Pace              = pace
	Pin               = pin
	RowLook           = rowLook
	SeriesCursor      = seriesCursor
	Write             = write
)

var (
	BeforeVisible    = beforeVisible
	CollapseRead     = collapseRead
	IdleFlushBytes   = idleFlushBytes
	MaxMemTableBytes = maxMemTableBytes
	MaxUnread        = maxUnread
	MemChunk         = memChunk
	NewMemCursor     = newMemCursor
	NewMemTable      = newMemTable
	PaceOf           = paceOf
	RowSizeName      = rowSizeName
	SealKey          = sealKey
	Vital            = vital
	ZonesKey         = zonesKey
)

func (x *Store) Cache() *pebble.Cache                              { return x.cache }
func (x *Store) CacheRoom() *cacheRoom                             { return &x.cacheRoom }
func (e *Store) Look(spec *storeapi.ReadSpec) (l rowLook, ok bool) { return e.look(spec) }
func (x *Store) Mu() *tablesState                                  { return &x.mu }
func (e *Store) Prepare(w *write, ms []row.Mutation, points ...series.Batch) (failed error) {
	return e.prepare(w, ms, points...)
}
func (x *Store) Rows() *rowCache { return x.rows }
func (e *Store) Schedule(f vfs.File, category vfs.DiskWriteCategory) vfs.File {
	return e.schedule(f, category)
}
func (x *Store) Slow() *stall.Detector                           { return &x.slow }
func (r *cacheRoom) Follow(memTables int64)                      { r.follow(memTables) }
func (r *cacheRoom) NewCache(size, memTable int64) *pebble.Cache { return r.newCache(size, memTable) }
func (x *cacheRoom) Reserved() int64                             { return x.reserved }
func (m *changeMerger) Bytes() (total int)                       { return m.bytes() }
func (x *counters) Collapses() *atomic.Uint64                    { return &x.collapses }
func (x *counters) Doubts() *atomic.Uint64                       { return &x.doubts }
func (e *storeState) AsDamage(err error) error                   { return e.asDamage(err) }
func (x *storeState) Manual() *manualCompactions                 { return &x.manual }
func (x *storeState) Snapshots() *openSnapshots                  { return &x.snapshots }
func (e *storeState) Urgency(job string) int                     { return e.urgency(job) }
func (f *flushState) Hurry() (done func())                       { return f.hurry() }
func (x *flushState) Written() *atomic.Int64                     { return &x.written }
func (x *headerCache) Bytes() *atomic.Int64                      { return &x.bytes }
func (i *idleFlush) Due(size uint64, now time.Time) bool         { return i.due(size, now) }
func (i *idleFlush) DueCompact(now time.Time) bool               { return i.dueCompact(now) }
func (m *manualCompactions) Begin(info pebble.CompactionInfo)    { m.begin(info) }
func (m *manualCompactions) End(info pebble.CompactionInfo)      { m.end(info) }
func (x *manualCompactions) Running() *atomic.Int32              { return &x.running }
func (m *manualCompactions) Urgency() int                        { return m.urgency() }
func (x *manualCompactions) Wanted() *atomic.Int32               { return &x.wanted }
func (x *Matcher) Stale() []Entry                                { return x.stale }
func (x *Matcher) Walks() bool                                   { return x.walks }
func (t *MemoryTable) Apply(ms []row.Mutation, id row.StorageID) { t.apply(ms, id) }
func (x *MemoryTable) Mu() *sync.RWMutex                         { return &x.mu }
func (o *openSnapshots) Outwait(ctx context.Context, upTo time.Time) bool {
	return o.outwait(ctx, upTo)
}
func (x *pace) Rate() *atomic.Int64                                   { return &x.rate }
func (p *pace) Reserve(size int, now time.Time) time.Duration         { return p.reserve(size, now) }
func (x *pace) Slept() *atomic.Uint64                                 { return &x.slept }
func (x *pace) Sublevels() *atomic.Int32                              { return &x.sublevels }
func (c *rowCache) Figures() (hits, misses, size uint64)              { return c.figures() }
func (c *rowCache) Follow(w *write, ticket uint64) (some bool)        { return c.follow(w, ticket) }
func (x *rowCache) Followed() *atomic.Uint64                          { return &x.followed }
func (c *rowCache) Get(l *rowLook, buf []byte) (page []byte, ok bool) { return c.get(l, buf) }
func (c *rowCache) Keep(l *rowLook, page []byte)                      { c.keep(l, page) }
func (x *rowCache) Shards() *[16]rowShard                             { return &x.shards }
func (x *rowShard) Places() map[uint64]uint32                         { return x.places }
func (s *seals) Draft(tables []*Table) (drafts []sealDraft)           { return s.draft(tables) }
func (s *seals) LogOf(id row.StorageID) *changed.Log                  { return s.logOf(id) }
func (x *seals) Merger() *changeMerger                                { return &x.merger }
func (s *seals) NoteChanges(tables *TableSet, ms []row.Mutation)      { s.noteChanges(tables, ms) }
func (s *seals) RecordKeeper() bool                                   { return s.recordKeeper() }
func (s *seals) Store(drafts []sealDraft)                             { s.store(drafts) }
func (s *seals) Unsealed() (tables []*Table)                          { return s.unsealed() }
func (c *seriesCursor) Open(ctx context.Context, from Source, t *Table, spec *storeapi.ReadSpec, upper []byte) (err error) {
	return c.open(ctx, from, t, spec, upper)
}
func (x *seriesCursor) Rows() []row.Entry { return x.rows }
func (x *write) Batch() *pebble.Batch     { return x.batch }
func (w *write) Drop()                    { w.drop() }
func (x *write) Tables() *TableSet        { return x.tables }

// NewGuardFS returns a further guardFS of a store.
func NewGuardFS(e *Store, fs vfs.FS, opened bool) vfs.FS {
	g := &guardFS{FS: fs, e: e}
	g.opened.Store(opened)
	return g
}

// CollapseLarge does what becomes due when a large row is hot.
func (e *Store) CollapseLarge(key []byte) error {
	return e.lookAtKey(&hotKey{step: stripes.CollapseLarge, key: key})
}

func (e *Store) LimitChangedRows(bytes int) { e.Seals.merger.limit = bytes }

// WithoutDeadRuns returns a pin of the same state that skips nothing.
func WithoutDeadRuns(p storeapi.Pin) storeapi.Pin {
	slow := *p.(*pin)
	slow.dead = nil
	return &slow
}

// NewPebbleCursor returns a cursor, and the iterator that it moves.
func NewPebbleCursor(it *pebble.Iterator) (Cursor, lend.Iterator) {
	c := &pebbleCursor{it: it}
	return c, c.it
}

// StepsOfRead reads a partition, and returns the steps that Pebble has taken.
func (e *Store) StepsOfRead(ctx context.Context, t *Table, spec *storeapi.ReadSpec) (int, error) {
	r := reader{ctx: ctx, spec: spec}
	r.w.Reset(nil)
	r.setLimits()
	_, err := r.setBounds()
	if err := cmp.Or(err, r.open(e.DB, t)); err != nil {
		return 0, err
	}
	err = r.readPartition(e.DB, t)
	steps := r.disk.it.Stats().ForwardStepCount[pebble.InternalIterCall]
	return steps, errors.Join(err, r.cur.Close())
}
