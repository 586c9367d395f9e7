package rangetree

import (
	"bytes"
	"sort"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// hashRange is the hash of a range tombstone within its partition. Replicas compare sums of it, so it never changes.
func hashRange(r row.RangeDeletion) uint64 {
	sum := uint64(r.Timestamp)
	for _, bound := range [][]byte{r.Start, r.End} {
		var h xxhash.Digest
		h.ResetWithSeed(sum)
		_, _ = h.Write(bound) // it never fails
		sum = h.Sum64()
	}
	return sum
}

// clipper sorts the range tombstones that a page covers, in read order. It omits the first ones, while there is room,
// and keeps the others.
//
// An omitted tombstone is cut to the span that was read, so that differences elsewhere don't change the hash. A kept
// tombstone stays whole, so that read repair doesn't write it in pieces.
type clipper struct {
	floor   int64 // tombstones at or below it are purged, or covered by the partition's tombstone
	room    int
	reverse bool
	omitted rangeTotals
	Kept    []row.RangeDeletion // in read order
}

// NewClipper returns a clipper that ignores the tombstones at or below floor, and omits at most room others.
func NewClipper(floor int64, room int, reverse bool) clipper {
	return clipper{floor: floor, room: room, reverse: reverse, omitted: rangeTotals{oldest: row.Never}}
}

// Omitted returns the number of omitted tombstones, the sum of their hashes, and their oldest timestamp.
func (c *clipper) Omitted() (count int, sum uint64, oldest int64) {
	return c.omitted.count, c.omitted.sum, c.omitted.oldest
}

// takeAll takes some tombstones by their totals, and reports false if it has to see each of them.
func (c *clipper) takeAll(t *rangeTotals) bool {
	if t.oldest > c.floor && c.omitted.count+t.count <= c.room {
		c.omitted.add(t)
		return true
	}
	return t.newest <= c.floor
}

// TakeList takes those of some ascending tombstones that overlap a span.
func (c *clipper) TakeList(ranges []row.RangeDeletion, span storeapi.Slice) {
	ranges = ranges[sort.Search(len(ranges), func(i int) bool { return storeapi.EndsAfter(ranges[i].End, span.Start) }):]
	ranges = ranges[:sort.Search(len(ranges), func(i int) bool { return !storeapi.EndsAfter(span.End, ranges[i].Start) })]
	for i, r := range ranges {
		if c.reverse {
			r = ranges[len(ranges)-1-i]
		}
		cut := span.Intersect(storeapi.Slice{Start: r.Start, End: r.End})
		totals := totalsOf(row.RangeDeletion{Start: cut.Start, End: cut.End, Timestamp: r.Timestamp})
		if n := len(c.Kept); !c.takeAll(&totals) && (n == 0 || !bytes.Equal(c.Kept[n-1].Start, r.Start)) {
			c.Kept = append(c.Kept, r)
		}
	}
}

// TakeTree is TakeList for a cached header.
func (c *clipper) TakeTree(tree *Tree, span storeapi.Slice, cost *Cost) {
	w := rangeWalk{over: span, inner: span, reverse: c.reverse, skip: c.takeAll}
	w.visit = func(l *Leaf) { c.TakeList(l.Decode(cost), span) }
	w.descend(tree, storeapi.Slice{})
}
