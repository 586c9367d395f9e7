package core

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/rangetree"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// spanRead returns the clustering keys that the page covers of the current partition, without regard to slices. It is
// called after the partition's last row, on which the cursor stays if a limit was reached.
func (r *reader) spanRead() storeapi.Slice {
	span := storeapi.Slice{Start: r.from, End: r.to}
	if r.stopped || r.partitionLimit > 0 && r.partitionRows >= r.partitionLimit {
		if last := r.cur.Key()[len(r.prefix)+1:]; r.spec.Reverse {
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
	c := rangetree.NewClipper(max(r.header.Deletion, r.purgeOrNone().Horizon), r.dead.room(), r.spec.Reverse)
	read, asked := r.spanRead(), r.spec.Slices
	if len(asked) == 0 {
		asked = []storeapi.Slice{{}}
	}
	for i, s := range asked {
		if r.spec.Reverse {
			s = asked[len(asked)-1-i]
		}
		switch s = s.Intersect(read); {
		case s.IsEmpty():
		case r.cached != nil:
			c.TakeTree(r.cached.ranges, s, &r.cost)
		default:
			c.TakeList(r.header.Ranges, s)
		}
	}
	partition := xxhash.Sum64(r.prefix) | 1 // an odd factor loses no bit of the sum
	count, sum, oldest := c.Omitted()
	r.dead.add(deadrun.Sum{Count: count, Hash: sum * partition, Expired: row.Ever, Due: oldest})
	if len(c.Kept) == 0 {
		return nil
	}
	if r.spec.Reverse {
		slices.Reverse(c.Kept)
	}
	header, err := row.DecodeHeader(r.headerBytes)
	header.Ranges = c.Kept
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
