package operators

import (
	"bytes"
	"hash/maphash"
	"slices"

	"github.com/nodedb/nodedb/vnodes/fault"
)

var indexSeed = maphash.MakeSeed()

// index numbers distinct keys from 0, in the order in which they came. It is the one hash table of groups, joins and subqueries: open addressing, and no
// pointers for the collector to follow.
type index struct {
	slots []uint64 // 32 bits of the hash, then the key's number + 1; 0 is free
	ends  []int    // of each key in keys
	keys  []byte
}

// indexEntry is what a key costs beside its bytes: its end, and up to four slots.
const indexEntry = 32

func (t *index) len() int { return len(t.ends) }

// slot finds where a key is, or belongs.
func (t *index) slot(key []byte) (at *uint64, hash uint64) {
	hash = maphash.Bytes(indexSeed, key) >> 32
	for i := hash; ; i++ {
		at = &t.slots[i&uint64(len(t.slots)-1)]
		if *at == 0 {
			return at, hash
		}
		if *at>>32 != hash {
			continue
		}
		n, from := uint32(*at)-1, 0
		if n > 0 {
			from = t.ends[n-1]
		}
		if bytes.Equal(t.keys[from:t.ends[n]], key) {
			return at, hash
		}
	}
}

func (t *index) makeRoom(x *Run) {
	old := t.slots
	t.slots = make([]uint64, max(16, 2*len(old)))
	mask := uint64(len(t.slots) - 1)
	for n, s := range old {
		if n%shortRows == 0 {
			x.rest()
		}
		if s == 0 {
			continue
		}
		i := s >> 32
		for t.slots[i&mask] != 0 {
			i++
		}
		t.slots[i&mask] = s
	}
}

// add gives the number of each of n rows' keys, and the rows whose keys are new.
func (t *index) add(columns []*Vector, n int, a *account) (numbers, fresh []int32) {
	if len(columns) == 0 && n > 1 {
		_, fresh = t.add(nil, 1, a)
		return zeros(n), fresh
	}
	before := len(t.keys)
	numbers = numberRows(columns, n, func(key []byte, i int) int32 {
		if 2*t.len() >= len(t.slots) {
			t.makeRoom(a.x)
		}
		at, hash := t.slot(key)
		if *at == 0 {
			t.keys = append(grown(a.x, t.keys, len(key)), key...)
			t.ends, fresh = append(grown(a.x, t.ends, 1), len(t.keys)), append(fresh, int32(i))
			*at = hash<<32 | uint64(t.len())
		}
		return int32(*at) - 1
	})
	a.grow(len(t.keys) - before + indexEntry*len(fresh))
	return numbers, fresh
}

// find gives the number of each of n rows' keys, -1 for those that were never added.
func (t *index) find(columns []*Vector, n int) []int32 {
	if t.slots == nil {
		return slices.Repeat([]int32{-1}, n)
	}
	return numberRows(columns, n, func(key []byte, _ int) int32 {
		at, _ := t.slot(key)
		return int32(*at) - 1
	})
}

// numberRows asks for the number of each row's key, but not again where it is plain that a key has come before: by its code, or as that of the row above.
func numberRows(columns []*Vector, n int, of func(key []byte, row int) int32) []int32 {
	numbers := make([]int32, n)
	var key, above []byte
	if codes, size := combined(columns, n); codes != nil && fault.SmallCodes.Take() {
		known := make([]int32, size) // numbers + 2
		for i, c := range codes {
			if known[c] == 0 {
				key = appendKey(key[:0], columns, i)
				known[c] = of(key, i) + 2
			}
			numbers[i] = known[c] - 2
		}
		return numbers
	}
	ints := len(columns) == 1 && columns[0].Class == Ints
	for i := range n {
		if ints && i > 0 && columns[0].I[i] == columns[0].I[i-1] && columns[0].Null[i] == columns[0].Null[i-1] {
			numbers[i] = numbers[i-1]
		} else if key, above = appendKey(above[:0], columns, i), key; i > 0 && bytes.Equal(key, above) {
			numbers[i] = numbers[i-1]
		} else {
			numbers[i] = of(key, i)
		}
	}
	return numbers
}
