package storage

import (
	"bytes"
	"slices"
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
	kept    []row.RangeDeletion
}

// takeAll takes some tombstones by their totals, and reports false if it has to see each of them.
func (c *clipper) takeAll(t *rangeTotals) bool {
	if t.oldest > c.floor && c.omitted.count+t.count <= c.room {
		c.omitted.add(t)
		return true
	}
	return t.newest <= c.floor
}

// takeList takes those of some ascending tombstones that overlap a span.
func (c *clipper) takeList(ranges []row.RangeDeletion, span storeapi.Slice) {
	ranges = ranges[sort.Search(len(ranges), func(i int) bool { return storeapi.EndsAfter(ranges[i].End, span.Start) }):]
	ranges = ranges[:sort.Search(len(ranges), func(i int) bool { return !storeapi.EndsAfter(span.End, ranges[i].Start) })]
	for i, r := range ranges {
		if c.reverse {
			r = ranges[len(ranges)-1-i]
		}
		cut := span.Intersect(storeapi.Slice{Start: r.Start, End: r.End})
		totals := totalsOf(row.RangeDeletion{Start: cut.Start, End: cut.End, Timestamp: r.Timestamp})
		if n := len(c.kept); !c.takeAll(&totals) && (n == 0 || !bytes.Equal(c.kept[n-1].Start, r.Start)) {
			c.kept = append(c.kept, r)
		}
	}
}

// takeTree is takeList for a cached header.
func (c *clipper) takeTree(tree *rangeTree, span storeapi.Slice, cost *headerCost) {
	w := rangeWalk{over: span, inner: span, reverse: c.reverse, skip: c.takeAll}
	w.visit = func(l *rangeLeaf) { c.takeList(l.decode(cost), span) }
	w.descend(tree, storeapi.Slice{})
}

// spanRead returns the clustering keys that the page covers of the current partition, without regard to slices. It is
// called after the partition's last row, on which the cursor stays if a limit was reached.
func (r *reader) spanRead() storeapi.Slice {
	span := storeapi.Slice{Start: r.from, End: r.to}
	if r.stopped || r.partitionLimit > 0 && r.partitionRows >= r.partitionLimit {
		if last := r.cur.key()[len(r.prefix)+1:]; r.spec.Reverse {
			span.Start = last
		} else {
			span.End = append(slices.Clip(last), 0)
		}
	}
	return span
}

// addRanges gives a clipped page the range tombstones of the partition whose rows it has just read.
func (r *reader) addRanges() error {
	if !r.shadowing || r.cached == nil && len(r.header.Ranges) == 0 || !r.spec.Clips() || r.spec.NoRows && r.staticLive {
		return nil
	}
	c := clipper{floor: max(r.header.Deletion, r.purgeOrNone().Horizon), room: r.dead.room(), reverse: r.spec.Reverse}
	c.omitted.oldest = row.Never
	read, asked := r.spanRead(), r.spec.Slices
	if len(asked) == 0 {
		asked = []storeapi.Slice{{}}
	}
	for i, s := range asked {
		if c.reverse {
			s = asked[len(asked)-1-i]
		}
		switch s = s.Intersect(read); {
		case s.IsEmpty():
		case r.cached != nil:
			c.takeTree(r.cached.ranges, s, &r.cost)
		default:
			c.takeList(r.header.Ranges, s)
		}
	}
	partition := xxhash.Sum64(r.prefix) | 1 // an odd factor loses no bit of the sum
	r.dead.add(deadSum{count: c.omitted.count, sum: c.omitted.sum * partition, expired: row.Ever, due: c.omitted.oldest})
	if len(c.kept) == 0 {
		return nil
	}
	if c.reverse {
		slices.Reverse(c.kept)
	}
	header, err := row.DecodeHeader(r.headerBytes)
	header.Ranges = c.kept
	r.w.ReplaceHeader(header.Append(nil))
	return err
}

// readKinds is the set of reads that an entry of the row cache may answer. A page must not depend on whether it was
// cached, because replicas compare digests.
type readKinds uint8

const (
	unclippedReads readKinds = 1 << iota
	clippedReads
)

func readKindOf(s *storeapi.ReadSpec) readKinds {
	if s.Clips() {
		return clippedReads
	}
	return unclippedReads
}

// kindsServed returns the kinds of read that are known to return the page that spec returned.
func kindsServed(spec *storeapi.ReadSpec, page []byte) readKinds {
	if spec.Clips() {
		return clippedReads
	}
	var r row.PageReader
	r.Reset(page)
	if _, err := r.Next(); err != nil || len(r.Header.Ranges) > 0 {
		return unclippedReads
	}
	return unclippedReads | clippedReads
}
