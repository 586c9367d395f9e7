package storage

import (
	"bytes"
	"sort"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Overlapping returns the range tombstones of a header that overlap any of the slices, with their bounds unchanged.
// The slices are as in ReadSpec: ascending, and empty for all rows. The result may alias ranges.
func Overlapping(ranges []row.RangeDeletion, slices []Slice) (found []row.RangeDeletion) {
	if len(slices) == 0 || len(ranges) == 0 {
		return ranges
	}
	for _, s := range slices {
		ranges = ranges[sort.Search(len(ranges), func(i int) bool { return endsAfter(ranges[i].End, s.Start) }):]
		n := sort.Search(len(ranges), func(i int) bool { return !endsAfter(s.End, ranges[i].Start) })
		found, ranges = append(found, ranges[:n]...), ranges[n:]
	}
	return found
}

// endsAfter reports whether an interval's exclusive end is beyond a key. A nil end is unbounded.
func endsAfter(end, key []byte) bool { return end == nil || bytes.Compare(end, key) > 0 }
