package distributed

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file brings a block up to date, by reading the rows that have changed or expired.

var (
	// maxDeltaBytes bounds a delta. Beyond it, the block is built again.
	maxDeltaBytes = sizes.Vary("distributed.maxDeltaBytes", exec.MaxPage, 512)
	// maxExpiredRows bounds block.expired. Queries from before these expiries build the block again.
	maxExpiredRows = sizes.Vary("distributed.maxExpiredRows", 1024, 1)
)

const (
	// expiredFor is how long, in seconds, a block serves queries that began before an expiry.
	expiredFor = 600
	// expiredOverhead is the memory of an expiredRow apart from its key, in bytes.
	expiredOverhead = 32
)

// maxBlockRows is how far a block may grow before it is split.
func maxBlockRows() int { return min(3*pageRows, colcodec.MaxRows) }

// expiredRow is a row, live or not, whose last expiry was at some second. A query from before then reads it again.
type expiredRow struct {
	key rowkey.Key
	at  int64
}

// noteExpired adds to the expired rows, and leaves the oldest to From.
func (b *block) noteExpired(more []expiredRow, now int64) {
	list := b.expired
	if len(more) > 0 {
		list = slices.Concat(list, more)
		slices.SortFunc(list, func(x, y expiredRow) int { return cmp.Or(cmp.Compare(x.at, y.at), cmp.Compare(x.key, y.key)) })
		list = slices.Compact(list)
	}
	all := len(list)
	for ; len(list) > maxExpiredRows || len(list) > 0 && list[0].at < now-expiredFor; list = list[1:] {
		b.From = max(b.From, list[0].at)
	}
	if b.expired = list; len(list) < all {
		b.expired = append([]expiredRow(nil), list...)
	}
}

// lastExpiry returns the first second at which the block has no row to read again for its expired cells.
func (b *block) lastExpiry() int64 {
	if n := len(b.expired); n > 0 {
		return max(b.From, b.expired[n-1].at)
	}
	return b.From
}

// moveTo returns the rows that look different at a time, in any order. The caller has to read them again.
func (b *block) moveTo(now int64) (list []rowkey.Interval) {
	if now >= b.Until {
		list, b.Until = b.delta.Expired(b.keys, now)
	}
	past := sort.Search(len(b.expired), func(i int) bool { return b.expired[i].at > now })
	for _, e := range b.expired[past:] {
		list = append(list, e.key.Only())
	}
	b.expired = b.expired[:past]
	return list
}

// refresh gives a block the rows that its replica has at a time. It fails if building the block again is necessary, or
// cheaper. The block must not be used then.
func (r *Runner) refresh(ctx context.Context, b *block, now int64, read *rowOrigins) bool {
	list, version, known := r.Changed(b.key.Table, b.Version, b.in)
	if b.Version = version; !known || now < b.From {
		return false
	}
	if len(list) == 0 && now >= b.lastExpiry() && now < b.Until {
		return true
	}
	if !r.loadKeys(b) {
		return false
	}
	// All rows are read at one pin, and the list is completed after it. So a partition shows no part of a batch.
	pages, release := r.pinnedPages(b.table)
	defer release()
	reread := func(list []rowkey.Interval) bool {
		most := 1 + b.Rows/2
		if len(list) > most {
			return false
		}
		rows, ok := b.patch(ctx, pages, now, list, most)
		read[changedRow] += int64(rows)
		r.stats.Reread.Add(int64(max(rows, len(list))))
		return ok
	}
	list = rowkey.Intersect(rowkey.Union(slices.Concat(list, b.moveTo(now))), []rowkey.Interval{b.in})
	if !reread(list) {
		return false
	}
	// A read returns only after the writes to its partition that the pin has are among the changed rows.
	later, _, known := r.Changed(b.key.Table, version, b.in)
	return known && reread(rowkey.Intersect(later, rowkey.Widen(rowkey.Intersect(later, list), nil)))
}

// patch reads some intervals of a block again, and returns how many rows they have. It fails if that is more than
// most. REQUIRES: the keys are loaded.
func (b *block) patch(ctx context.Context, pages pageSource, now int64, list []rowkey.Interval, most int) (int, bool) {
	if len(list) == 0 {
		return 0, true
	}
	hasStatics := len(b.table.Statics) > 0
	if hasStatics { // A partition that may have no other row left may have a static one.
		rest := b.delta.Replace(b.keys, list, nil)
		list = rowkey.Widen(list, func(p rowkey.Partition) bool { return !rest.Has(b.keys, p.Rows()) })
		list = rowkey.Intersect(list, []rowkey.Interval{b.in})
	}
	reader := rowReader{pages: pages, table: b.table, selectors: b.selectors, now: now}
	rows, expired, ok := reader.readIntervals(ctx, list, most, maxDeltaBytes)
	if !ok {
		return len(rows), false
	}
	b.delta = b.delta.Replace(b.keys, list, rows)
	b.Rows, b.reread = b.delta.Rows, b.reread+max(len(list), len(rows))
	for _, row := range rows {
		b.Until = min(b.Until, row.Until)
	}
	b.noteExpired(expired, now)
	return len(rows), b.Rows <= maxBlockRows() && b.delta.Bytes() <= maxDeltaBytes && (!hasStatics || b.edgesHold(list))
}

// edgesHold reports whether a patch has left the static rows right in the partitions that a block shares with others.
// Such a row depends on all of its partition, and a page state says whether the earlier blocks have a row of it.
func (b *block) edgesHold(patched []rowkey.Interval) bool {
	_, sawFirst := exec.PositionOf([]byte(b.key.After))
	first, startsInside := b.in.From.Inside()
	if startsInside && !sawFirst && patched[0].From < first.Whole().To && !b.delta.Has(b.keys, first.Rows()) {
		return false
	}
	_, sawLast := exec.PositionOf(b.Next)
	last, endsInside := b.in.To.Inside()
	return !endsInside || sawLast == (b.delta.Has(b.keys, last.Rows()) || startsInside && first == last && sawFirst)
}

// catchUp splices the block's changes into some of its loaded columns.
func (b *block) catchUp(pace *pace, selectors []string) {
	var since *colcache.Delta
	var parts []colcodec.Part
	var fresh []*colcache.Row
	var values []byte
	for i, c := range b.columns {
		if c.delta == b.delta || !slices.Contains(selectors, c.selector) {
			continue
		}
		if since == nil {
			b.columns = slices.Clone(b.columns)
		}
		if c.delta != since {
			parts, fresh = b.delta.Since(c.delta)
		}
		since, values = c.delta, values[:0]
		place := slices.Index(b.selectors, c.selector)
		for _, row := range fresh {
			values = append(values, row.Value(place)...)
		}
		vector := eval.Decode(values, len(fresh), []*types.Type{c.Type()})[0]
		b.columns[i] = column{c.Splice(parts, vector), c.selector, b.delta, b.reread}
		pace.Checkpoint()
	}
}
