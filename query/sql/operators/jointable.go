package operators

import (
	"math"
	"math/bits"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// hashTable finds the rows of a join's smaller side by their keys. Rows are numbered from 1, and 0 is none. Immutable.
type hashTable struct {
	by       []*eval.Expr
	distinct int // keys

	// Integer keys are packed into one code. Other keys are numbered by an index.
	ranges []intRange
	keys   index
	first  []int32    // row of each code or number
	slots  []codeSlot // in the place of first, where the codes lie far apart

	next, later []int32 // of each row: the next of its key, and how many follow it; nil while no key has two
}

// intRange is the values of a key's column.
type intRange struct {
	least int64
	width uint64 // the largest less the least
}

type codeSlot struct {
	code  uint64
	first int32
}

const (
	noCode = math.MaxUint64 // of a key that the table cannot have
	// codesPerRow is how sparse codes may be to get an array: one of 4-byte entries is then no larger than the slots.
	codesPerRow = 16
	// tableRowBytes is what a row takes at most, beside a key that is not made of integers.
	tableRowBytes = 4*codesPerRow + 8
)

// rangeOf returns that of the integers that are not NULL, and whether there is a NULL.
func rangeOf(v *eval.Vector) (r intRange, nulls bool) {
	least, most := int64(math.MaxInt64), int64(math.MinInt64)
	for i, n := range v.I {
		if v.Null[i] {
			nulls = true
			continue
		}
		least, most = min(least, n), max(most, n)
	}
	if least > most {
		return intRange{}, nulls
	}
	return intRange{least, uint64(most) - uint64(least)}, nulls
}

// rangesOf returns those of integer keys, and how many codes they need; nil: they don't fit into one.
func rangesOf(keys []*eval.Vector, strict int) (ranges []intRange, codes uint64) {
	codes = 1
	for i, v := range keys {
		if v.Class != eval.Ints {
			return nil, 0
		}
		r, nulls := rangeOf(v)
		over, product := bits.Mul64(codes, r.width+1)
		if over != 0 || product == 0 || nulls && i >= strict {
			return nil, 0
		}
		ranges, codes = append(ranges, r), product
	}
	return ranges, codes
}

// encode fills codes with those of the rows from at on.
func (h *hashTable) encode(codes []uint64, keys []*eval.Vector, at int) {
	for k, r := range h.ranges {
		values, null := keys[k].I[at:][:len(codes)], keys[k].Null[at:][:len(codes)]
		for i, v := range values {
			code := uint64(v) - uint64(r.least)
			switch {
			case code > r.width || null[i]:
				codes[i] = noCode
			case k == 0:
				codes[i] = code
			case codes[i] != noCode:
				codes[i] = codes[i]*(r.width+1) + code
			}
		}
	}
}

// slot finds where a code is, or belongs.
func (h *hashTable) slot(code uint64) *codeSlot {
	mask := uint64(len(h.slots) - 1)
	for i := eval.HashInt(int64(code)); ; i++ {
		if s := &h.slots[i&mask]; s.code == code || s.first == 0 {
			return s
		}
	}
}

func hashRows(x *eval.Run, rows *eval.Batch, m matching, a *eval.Account) *hashTable {
	defer x.ReleaseTo(x.Mark())
	h, keys := &hashTable{by: m.build}, x.EvalAll(m.build, rows)
	if ranges, codes := rangesOf(keys, m.strict); ranges != nil && fault.IntegerKeys.Take() {
		h.ranges = ranges
		h.addIntegers(x, &eval.Batch{N: rows.N, Cols: keys}, codes, a)
		return h
	}
	numbers := make([]int32, 0, rows.N)
	x.DeliverInSteps(&eval.Batch{N: rows.N, Cols: keys}, func(b *eval.Batch) bool {
		more, _ := h.keys.add(b.Cols, b.N, a)
		numbers = append(numbers, more...)
		return true
	})
	a.Grow(4 * h.keys.len())
	h.first = make([]int32, h.keys.len())
	for r, k := range slices.Backward(numbers) {
		if !eval.AnyNull(keys[:m.strict], r) {
			h.link(&h.first[k], r, rows.N, a)
		}
	}
	return h
}

func (h *hashTable) addIntegers(x *eval.Run, keys *eval.Batch, codes uint64, a *eval.Account) {
	if n := keys.N; codes <= uint64(codesPerRow*n) {
		a.Grow(4 * int(codes))
		h.first = make([]int32, codes)
	} else {
		size := 2 << bits.Len(uint(n))
		a.Grow(16 * size)
		h.slots = make([]codeSlot, size)
	}
	var room [eval.ShortRows]uint64
	for end := keys.N; end > 0; end -= eval.ShortRows {
		x.Rest()
		at := max(0, end-eval.ShortRows)
		h.encode(room[:end-at], keys.Cols, at)
		for i, code := range slices.Backward(room[:end-at]) {
			switch {
			case code == noCode:
			case h.slots == nil:
				h.link(&h.first[code], at+i, keys.N, a)
			default:
				s := h.slot(code)
				s.code = code
				h.link(&s.first, at+i, keys.N, a)
			}
		}
	}
}

// link puts row r of n in front of those of its key.
func (h *hashTable) link(first *int32, r, n int, a *eval.Account) {
	if *first == 0 {
		h.distinct++
	} else {
		if h.next == nil {
			a.Grow(8 * n)
			h.next, h.later = make([]int32, n+1), make([]int32, n+1)
		}
		h.next[r+1], h.later[r+1] = *first, h.later[*first]+1
	}
	*first = int32(r + 1)
}

// find returns the first row with each of n keys.
func (h *hashTable) find(keys []*eval.Vector, n int) []int32 {
	rows := make([]int32, n)
	if h.ranges == nil {
		for i, k := range h.keys.find(keys, n) {
			if k >= 0 {
				rows[i] = h.first[k]
			}
		}
		return rows
	}
	var room [eval.ShortRows]uint64
	for at := 0; at < n; at += eval.ShortRows {
		codes := room[:min(eval.ShortRows, n-at)]
		h.encode(codes, keys, at)
		found := rows[at:][:len(codes)]
		for i, code := range codes {
			if code < uint64(len(h.first)) {
				found[i] = h.first[code]
			} else if code != noCode {
				found[i] = h.slot(code).first
			}
		}
	}
	return rows
}

// partners counts the rows that have the key of a first row.
func (h *hashTable) partners(first int32) int {
	if h.later == nil || first == 0 {
		return int(eval.Truth(first != 0))
	}
	return 1 + int(h.later[first])
}
