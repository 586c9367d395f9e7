package ingest

import (
	"hash/maphash"
	"math/bits"
)

// hashSeed keeps senders from choosing series whose hashes collide.
var hashSeed = maphash.MakeSeed()

// index is a hash table with linear probing, of 16- to 32-bit values by the remaining bits of a hash. A slot is one word:
// the hash's high bits and a value, or 0 if it is empty. With many series, a request's time goes into cache misses, and
// this has one for each lookup where a map has three.
type index struct {
	slots []uint64 // a power of two of them, at most half used
	shift uint     // from a hash to its first slot
	used  int
}

// reserve makes room for n more entries.
func (x *index) reserve(n int) {
	const least = 64
	need := 2 * (x.used + n)
	if need < len(x.slots) {
		return
	}
	old, width := x.slots, bits.Len(uint(max(need, least)))
	x.slots, x.shift = make([]uint64, 1<<width), uint(64-width)
	for _, entry := range old {
		if entry != 0 {
			i := x.first(entry)
			for x.slots[i] != 0 {
				i = x.next(i)
			}
			x.slots[i] = entry
		}
	}
}

func (x *index) first(hash uint64) int { return int(hash >> x.shift) }
func (x *index) next(i int) int        { return (i + 1) & (len(x.slots) - 1) }

// find returns the slot of the entry that has a hash, apart from the bits of values, and whose value matches. If there
// is none, it returns the empty slot for it. REQUIRES: there is room for one more entry.
func (x *index) find(hash, values uint64, matches func(value uint64) bool) *uint64 {
	for i := x.first(hash); ; i = x.next(i) {
		if slot := &x.slots[i]; *slot == 0 || (*slot^hash)&^values == 0 && matches(*slot&values) {
			return slot
		}
	}
}

// fill puts a value, which is not 0, into the empty slot that find has returned.
func (x *index) fill(slot *uint64, hash, values, value uint64) {
	*slot = hash&^values | value
	x.used++
}

func (x *index) reset() {
	if x.used > 0 {
		clear(x.slots)
		x.used = 0
	}
}
