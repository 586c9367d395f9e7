package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/rangetree"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// StepBytes of a row take about as long to read as a small row does.
const StepBytes = 1 << 10

// maxPooledReader bounds the scratch bytes a reader keeps for the next read.
var maxPooledReader = sizes.Vary("core.maxPooledReader", 1<<20, 64)

// Read appends one page of what spec asks for to buf[:0] and returns it (row.PageReader reads it). Fragments are
// merged, shadowed by their header, canonical. ctx is looked at now and then.
//
// Limits stop a page behind a row, or behind a partition, never between a partition's header and its first row, so each
// page gets ahead. A limit that is met at the last row gives a stop too, unless Key is set and the clustering key is empty.
// PartitionRows, and NoRows' one row, skip the rest of a partition without a stop; they count from where the page
// begins. Dead rows on the way are in the page, but for OmitDead. Rows that are counted are not in the page; a partition
// in which it stops is counted on in the next.
//
// A page shows only what is durable, as the mode has it, when Read returns.
//
// Errors: ErrClosed, ErrFailStop, ErrDropped, ErrLost, ErrDamaged, any other ErrCorrupt (the engine has stopped), ctx.Err().
func (e *Store) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	buffers.Spoil(slices.Clip(buf)) // the caller is done with its last page
	since := e.Loss()
	page, err := e.readStored(ctx, spec, buf)
	return e.ifWhole(since, spec, page, err)
}

// readStored is Read without regard to lost spans.
func (e *Store) readStored(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if spec.Among != nil {
		return e.readView(ctx, spec, buf)
	}
	if spec.Nearest != nil {
		return e.Vectors.ReadNearest(ctx, spec, buf)
	}
	if spec.Samples != 0 && e.Series.HasSamples(spec) {
		return e.Hooks.ReadSamples(ctx, spec, buf)
	}
	look, ok := e.look(spec)
	if !ok || !look.atRest() {
		return e.ReadSource(ctx, e.DB, spec, buf)
	}
	if page, ok := e.cached(&look, buf); ok {
		return page, nil
	}
	narrowed := e.Counts.narrowed.Load()
	page, err := e.ReadSource(ctx, e.DB, spec, buf)
	whole := spec.Elements == nil || e.Counts.narrowed.Load() == narrowed
	if err == nil && whole && !showsExpired(page, spec.Now) {
		e.rows.keep(&look, page)
	}
	return page, err
}

// Source is what tables on disk are read from: the store or a snapshot.
type Source interface {
	NewIter(*pebble.IterOptions) (*pebble.Iterator, error)
	Getter
}

// Getter reads one key, as Pebble's Get does.
type Getter interface {
	Get(key []byte) (value []byte, closer io.Closer, err error)
}

func (e *Store) ReadSource(ctx context.Context, from Source, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if err := e.Enter(); err != nil {
		return nil, err
	}
	defer e.Leave()
	t, err := e.Tables.Load().Find(spec.Storage)
	if err != nil {
		return nil, fmt.Errorf("storage: read: %w", err)
	}
	var began time.Time
	if e.Counts.Reads.Add(1)%sampledReads == 0 && spec.Key != nil {
		began = time.Now()
	}
	page, found, err := e.ReadWhole(ctx, from, t, spec, buf)
	if !began.IsZero() && len(page) <= BlockBytes {
		sched.From(ctx).SampledRead(time.Since(began), sampledReads)
	}
	if err == nil {
		if found != nil || !e.Doubt.Spares(spec, page) {
			err = e.Durable(ctx, spec, t, found)
		}
	}
	found.sweepSoon(e.Hooks.Indexes) // also after a timeout, or the next try would meet the same entries
	if f := e.Failed.Load(); f != nil {
		return nil, *f // what was read may be from files that never were
	}
	if err == nil || (ctx.Err() != nil && errors.Is(err, ctx.Err())) {
		return page, err
	}
	return nil, e.ReadError(fmt.Sprintf("read storage id %d", spec.Storage), err)
}

// ReadWhole reads again where a flush may have hidden from the page what was visible (doubt/published.go). found is what an index led to; nil: none did.
func (e *Store) ReadWhole(ctx context.Context, from Source, t *Table, spec *storeapi.ReadSpec, buf []byte) (page []byte, found *Matcher, err error) {
	for {
		before := e.Doubt.GlanceFor(spec)
		r := readers.Get().(*reader)
		r.disk.blobs, r.inBlobs = &e.storeState, e.Tables.Load().InBlobs[t.ID]
		if from == e.DB {
			r.direct = e.Direct
		}
		r.dead.view = e.ViewDead(from, t.ID)
		r.core, r.indexes = &e.storeState, e.Hooks.Indexes
		page, err = r.read(ctx, from, t, spec, buf)
		e.Counts.addHeaderCost(r.cost)
		e.Counts.Entries.Add(uint64(r.work))
		if r.largeRows > 0 && !spec.Scans() {
			e.Hooks.Blobs.NoteReads(t, r.largeRows)
		}
		if found = r.match; r.dead.inDoubt {
			found = &Matcher{} // as in a search, the page doesn't show which partitions were read
		}
		r.release()
		if err == nil && found.lost() {
			if _, err := e.Tables.Load().Find(t.ID); err != nil { // a dropped table still lists its indexes
				return nil, nil, err
			}
			continue
		}
		if err != nil || before.SawAll() {
			return page, found, err
		}
		if err = e.AwaitPublished(ctx); err != nil {
			return nil, found, err
		}
	}
}

var readers = sync.Pool{New: func() any { return new(reader) }}

// reader reads one page.
type reader struct {
	expiry expiryFilter
	dead   omitter

	ctx    context.Context
	steps  sched.Steps
	spec   *storeapi.ReadSpec
	cur    Cursor
	disk   pebbleCursor
	one    getCursor
	series seriesCursor
	bounds pebble.IterOptions
	ok     bool // cur stands on an entry
	w      row.PageWriter
	picker row.Picker
	match  *Matcher   // nil: all rows are wanted
	purge  *row.Purge // nil: nothing is
	size   *rowSize   // of the table

	purgeHere row.Purge // what purge points to if the horizon depends on the partition

	indexes IndexHooks     // takes the stale entries of a read by an index; may be nil
	direct  *direct.Reader // nil: the source reads single rows too
	inBlobs bool           // the table has blob files, which only disk reads past the block cache

	// The limits, with defaults filled in.
	byteLimit, partitionLimit  int
	needLive, picking, raising bool

	// Progress.
	rows, work int
	allowance  Allowance
	tombstones int64 // dead rows and partition tombstones among work
	largeRows  int   // see earnsCredit
	stop       row.Position
	stopped    bool

	// The partition.
	prefix        []byte
	token         vnodes.Token
	partitionKey  []byte
	headerBytes   []byte
	header        row.Header
	clean         bool // header and what follows from it are those of a partition without one
	shadowing     bool // the header deletes something
	staticLive    bool
	partitionRows int
	bytesBefore   int  // allowance.bytes when it began
	counted       int  // with Count: live rows since the last count in the page
	resumed       bool // the page begins inside this partition

	overlap sliceOverlap

	// Range tombstones.
	core       *storeState     // nil: the read doesn't use the header cache
	cached     *seekableHeader // nil: the cursor reads the header
	leaf       *rangetree.Leaf // of cached, whose tombstones are in header
	cost       rangetree.Cost
	extraBytes int // is added to byteLimit within this partition

	// Where a page goes on inside its first partition: only rows in [from, to) of it are still to come; nil: no bound.
	resumePrefix []byte
	from, to     []byte

	// Scratch.
	lower, upper, seek, shadow []byte
	purged, raised             []byte
	fromBuf                    []byte
	versions                   *versionWatch
}

// release empties the reader but keeps its scratch.
func (r *reader) release() {
	r.steps.End()
	if cap(r.headerBytes)+cap(r.shadow)+cap(r.purged)+cap(r.raised)+cap(r.partitionKey) > maxPooledReader {
		return
	}
	r.w.Forget()
	*r = reader{
		w: r.w, picker: r.picker, series: r.series, raised: buffers.Reuse(r.raised), versions: r.versions,
		prefix: buffers.Reuse(r.prefix), partitionKey: buffers.Reuse(r.partitionKey),
		headerBytes: buffers.Reuse(r.headerBytes), resumePrefix: buffers.Reuse(r.resumePrefix),
		lower: buffers.Reuse(r.lower), upper: buffers.Reuse(r.upper), seek: buffers.Reuse(r.seek),
		shadow: buffers.Reuse(r.shadow), purged: buffers.Reuse(r.purged), fromBuf: buffers.Reuse(r.fromBuf),
	}
	readers.Put(r)
}

// read gives the page. The result of w aliases buf, not the reader.
func (r *reader) read(ctx context.Context, from Source, t *Table, spec *storeapi.ReadSpec, buf []byte) (page []byte, err error) {
	r.ctx, r.spec, r.purge = ctx, spec, t.Purge.Load()
	if pin, ok := from.(*pinSource); ok {
		r.purge = pin.purge
	}
	r.expiry.clock = t.expiryClock.Load()
	r.size = &t.rowSize
	r.raising = t.Series != nil && r.purge != nil && r.purge.Horizon != row.NoDeletion
	r.w.Reset(buf)
	if r.picking = len(spec.Local.Columns) > 0 && !spec.OneRow(); r.picking { // one row is given as the row cache has it
		r.picker.Reset(spec.Local.Columns)
	}
	r.match = t.matcher(from, spec)
	r.setLimits()
	if empty, err := r.setBounds(); empty || err != nil {
		return r.w.Finish(nil), err
	}
	if err := r.open(from, t); err != nil {
		return nil, err
	}
	r.prepareSkipping()
	switch {
	case r.match != nil && r.match.walks && r.match.End != nil:
		err = r.readTerms(from, t)
	case r.match != nil && r.match.walks:
		err = r.readEntries(from, t)
	case spec.Key != nil:
		err = r.readPartition(from, t)
	case spec.Descending():
		err = r.readDescending(t)
	default:
		err = r.readRange()
	}
	if err == nil {
		r.endSkipping()
	}
	r.announceScan()
	if closed := r.cur.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return nil, err
	}
	t.tombstones.observe(spec, r.tombstones+int64(r.cost.Ranges))
	r.size.noteRead()
	if r.stopped {
		return r.dead.omitted.AppendTo(r.w.Finish(&r.stop)), nil
	}
	return r.dead.omitted.AppendTo(r.w.Finish(nil)), nil
}

func (r *reader) setLimits() {
	s := r.spec
	if r.byteLimit = s.ByteLimit; r.byteLimit <= 0 {
		r.byteLimit = storeapi.DefaultByteLimit
	}
	if r.partitionLimit = s.PartitionRows; s.NoRows {
		r.partitionLimit = 1
	}
	r.needLive = s.RowLimit > 0 || r.partitionLimit > 0
}

// setBounds works out the keys between which everything asked for lies. empty: After says that nothing is left.
func (r *reader) setBounds() (empty bool, err error) {
	s, after := r.spec, r.spec.After
	if s.Key != nil {
		r.prefix = keys.AppendPrefix(r.prefix, s.Storage, s.Token, s.Key)
		r.resumeInside(after)
		return after != nil && after.Done, nil
	}
	if s.Range.Start >= s.Range.End {
		return false, fmt.Errorf("range (%d, %d] wraps around the ring: split it in two", s.Range.Start, s.Range.End)
	}
	r.lower, r.upper = keys.AppendRangeBounds(r.lower, r.upper, s.Storage, s.Range)
	r.endUntil(s.Local.Until)
	if s.Within != nil {
		r.narrow(s.Within)
	}
	if after != nil && s.Descending() {
		r.resumeDescending(after)
	}
	if after == nil || s.Descending() {
		return bytes.Compare(r.lower, r.upper) >= 0, nil
	}
	r.resumePrefix = keys.AppendPrefix(r.resumePrefix, s.Storage, after.Token, after.Key)
	r.seek = append(r.seek[:0], r.resumePrefix...)
	if after.Done {
		r.seek = keys.AppendPrefixEnd(r.seek[:0], r.resumePrefix)
		r.resumePrefix = r.resumePrefix[:0]
	}
	if bytes.Compare(r.seek, r.lower) > 0 {
		r.lower = append(r.lower[:0], r.seek...)
	}
	r.resumeInside(after)
	return bytes.Compare(r.lower, r.upper) >= 0, nil
}

// endUntil lowers the upper bound to behind a place.
func (r *reader) endUntil(until *row.Position) {
	if until == nil {
		return
	}
	end := keys.AppendPrefix(nil, r.spec.Storage, until.Token, until.Key)
	if until.Done {
		end = keys.AppendPrefixEnd(nil, end)
	} else {
		end = append(append(append(end, keys.MarkerRow), until.Clustering...), 0) // the next key after Clustering
	}
	if bytes.Compare(end, r.upper) < 0 {
		r.upper = end
	}
}

// resumeInside bounds the rows of the partition in which the last page stopped.
func (r *reader) resumeInside(after *row.Position) {
	if after == nil || after.Done || after.Clustering == nil {
		return
	}
	r.fromBuf = append(slices.Grow(r.fromBuf[:0], 1), after.Clustering...) // the empty key is a bound too, and nil is none
	if after.Inclusive == r.spec.Reverse {
		r.fromBuf = append(r.fromBuf, 0) // the next key after Clustering
	}
	if r.spec.Reverse {
		r.to = r.fromBuf
	} else {
		r.from = r.fromBuf
	}
	r.resumed = true
}

// partitionBounds are the keys between which lies what is asked for of one partition.
func (r *reader) partitionBounds() {
	slices := r.spec.Slices
	r.lower = append(append(r.lower[:0], r.prefix...), keys.MarkerHeader)
	if n := len(slices); n > 0 && slices[n-1].End != nil {
		r.upper = append(append(append(r.upper[:0], r.prefix...), keys.MarkerRow), slices[n-1].End...)
	} else {
		r.upper = keys.AppendPrefixEnd(r.upper[:0], r.prefix)
	}
}

// open makes the cursor. One row mostly needs no iterator, which costs as much as the search does.
func (r *reader) open(from Source, t *Table) error {
	switch shared, _ := from.(*ascending); {
	case shared != nil:
		shared.lend(r)
		return nil
	case t.Memory != nil || t.Series != nil || r.inBlobs || !r.spec.OneRow() || !fault.PointGet.Take():
	case !t.HasHeaders.Load():
		r.one, r.cur = getCursor{from: from}, &r.one
		if r.direct != nil {
			r.one.from = r.direct
		}
		return nil
	case r.getWithHeader():
		return nil
	}
	return r.openIterator(from, t)
}

func (r *reader) openIterator(from Source, t *Table) error {
	if r.spec.Key != nil {
		r.partitionBounds()
	}
	if t.Memory != nil {
		if r.spec.Key != nil { // the cursor holds the table's lock, so the read must not wait for the scheduler
			r.steps.End()
			r.ctx = context.Background()
		}
		r.cur = newMemCursor(t.Memory, r.lower, r.upper, r.spec.Key != nil)
		return nil
	}
	if t.Series != nil {
		r.cur = &r.series
		return r.series.open(r.ctx, from, t, r.spec, r.upper)
	}
	r.bounds = pebble.IterOptions{LowerBound: r.lower, UpperBound: r.upper}
	r.watchVersions()
	it, err := r.newIterator(from)
	if err != nil {
		return err
	}
	r.disk.it, r.disk.keeps = it, !r.spec.Scans()
	r.cur = &r.disk
	return nil
}

// firstRow is the clustering key before which no row is asked for.
func (r *reader) firstRow() []byte {
	var start []byte
	if len(r.spec.Slices) > 0 {
		start = r.spec.Slices[0].Start
	}
	if bytes.Compare(r.from, start) > 0 {
		start = r.from
	}
	return start
}

// readRange reads partition after partition.
func (r *reader) readRange() error {
	from, to, resumed := r.from, r.to, r.resumed
	for r.ok = r.firstPartition(func() bool { return r.cur.SeekGE(r.lower) }); r.ok && !r.stopped; {
		key := r.cur.Key()
		n := 0
		if r.token, r.partitionKey, n = keys.Parse(r.partitionKey[:0], key); n == 0 || n == len(key) {
			return keys.UnknownMarker(key)
		}
		r.prefix = append(r.prefix[:0], key[:n]...)
		if !r.spec.Keys.Passes(r.partitionKey) {
			if err := r.skipPartition(); err != nil {
				return err
			}
			continue
		}
		r.from, r.to, r.resumed = nil, nil, false
		if resumed && bytes.Equal(r.prefix, r.resumePrefix) {
			r.from, r.to, r.resumed = from, to, true
		}
		before := r.mark()
		if err := r.beginPartition(); err != nil {
			return err
		}
		outside, err := r.readRows()
		if err != nil {
			return err
		}
		r.nextPartition(before, func() bool {
			if !outside {
				r.leavePartition()
			}
			return r.ok
		})
	}
	return nil
}

// skipPartition leaves a partition unread, and ends the page behind it if that was the last work allowed.
func (r *reader) skipPartition() error {
	r.leavePartition()
	if r.work++; r.limitReached() {
		r.stopHere(nil)
	}
	return r.steps.Add(r.ctx, 1)
}

// leavePartition goes to the first entry of the next partition.
func (r *reader) leavePartition() {
	if u := r.spec.Local.Until; r.spec.Reverse || (u != nil && !u.Done) { // Pebble refuses NextPrefix when a partition is cut by the upper bound
		r.ok = r.cur.SeekGE(keys.AppendPrefixEnd(r.seek[:0], r.prefix))
		return
	}
	if r.ok && bytes.HasPrefix(r.cur.Key(), r.prefix) { // it may be there already
		r.ok = r.cur.NextPrefix()
	}
}

// readRows reads the partition's rows and counts the partition. outside: the cursor already stands on the next
// partition.
func (r *reader) readRows() (outside bool, err error) {
	r.liftFence()
	switch {
	case r.spec.NoRows && r.staticLive, r.match != nil && r.match.skips:
	case r.dead.rows.on():
		err = r.readSkipping()
	case r.spec.Reverse:
		err = r.readBackward()
	default:
		outside, err = r.readForward()
	}
	if r.writeCount(); err == nil {
		err = r.endPartition()
	}
	if r.staticLive && r.partitionRows == 0 && !r.resumed && !r.stopped {
		r.rows++
	}
	return outside, err
}

// writeCount puts the rows that were counted into the page. It has to come before the next partition, and the page's end.
func (r *reader) writeCount() {
	if r.counted > 0 {
		r.w.Count(r.counted)
		r.counted = 0
		fault.CountInPlace.Take()
	}
}

// readForward reads rows in ascending order until the partition, its slices or a limit end.
func (r *reader) readForward() (outside bool, err error) {
	slices, head := r.spec.Slices, len(r.prefix)+1
	for r.ok {
		key := r.cur.Key()
		if !bytes.HasPrefix(key, r.prefix) {
			return true, nil
		}
		if key[head-1] != keys.MarkerRow {
			return false, keys.UnknownMarker(key)
		}
		clustering := key[head:]
		if len(slices) > 0 {
			if slices[0].End != nil && bytes.Compare(clustering, slices[0].End) >= 0 {
				if slices = slices[1:]; len(slices) == 0 {
					return false, nil
				}
				continue
			}
			if bytes.Compare(clustering, slices[0].Start) < 0 {
				r.prefetch(slices)
				r.ok = r.seekRow(slices[0].Start)
				continue
			}
		}
		if r.from != nil && bytes.Compare(clustering, r.from) < 0 {
			r.ok = r.seekRow(r.from)
			continue
		}
		if done, err := r.row(clustering); done || err != nil {
			return false, err
		}
		if len(slices) > 0 && slices[0].IsPoint() {
			if slices = slices[1:]; len(slices) == 0 {
				return false, nil
			}
			r.prefetch(slices)
			r.ok = r.seekRow(slices[0].Start)
			continue
		}
		r.ok = r.cur.Next()
	}
	return true, nil
}

// seekRow goes to the first row of the partition at or after a clustering key.
func (r *reader) seekRow(clustering []byte) bool {
	r.seek = append(append(append(r.seek[:0], r.prefix...), keys.MarkerRow), clustering...)
	if r.spec.Key != nil {
		return r.cur.SeekPrefixGE(r.seek)
	}
	return r.cur.SeekGE(r.seek)
}

// readBackward reads rows in descending order, slice by slice from the last.
func (r *reader) readBackward() error {
	if len(r.spec.Slices) == 0 {
		_, err := r.sliceBackward(storeapi.Slice{})
		return err
	}
	for i := len(r.spec.Slices) - 1; i >= 0; i-- {
		r.prefetch(r.spec.Slices[:i+1])
		if done, err := r.sliceBackward(r.spec.Slices[i]); done || err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) sliceBackward(s storeapi.Slice) (done bool, err error) {
	end := s.End
	if r.to != nil && (end == nil || bytes.Compare(r.to, end) < 0) {
		end = r.to
	}
	if end == nil {
		r.seek = keys.AppendPrefixEnd(r.seek[:0], r.prefix)
	} else {
		r.seek = append(append(append(r.seek[:0], r.prefix...), keys.MarkerRow), end...)
	}
	head := len(r.prefix) + 1
	for r.ok = r.cur.SeekLT(r.seek); r.ok; r.ok = r.cur.Prev() {
		key := r.cur.Key()
		if !bytes.HasPrefix(key, r.prefix) || key[head-1] == keys.MarkerHeader || bytes.Compare(key[head:], s.Start) < 0 {
			return false, nil
		}
		if key[head-1] != keys.MarkerRow {
			return false, keys.UnknownMarker(key)
		}
		if done, err := r.row(key[head:]); done || err != nil {
			return true, err
		}
	}
	return false, nil
}

// row takes the row under the cursor. done: no more rows of this partition, for now or at all.
func (r *reader) row(clustering []byte) (done bool, err error) {
	r.work++
	value, err := r.cur.Value()
	if err == nil {
		err = r.steps.Add(r.ctx, 1+len(value)/StepBytes)
	}
	if err != nil {
		return true, err
	}
	r.size.see(r.token, len(value))
	r.allowance.bytes += len(clustering) + len(value)
	if earnsCredit(len(value)) {
		r.largeRows++
	}
	if r.shadowing {
		if deletion := r.covering(clustering); deletion != row.NoDeletion {
			r.shadow = row.Shadow(r.shadow[:0], value, deletion)
			value = r.shadow
		}
	}
	if len(value) == 0 || !row.View(value).LiveAt(r.spec.Now) {
		r.tombstones++
	}
	if r.purge != nil && r.purge.Touches(value) {
		r.purged = r.purge.Row(r.purged[:0], value)
		value = r.purged
	}
	if r.dead.skips && r.omitsRow(value) {
		return r.rowTaken(clustering), nil
	}
	value = r.expiry.apply(value, r.spec.Now)
	if r.raising && len(value) > 0 { // whether a sweep has dropped the write times or not: replicas answer alike
		r.raised = series.Raise(r.raised[:0], value, r.purge.Horizon)
		value = r.raised
	}
	if r.spec.Equal != nil && r.omitsUnequal(clustering, value) {
		return r.rowTaken(clustering), nil
	}
	if m := r.match; m != nil && !m.Index.Static {
		if !m.passes(r.partitionKey, clustering, value, r.spec.Now) {
			return r.rowTaken(clustering), nil
		}
		if m.header {
			m.header = false
			r.w.Partition(r.token, r.partitionKey, r.headerBytes)
		}
	}
	if r.picking && r.rows+1 != r.spec.RowLimit && r.w.Pick(clustering, value, &r.picker) {
		r.rows++ // what can be picked is live
		r.partitionRows++
		return r.rowTaken(clustering), nil
	}
	switch {
	case !r.spec.Count:
		r.w.Row(clustering, r.wantedOf(value))
	case row.View(value).LiveAt(r.spec.Now):
		r.counted++
	}
	if r.needLive && len(value) > 0 && row.View(value).LiveAt(r.spec.Now) {
		r.rows++
		r.partitionRows++
	}
	return r.rowTaken(clustering), nil
}

// rowTaken ends the page behind a row where a limit is reached. done: no more rows of this partition, for now or at all.
func (r *reader) rowTaken(clustering []byte) (done bool) {
	if r.limitReachedInside() {
		r.stopHere(clustering)
		return true
	}
	return r.partitionLimit > 0 && r.partitionRows >= r.partitionLimit
}

// stopHere ends the page behind a row, or behind the partition. An empty clustering key is its partition's only one.
func (r *reader) stopHere(clustering []byte) {
	if len(clustering) == 0 {
		if r.spec.Key != nil {
			return // everything asked for was read
		}
		r.stop.Done = true
	}
	r.stopped = true
	r.stop.Token = r.token
	r.stop.Key = bytes.Clone(r.partitionKey)
	r.stop.Clustering = bytes.Clone(clustering)
}
