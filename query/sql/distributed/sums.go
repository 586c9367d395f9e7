package distributed

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// sums describe what one replica stores in an interval of row keys, by repair's hashes: they cover every timestamp,
// tombstone and expiry. The interval is divided into leaves.
//
// Invariants:
//  1. A leaf's hash covers its bounds, its rows, the static cells and the tombstone of each partition that it overlaps,
//     and the parts of range tombstones within its bounds. So a write changes only the leaves that it overlaps.
//  2. A leaf's own content decides where it ends. So equal replicas have equal leaves, whatever their histories.
//
// Immutable; little-endian; the version is colcache.SumsFormat:
//
//	| total u64 | items u64 | horizon's epoch u64 | highest horizon i64 | leaf … |
//	leaf   | hash u64 | items uvarint | Never - due uvarint | Never - expiry uvarint | length uvarint, end |
type sums []byte

const (
	sumsHead  = 32
	hashBytes = 8
	// noSum is the hash of a leaf that was not read, and the total of sums with such a leaf. It equals no other.
	noSum = 0
)

// leaf describes the keys from the previous leaf's end on, and before its own.
type leaf struct {
	end         []byte // a rowkey.Key
	hash, items uint64
	due         int64 // the lowest purge horizon that changes it
	expiry      int64 // the first second at which one of its hashed values expires
}

// horizons describe the purge horizons of an interval.
type horizons struct {
	epoch           uint64 // it changes whenever they do
	lowest, highest int64
}

func (s sums) total() uint64        { return binary.LittleEndian.Uint64(s) }
func (s sums) items() uint64        { return binary.LittleEndian.Uint64(s[8:]) }
func (s sums) horizonEpoch() uint64 { return binary.LittleEndian.Uint64(s[16:]) }
func (s sums) horizon() int64       { return int64(binary.LittleEndian.Uint64(s[24:])) }

func emptySums(h horizons, capacity int) sums {
	le := binary.LittleEndian
	return le.AppendUint64(le.AppendUint64(make(sums, 16, sumsHead+capacity), h.epoch), uint64(h.highest))
}

// unreadSums are those of an interval of which nothing is known.
func unreadSums(in rowkey.Interval) sums {
	return emptySums(horizons{}, 0).with(leaf{end: []byte(in.To)})
}

// with appends a leaf to sums that are being built. Only the last leaf may have noSum.
func (s sums) with(l leaf) sums {
	le := binary.LittleEndian
	if le.PutUint64(s, s.total()+l.hash); l.hash == noSum {
		le.PutUint64(s, noSum)
	}
	le.PutUint64(s[8:], s.items()+l.items)
	s = le.AppendUint64(s, l.hash)
	for _, n := range [...]uint64{l.items, uint64(row.Never - l.due), uint64(row.Never - l.expiry), uint64(len(l.end))} {
		s = binary.AppendUvarint(s, n)
	}
	return append(s, l.end...)
}

// leaves returns each leaf with the key at which it begins, given that of the first.
func (s sums) leaves(from rowkey.Key) iter.Seq2[[]byte, leaf] {
	return func(yield func([]byte, leaf) bool) {
		for start, rest := []byte(from), s[sumsHead:]; len(rest) > 0; {
			var n [4]uint64
			at, size := hashBytes, 0
			for i := range n {
				n[i], size = binary.Uvarint(rest[at:])
				at += size
			}
			end, hash := rest[at:][:n[3]], binary.LittleEndian.Uint64(rest)
			if !yield(start, leaf{end, hash, n[0], row.Never - int64(n[1]), row.Never - int64(n[2])}) {
				return
			}
			start, rest = end, rest[at+len(end):]
		}
	}
}

// expiry returns the first among the leaves.
func (s sums) expiry() int64 {
	first := int64(row.Never)
	for _, l := range s.leaves("") {
		if l.hash != noSum {
			first = min(first, l.expiry)
		}
	}
	return first
}

// hashes returns the hashes of the leaves, which is all that another replica needs to find the differences.
func (s sums) hashes() []byte {
	list := make([]byte, 0, len(s)/4)
	for _, l := range s.leaves("") {
		list = binary.LittleEndian.AppendUint64(list, l.hash)
	}
	return list
}

// validHashes reports whether another node's bytes can be a result of hashes.
func validHashes(list []byte) bool { return len(list) > 0 && len(list)%hashBytes == 0 }

// differences returns the intervals of the leaves that are not among another replica's hashes.
func (s sums) differences(from rowkey.Key, hashes []byte) (list []rowkey.Interval) {
	theirs := make(map[uint64]struct{}, len(hashes)/hashBytes)
	for hash := range slices.Chunk(hashes, hashBytes) {
		theirs[binary.LittleEndian.Uint64(hash)] = struct{}{}
	}
	for start, l := range s.leaves(from) {
		if _, same := theirs[l.hash]; !same || l.hash == noSum {
			list = append(list, rowkey.Interval{From: rowkey.Key(start), To: rowkey.Key(l.end)})
		}
	}
	return rowkey.Union(list)
}
