package core

import (
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// repeatedHeaderRatio bounds what paging through a partition spends on its header, which every unclipped page repeats.
// Such a page has room for at least one byte of rows for this many bytes of range tombstones.
const repeatedHeaderRatio = 4

// getWithHeader reads one row and its partition's header directly, and puts the cursor on the first that exists.
// It reports false if that takes an iterator.
func (r *reader) getWithHeader() bool {
	if r.direct == nil || r.match != nil || r.core.HeaderCache.find(r.prefix) != nil {
		return false
	}
	r.lower = append(append(r.lower[:0], r.prefix...), keys.MarkerHeader)
	r.upper = append(append(append(r.upper[:0], r.prefix...), keys.MarkerRow), r.firstRow()...)
	header, entries, ok := r.direct.GetWithHeader(r.lower, r.upper, minCachedOperandBytes)
	if !ok {
		return false
	}
	r.one, r.cur = getCursor{}, &r.one
	r.ok = r.one.takeMerged(r.lower, header)
	r.one.rowKey, r.one.row = r.upper, entries
	r.ok = r.ok || r.one.Next()
	return true
}

// readPartition reads one partition: one seek where the table has no headers, or where the rows asked for begin near
// the header.
func (r *reader) readPartition(from Source, t *Table) error {
	r.token, r.partitionKey = r.spec.Token, append(r.partitionKey, r.spec.Key...)
	start := r.firstRow()
	if r.cur == &r.one && r.one.from != nil { // getWithHeader has not read the row
		if r.ok = r.seekRow(start); t.HasHeaders.Load() { // the first header came meanwhile, and may be this partition's
			if err := errors.Join(r.cur.Close(), r.openIterator(from, t)); err != nil {
				return err
			}
		}
	}
	switch {
	case r.cur == &r.one:
	case r.cached != nil:
		r.disk.fence = r.lower // liftFence seeks the first row
	case r.spec.Reverse:
		if t.HasHeaders.Load() {
			r.ok = r.cur.SeekGE(append(append(r.seek[:0], r.prefix...), keys.MarkerHeader))
		}
	case t.HasHeaders.Load() || len(start) == 0:
		r.ok = r.cur.SeekPrefixGE(append(append(r.seek[:0], r.prefix...), keys.MarkerHeader))
	default:
		r.ok = r.seekRow(start)
	}
	if err := r.beginPartition(); err != nil {
		return err
	}
	_, err := r.readRows()
	return err
}

// beginPartition takes the header, if the cursor stands on it, and goes on to the next entry.
func (r *reader) beginPartition() error {
	r.useHorizonOfPartition()
	r.partitionRows, r.extraBytes, r.bytesBefore = 0, 0, r.allowance.bytes
	if !r.clean { // most partitions have no header: don't pay for forgetting one
		r.header, r.shadowing, r.staticLive, r.headerBytes, r.clean = row.EmptyHeader, false, false, r.headerBytes[:0], true
	}
	if r.cached != nil {
		r.header = r.cached.rest
		r.useHeader()
	} else if r.ok && r.cur.Key()[len(r.prefix)] == keys.MarkerHeader {
		if err := r.decodeHeader(); err != nil {
			return err
		}
		size := len(r.headerBytes)
		if r.useHeader(); !r.spec.Reverse {
			r.ok = r.cur.Next()
		}
		if (r.cur == &r.disk || r.cur == &r.one) && r.mayUseHeaderCache() && r.headerIsCostly(size) {
			r.core.HeaderCache.admit(r.prefix)
		}
	}
	if r.match != nil && !r.takesWhole() {
		r.match.header, r.staticLive = true, false
		return nil
	}
	r.w.Partition(r.token, r.partitionKey, r.shownHeader())
	return nil
}

// decodeHeader reads the header under the cursor.
func (r *reader) decodeHeader() error {
	value, err := r.cur.Value()
	if err != nil {
		return err
	}
	r.size.see(r.token, len(value))
	r.headerBytes = append(r.headerBytes, value...)
	if r.header, err = row.DecodeHeader(r.headerBytes); err != nil {
		return fmt.Errorf("header of partition %x: %w", r.partitionKey, err)
	}
	r.cost.Add(len(r.header.Ranges), len(value))
	return nil
}

// headerIsCostly reports whether the header that was just decoded is worth caching. That includes a small header whose
// deletion has replaced many others, because until a compaction Pebble merges all of them, or steps over them on the way
// to the first row.
func (r *reader) headerIsCostly(size int) bool {
	return len(r.header.Ranges) >= MinCachedRanges || r.cur == &r.disk && Deletes(&r.header) &&
		int(r.disk.it.Stats().InternalStats.ValueBytes) > minCachedOperandBytes+2*stripes.HotWrites*size
}

// useHeader derives the reader's state from r.header, and encodes what the page shows of it. r.header keeps its purged
// tombstones, because they cover the rows that no sweep has passed yet.
func (r *reader) useHeader() {
	r.clean = false
	r.shadowing = Deletes(&r.header) || r.cached != nil && r.cached.ranges != nil
	r.staticLive = r.needLive && r.header.Static.LiveAt(r.spec.Now)
	if r.shadowing || len(r.header.Static) > 0 {
		r.work++
	}
	if r.header.Deletion != row.NoDeletion {
		r.tombstones++
	}
	shown, changed := r.header, r.cached != nil
	if len(shown.Ranges) > 0 && r.spec.Clips() {
		shown.Ranges, changed = nil, true // addRanges follows the rows
	}
	if r.purge != nil {
		if first, _ := r.purge.HeaderDue(&shown); first <= r.purge.Horizon {
			shown, changed = r.purge.Header(&shown), true
		}
	}
	if shown.Static.HasExpiry() {
		shown.Static, changed = r.expiry.apply(shown.Static, r.spec.Now), true
	}
	if limit := r.byteLimit; r.spec.Elements != nil {
		static := r.narrowRow(shown.Static)
		shown.Static, changed = static, changed || len(static) != len(shown.Static)
		r.byteLimit = limit // Each page reads the statics again, so shorter pages would only add work.
	}
	if changed {
		r.headerBytes = shown.Append(nil) // r.header aliases the old bytes
	}
	if len(shown.Ranges) >= MinCachedRanges && r.w.Len() < r.byteLimit {
		ranges := len(r.headerBytes) - len(shown.Static)
		r.extraBytes = ranges + ranges/repeatedHeaderRatio
	}
}

// wantedOf applies ReadSpec.Elements to a row.
func (r *reader) wantedOf(v row.View) row.View {
	if r.spec.Elements == nil {
		return v
	}
	return r.narrowRow(v)
}

// narrowRow leaves a row whole if the row cache could have it, so that pages don't depend on what is cached.
func (r *reader) narrowRow(v row.View) row.View {
	if len(v) <= storeapi.MaxCachedRow || r.core == nil {
		return v
	}
	r.core.Counts.narrowed.Add(1)
	narrow := row.Narrow(v, r.spec.Elements, r.spec.Now)
	r.byteLimit -= len(v) - len(narrow) // the limit also bounds the work
	return narrow
}

// covering returns the newest partition or range tombstone over a row. Of a cached header, r.header has one leaf.
func (r *reader) covering(clustering []byte) int64 {
	if r.cached != nil && (r.leaf == nil || !r.leaf.Span.Holds(clustering)) {
		if leaf := r.cached.ranges.Seek(clustering); leaf != nil && leaf.Span.Holds(clustering) {
			r.leaf, r.header.Ranges = leaf, leaf.Decode(&r.cost)
		}
	}
	return r.header.Covering(clustering)
}

// endPartition follows the last row that the page has of a partition.
func (r *reader) endPartition() error {
	r.extraBytes = 0
	return r.addRanges()
}

// useHorizonOfPartition gives the reader's purge the horizon of the partition's token.
func (r *reader) useHorizonOfPartition() {
	if r.purge != nil && r.purge.Split != nil {
		r.purgeHere = *r.purge
		r.purgeHere.Horizon = r.purge.HorizonAt(r.token)
		r.purge = &r.purgeHere
	}
}

func Deletes(h *row.Header) bool { return h.Deletion != row.NoDeletion || len(h.Ranges) > 0 }
