package core

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/rangetree"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A view is an index whose entries have the keys that its rows would have as a table's (keys/keys.go). The value of an entry is where the row lies:
//
//	| token u64 BE, sign bit flipped | partition key, escaped, 0x00 0x01 | clustering |
//
// As with any index, the row decides: it is read, and left out unless the entry is its place now.

// For buildPatience after a node has heard of a view, reads wait for its build, and look every buildLook: that of a small table is never seen.
const (
	buildPatience = 3 * time.Second
	buildLook     = 2 * time.Millisecond
)

func (x *Index) appendPlace(dst []byte, at *row.Position) []byte {
	return append(append(keys.AppendPrefix(dst, x.ID, at.Token, at.Key), keys.MarkerRow), at.Clustering...)
}

// readView is Read of a view. Of the limits it takes RowLimit, ByteLimit and those of an allowance; Reverse is for one partition.
func (e *Store) readView(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if err := e.Enter(); err != nil {
		return nil, err
	}
	defer e.Leave()
	for {
		tables := e.Tables.Load()
		x := tables.Indexes[spec.Storage]
		if x == nil || x.Place == nil || x.Gone.Load() {
			return nil, fmt.Errorf("%w: view %d", storeapi.ErrDropped, spec.Storage)
		}
		if !x.Ready.Load() {
			if time.Since(x.since) > buildPatience || ctx.Err() != nil || background.Sleep(e.Jobs.Context(), buildLook) != nil {
				return nil, storeapi.ErrBuilding
			}
			continue
		}
		e.Counts.Reads.Add(1)
		v := viewReader{spec: spec, found: &Matcher{Index: x, walks: true}, rows: RowReader{Ctx: ctx, Table: tables.Get(x.Table)}}
		before := e.Doubt.GlanceAll()
		v.dead = e.ViewDead(e.DB, x.ID)
		v.owner, v.rows.core = e, &e.storeState
		page, err := v.read(e.DB, buf)
		e.Counts.Entries.Add(uint64(v.work))
		whole := before.SawAll()
		if err == nil && (!whole || e.Doubt.InTable(x.Table) && v.found.inDoubt(&e.Doubt)) {
			err = e.AwaitPublished(ctx) // and durable
		}
		v.found.sweepSoon(e.Hooks.Indexes) // also after a timeout
		switch f := e.Failed.Load(); {
		case f != nil:
			return nil, *f
		case err != nil && errors.Is(err, ctx.Err()):
			return nil, err
		case err != nil:
			return nil, e.ReadError(fmt.Sprintf("read view %d", x.ID), err)
		case whole && !v.found.lost():
			return page, nil
		}
	}
}

// viewReader reads one page of a view.
type viewReader struct {
	owner  *Store
	spec   *storeapi.ReadSpec
	found  *Matcher
	rows   RowReader
	dead   deadView
	page   row.PageWriter
	prefix []byte // of the page's last partition
	work   int
	steps  sched.Steps
	merged []byte
	place  []byte       // scratch
	began  doubt.Moment // before the snapshot

	allowance Allowance
	ahead     Prefetcher
}

// read sees entries and rows of one moment, or a row that moves meanwhile would be at neither place.
func (v *viewReader) read(db *pebble.DB, buf []byte) (page []byte, err error) {
	pin := &pinSource{pinnedTable: pinnedTable{purge: v.rows.Table.Purge.Load()}, headerClock: v.owner.HeaderCache.clock.Load()}
	v.began = v.owner.Doubt.Now()
	snapshot := db.NewSnapshot() // after the pin's fields, as in NewPin
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	defer v.steps.End()
	pin.Source = snapshot // only a pin can use the header cache
	v.rows.From, v.rows.Frozen, v.rows.now = pin, true, v.spec.Now
	v.ahead = Prefetcher{From: snapshot, Table: v.rows.Table, limit: v.spec.RowLimit}
	v.page.Reset(buf)
	for _, s := range v.spans() {
		if bytes.Compare(s.Start, s.End) >= 0 {
			continue
		}
		if stop, err := v.walk(s); stop != nil || err != nil {
			return v.page.Finish(stop), err
		}
	}
	return v.page.Finish(nil), nil
}

// spans gives the bounds of the entries that are asked for, in the order of the read.
func (v *viewReader) spans() (list []storeapi.Slice) {
	s := v.spec
	if s.Key == nil {
		lower, upper := keys.AppendRangeBounds(nil, nil, s.Storage, s.Range)
		return []storeapi.Slice{v.rest(storeapi.Slice{Start: lower, End: upper})}
	}
	prefix, wanted := keys.AppendPrefix(nil, s.Storage, s.Token, s.Key), s.Slices
	if len(wanted) == 0 {
		wanted = []storeapi.Slice{{}}
	}
	for _, one := range wanted {
		span := storeapi.Slice{Start: slices.Concat(prefix, []byte{keys.MarkerRow}, one.Start), End: keys.AppendPrefixEnd(nil, prefix)}
		if one.End != nil {
			span.End = slices.Concat(prefix, []byte{keys.MarkerRow}, one.End)
		}
		list = append(list, v.rest(span))
	}
	if s.Reverse {
		slices.Reverse(list)
	}
	return list
}

// rest gives what earlier pages have left of a span.
func (v *viewReader) rest(span storeapi.Slice) storeapi.Slice {
	after, reverse := v.spec.After, v.spec.Reverse
	if after == nil {
		return span
	}
	edge := keys.AppendPrefix(nil, v.spec.Storage, after.Token, after.Key)
	if !after.Done && after.Clustering != nil {
		if edge = append(append(edge, keys.MarkerRow), after.Clustering...); after.Inclusive == reverse {
			edge = append(edge, 0)
		}
	} else if after.Done != reverse {
		edge = keys.AppendPrefixEnd(nil, edge)
	}
	if reverse && bytes.Compare(edge, span.End) < 0 {
		span.End = edge
	} else if !reverse && bytes.Compare(edge, span.Start) > 0 {
		span.Start = edge
	}
	return span
}

// walk takes the entries of a span until a limit is reached.
func (v *viewReader) walk(span storeapi.Slice) (stop *row.Position, err error) {
	it, err := OpenEntries(v.rows.From, v.dead, span.Start, span.End, v.spec.Reverse)
	if err != nil {
		return nil, err
	}
	s := v.spec
	take := func(one Entry) (size int, done bool, err error) {
		before, bytesBefore := v.work, v.allowance.bytes
		if err = v.take(one.Key, one.Value); err == nil {
			err = v.steps.Add(v.rows.Ctx, v.work-before)
		}
		full := s.RowLimit > 0 && v.found.found >= s.RowLimit || v.page.Len() >= cmp.Or(s.ByteLimit, storeapi.DefaultByteLimit)
		if full || v.allowance.Spent(s, v.work) {
			token, key, n := keys.Parse(nil, one.Key)
			stop = &row.Position{Token: token, Key: key, Clustering: bytes.Clone(one.Key[n+1:])}
		}
		return v.allowance.bytes - bytesBefore, stop != nil, err
	}
	for ok := it.First(span.Start, span.End); ok; ok = err == nil && stop == nil && it.Following() {
		one := Entry{it.Key(), it.it.Value()}
		if v.ahead.Cold() && v.skips(one) {
			v.work++
			continue
		}
		_, err = v.ahead.add(one, take)
	}
	if err == nil {
		_, err = v.ahead.flush(take)
	}
	return stop, errors.Join(err, it.Close())
}

// skips reports whether an entry needs no place in a wave: its row is not asked for, and the page doesn't end with it.
func (v *viewReader) skips(one Entry) bool {
	return v.rows.Locate(one.Value) == nil && !v.wanted(one.Key[keys.Split(one.Key)+1:], v.rows.At.Token) &&
		!v.allowance.Spent(v.spec, v.work)
}

// wanted reports whether an entry is one of those that are asked for.
func (v *viewReader) wanted(clustering []byte, token vnodes.Token) bool {
	s := v.spec
	i, _ := slices.BinarySearchFunc(s.Among, token, func(r vnodes.Range, t vnodes.Token) int { return cmp.Compare(r.End, t) })
	return i < len(s.Among) && s.Among[i].Start < token &&
		(s.Key != nil || len(s.Slices) == 0 || slices.ContainsFunc(s.Slices, func(one storeapi.Slice) bool { return one.Holds(clustering) }))
}

// take puts the row of an entry into the page, if that is its place.
func (v *viewReader) take(key, origin []byte) error {
	v.work++
	x, r, n := v.found.Index, &v.rows, keys.Split(key)
	if err := r.Locate(origin); err != nil || !v.wanted(key[n+1:], r.At.Token) {
		return err
	}
	v.work += EntryWork
	slot := doubt.SlotOf(x.Table, r.At.Token)
	v.found.slots = append(v.found.slots, slot)
	cells, err := v.readRow(slot)
	if err != nil {
		return err
	}
	v.allowance.bytes += len(cells)
	at, ok := x.Place(r.At.Key, r.At.Clustering, cells, v.spec.Now)
	if v.found.room = x.appendPlace(v.found.room[:0], &at); !ok || !bytes.Equal(v.found.room, key) {
		v.found.doubt(key, origin)
		v.found.sweepBehind(v.owner.Hooks.Indexes)
		return nil
	}
	if !bytes.Equal(v.prefix, key[:n]) {
		v.prefix = append(v.prefix[:0], key[:n]...)
		v.page.Partition(at.Token, at.Key, nil)
	}
	v.place = r.At.Append(v.place[:0])
	v.merged = cells.AppendWith(v.merged[:0], storeapi.OriginColumn, v.place) // a row with a place has cells
	v.page.Row(at.Clustering, v.merged)
	v.found.found++
	return nil
}

// readRow gives the located row as the snapshot has it, until the next read. While the row's slot has no write, the
// store has the same, and gives it from the row cache or by the direct reader. The check after the read proves that; the
// one before it only saves work. A scan would flood the row cache, and a wave has loaded the blocks for the snapshot.
func (v *viewReader) readRow(slot uint16) (row.View, error) {
	e, r := v.owner, &v.rows
	if v.spec.Key != nil && !v.ahead.Cold() && e.Doubt.UnchangedSince(slot, v.began) && fault.UnchangedRows.Take() {
		page, err := e.readStored(r.Ctx, r.rowSpec(), r.Page)
		if err == nil && e.Doubt.UnchangedSince(slot, v.began) { // the snapshot's read reports what is wrong
			r.Page = page
			return row.FirstRow(page)
		}
	}
	return r.Read(false)
}

// RowReader reads the rows that entries name, one by one.
type RowReader struct {
	Ctx    context.Context
	From   Source
	Shared *ascending  // reads from; may be nil
	core   *storeState // for the header cache; may be nil
	Table  *Table
	now    int64 // ReadSpec.Now
	At     row.Position
	Prefix []byte // of its partition
	Page   []byte
	spec   storeapi.ReadSpec // of the last read
	slice  [1]storeapi.Slice // likewise

	// The header cache can't serve a past state of a header. So the reader of such a state keeps the last large header,
	// which it would otherwise decode for each row.
	Frozen    bool            // from never changes
	headerKey []byte          // of that header
	Header    *seekableHeader // nil: the next read of its partition loads it
}

// NewRowReader returns a reader that uses the header cache.
func (e *storeState) NewRowReader(ctx context.Context, from Source, t *Table) *RowReader {
	return &RowReader{Ctx: ctx, From: from, core: e, Table: t}
}

// Locate takes where the next row lies: its key without table and marker.
func (r *RowReader) Locate(origin []byte) error {
	key, n := append(binary.BigEndian.AppendUint32(r.Prefix[:0], uint32(r.Table.ID)), origin...), 0
	if r.At.Token, r.At.Key, n = keys.Parse(r.At.Key[:0], key); n == 0 {
		return keys.UnknownMarker(key)
	}
	r.Prefix, r.At.Clustering = key[:n], key[n:]
	return nil
}

// Read gives that row as its partition's deletions leave it, or the partition's statics, until the next read; nil: there is none.
func (r *RowReader) Read(statics bool) (v row.View, err error) {
	spec, one := r.rowSpec(), readers.Get().(*reader)
	defer one.release()
	one.core = r.core
	from := r.From
	if one.cached, err = r.keptHeader(); err != nil {
		return nil, err
	} else if one.cached == nil {
		from = r.Shared.Or(from, r.Table, spec.Slices[0])
	}
	if r.Page, err = one.read(r.Ctx, from, r.Table, spec, r.Page); err != nil {
		return nil, err
	}
	if r.Frozen && one.cached == nil && len(one.header.Ranges) >= MinCachedRanges && one.mayUseHeaderCache() {
		r.headerKey, r.Header = append(append(r.headerKey[:0], r.Prefix...), keys.MarkerHeader), nil
	}
	if statics {
		return firstStatics(r.Page)
	}
	return row.FirstRow(r.Page)
}

// rowSpec describes a read of the located row. It is valid until the next call, or Locate.
func (r *RowReader) rowSpec() *storeapi.ReadSpec {
	r.slice[0] = storeapi.Slice{Start: r.At.Clustering, End: append(r.At.Clustering, 0)}
	r.spec = storeapi.ReadSpec{Storage: r.Table.ID, Token: r.At.Token, Key: r.At.Key, Slices: r.slice[:], Now: r.now, Clip: true}
	return &r.spec
}

// keptHeader returns the header of the located row's partition if the reader keeps it, or else nil.
func (r *RowReader) keptHeader() (_ *seekableHeader, err error) {
	if len(r.headerKey) == 0 || !bytes.Equal(r.headerKey[:len(r.headerKey)-1], r.Prefix) {
		return nil, nil
	}
	if r.Header == nil {
		var it lend.Iterator
		if it, err = lend.Iter(r.From.NewIter(&pebble.IterOptions{UpperBound: append(slices.Clip(r.headerKey), 0)})); err != nil {
			return nil, err
		}
		r.Header, err = loadHeader(it, r.headerKey, &rangetree.Cost{})
		err = errors.Join(err, it.Close())
	}
	return r.Header, err
}

// IsCovered reports whether the row that was read last lies under a partition or range tombstone.
func (r *RowReader) IsCovered() bool {
	var page row.PageReader
	page.Reset(r.Page)
	event, err := page.Next()
	return err == nil && event == row.PagePartition && page.Header.Covering(r.At.Clustering) != row.NoDeletion
}
