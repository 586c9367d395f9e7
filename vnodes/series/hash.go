package series

import (
	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Hasher gives the hashes of one series' rows, which replicas add up and compare.
//
// A row's hash is a product modulo 2^64: an odd factor for the partition, an odd factor for a plain row's write time,
// and an even hash of all other bytes. Sums of such products can be factored. So a chunk stores its sums without
// knowing its partition, and the sum without write times serves for whichever horizon they are raised to.
type Hasher struct{ partition uint64 }

// NewHasher begins a partition.
func NewHasher(token vnodes.Token, key []byte) Hasher {
	return Hasher{scramble(scramble(uint64(token))+xxhash.Sum64(key)) | 1}
}

// Row hashes a row as it is read. The lowest bit is 0, which distinguishes rows from headers in package merkle.
func (h Hasher) Row(clustering, fragment []byte) uint64 {
	content, timed := hashRow(clustering, fragment)
	return h.partition * content * timed
}

func hashRow(clustering []byte, fragment row.View) (content, timed uint64) {
	place := scramble(xxhash.Sum64(clustering))
	before, written, after, plain := fragment.CutPlain()
	if !plain {
		return scramble(place+xxhash.Sum64(fragment)) &^ 1, 1
	}
	head := uint64(0)
	for _, b := range before {
		head = head<<8 | uint64(b)
	}
	return scramble(scramble(place+head)+xxhash.Sum64(after)) &^ 1, timeFactor(written)
}

func timeFactor(written int64) uint64 { return scramble(uint64(written)) | 1 }

// scramble is the output function of SplitMix64, a bijection.
func scramble(x uint64) uint64 {
	x = (x ^ x>>30) * 0xBF58476D1CE4E5B9
	x = (x ^ x>>27) * 0x94D049BB133111EB
	return x ^ x>>31
}

// Raise appends a row whose live cells below floor have the write time floor. This drops write times that no longer
// decide anything. REQUIRES: the deletions up to floor were applied to the row, because they would not cover it later.
func Raise(dst []byte, v row.View, floor int64) []byte {
	if before, written, after, plain := v.CutPlain(); plain {
		return append(le.AppendUint64(append(dst, before...), uint64(max(written, floor))), after...)
	}
	if oldest, _ := writeTimes(v); oldest >= floor {
		return append(dst, v...)
	}
	var b row.Builder
	x := v.Index()
	b.Delete(x.Deletion())
	for i := range x.Len() {
		cell := x.At(i)
		if cell.Kind == row.Live {
			cell.Timestamp = max(cell.Timestamp, floor)
		}
		b.Add(cell)
	}
	return b.Append(dst)
}

// writeTimes returns the least and the greatest timestamp in a row.
func writeTimes(v row.View) (oldest, newest int64) {
	x := v.Index()
	oldest, newest = row.Never, x.Deletion()
	if newest != row.NoDeletion {
		oldest = newest
	}
	for i := range x.Len() {
		written := x.At(i).Timestamp
		oldest, newest = min(oldest, written), max(newest, written)
	}
	return oldest, newest
}
