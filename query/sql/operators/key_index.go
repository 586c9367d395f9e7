package operators

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"runtime"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// index numbers distinct keys from 0, in the order in which they came. It is the hash table of groups and subqueries.
//
// Each column of a key becomes one word: a number stands for itself, and any other value for its number in a textIndex.
// The words are then hashed a column at a time. Nothing here has a pointer for each key, which the garbage collector
// would have to follow.
type index struct {
	texts []*textIndex // of each column; nil for one of numbers
	// alone says that the key is one column with a textIndex, whose numbers are then those of the keys.
	alone bool

	slots
	width int     // words of a key: one for each column, then, once a number was NULL, a bit for each column
	words []int64 // key by key
}

// indexEntry is about what a key costs beside its values.
const indexEntry = 24

// slots is a table with linear probing. A slot has 32 bits of a key's hash, then its number + 1; 0 is free. The top
// bits of the hash are the position, so growing the table reads and writes in order.
type slots struct {
	list  []uint64
	shift uint8
	n     int
}

// cachedSlots are few enough to stay in the processor's cache.
var cachedSlots = sizes.Vary("operators.cachedSlots", 1<<15, 16)

func (s *slots) begin() { s.list, s.shift = make([]uint64, 16), 64-4 }

func (s *slots) full() bool { return 8*s.n >= 5*len(s.list) }

func (s *slots) makeRoom(x *eval.Run) {
	old, size := s.list, 2*len(s.list)
	if size < cachedSlots {
		size *= 2
	}
	list, shift := make([]uint64, size), uint8(64-bits.Len(uint(size-1)))
	for n, slot := range old {
		if n%eval.ShortValues == 0 {
			x.Rest()
		}
		if slot == 0 {
			continue
		}
		at := int(slot >> shift)
		for list[at] != 0 {
			at = (at + 1) & (size - 1)
		}
		list[at] = slot
	}
	s.list, s.shift = list, shift
}

// prefetch reads the first slot of each hash in a loop without branches, where cache misses overlap.
func (s *slots) prefetch(hashes []uint64) {
	if len(s.list) <= cachedSlots {
		return
	}
	list, shift, sum := s.list, s.shift&63, uint64(0)
	for _, h := range hashes {
		sum += list[h>>shift]
	}
	runtime.KeepAlive(sum)
}

// take gives a free slot to the next number.
func (s *slots) take(x *eval.Run, at int, hash uint64) int32 {
	s.n++
	if s.list[at] = hash>>32<<32 | uint64(s.n); s.full() {
		s.makeRoom(x)
	}
	return int32(s.n - 1)
}

func (t *index) len() int {
	if t.alone {
		return t.texts[0].n
	}
	return t.n
}

// add gives the number of each of n rows' keys, and the rows whose keys are new.
func (t *index) add(columns []*eval.Vector, n int, a *eval.Account) (numbers, fresh []int32) {
	if t.texts == nil {
		t.texts, t.width = make([]*textIndex, len(columns)), len(columns)
		if t.alone = len(columns) == 1 && !isWord(columns[0]); t.alone {
			t.texts[0] = &textIndex{}
		}
	}
	before := t.len()
	if len(columns) == 0 {
		if n > 0 && before == 0 {
			t.n, fresh = 1, []int32{0}
		}
		return eval.Zeros(n), fresh
	}
	numbers = t.number(columns, n, a)
	if more := t.len() - before; more > 0 {
		fresh = make([]int32, 0, more)
		for i, k := range numbers {
			if int(k) == before+len(fresh) {
				fresh = append(fresh, int32(i))
			}
		}
	}
	return numbers, fresh
}

// find gives the number of each of n rows' keys, -1 for those that were never added. Searches may run at the same time.
func (t *index) find(columns []*eval.Vector, n int) []int32 {
	switch {
	case t.len() == 0:
		return slices.Repeat([]int32{-1}, n)
	case len(columns) == 0:
		return make([]int32, n)
	}
	return t.number(columns, n, nil)
}

// number adds the keys that are missing if there is an account for them.
func (t *index) number(columns []*eval.Vector, n int, a *eval.Account) []int32 {
	if t.alone {
		return t.textsOf(0).number(columns[0], a)
	}
	codes, size := eval.CombinedCodes(columns, n)
	if codes == nil || !fault.SmallCodes.Take() {
		return t.numberWords(t.wordsOf(columns, n, a), n, a)
	}
	return eval.OnceForEachCode(codes, size, func(rows []int32) []int32 {
		firsts := (&eval.Batch{N: n, Cols: columns}).Pick(rows)
		return t.numberWords(t.wordsOf(firsts.Cols, firsts.N, a), firsts.N, a)
	})
}

func isWord(v *eval.Vector) bool { return v.Class == eval.Ints || v.Class == eval.Floats }

func (t *index) textsOf(column int) *textIndex {
	if t.texts[column] == nil {
		t.texts[column] = &textIndex{}
	}
	return t.texts[column]
}

// wordsOf returns the words of n keys, column by column. Those for NULLs follow if these keys or earlier ones need them.
func (t *index) wordsOf(columns []*eval.Vector, n int, a *eval.Account) [][]int64 {
	words := make([][]int64, len(columns))
	addNullWords := func() {
		for len(words) < len(columns)+(len(columns)+63)/64 {
			words = append(words, make([]int64, n))
		}
	}
	if t.width > len(columns) {
		addNullWords()
	}
	for c, v := range columns {
		nulls := isWord(v) && v.HasNulls()
		if v.Class == eval.Ints && !nulls {
			words[c] = v.I
			continue
		}
		own := make([]int64, n)
		if words[c] = own; !isWord(v) {
			for i, k := range t.textsOf(c).number(v, a) {
				own[i] = int64(k)
			}
			continue
		}
		copy(own, v.I)
		for i, f := range v.F {
			own[i] = floatWord(f)
		}
		if nulls {
			addNullWords()
			for i, null := range v.Null {
				if null {
					own[i] = 0
					words[len(columns)+c/64][i] |= 1 << (c % 64)
				}
			}
		}
	}
	return words
}

// floatWord is the same for both zeros, and for all NaNs.
func floatWord(f float64) int64 {
	switch {
	case f == 0:
		return 0
	case math.IsNaN(f):
		return -1
	}
	return int64(math.Float64bits(f))
}

// widen gives the keys so far more words. They are zeros, which change no hash.
func (t *index) widen(width int, a *eval.Account) {
	a.Grow(8 * t.n * (width - t.width))
	words := make([]int64, t.n*width)
	for k := range t.n {
		if k%eval.ShortValues == 0 {
			a.Run.Rest()
		}
		copy(words[k*width:], t.words[k*t.width:(k+1)*t.width])
	}
	t.words, t.width = words, width
}

// wordSeed keeps users from choosing keys that collide.
var wordSeed = rand.Uint64()

const goldenRatio = 0x9e3779b97f4a7c15

// foldedProduct mixes all bits of a number. It is 0 for 0.
func foldedProduct(a, by uint64) uint64 {
	high, low := bits.Mul64(a, by)
	return high ^ low
}

func hashWords(words [][]int64, n int) []uint64 {
	hashes := make([]uint64, n)
	for c, column := range words {
		by := foldedProduct(wordSeed+uint64(c), goldenRatio) | 1
		for i, w := range column[:len(hashes)] {
			hashes[i] += foldedProduct(uint64(w), by) * goldenRatio
		}
	}
	return hashes
}

func (t *index) numberWords(words [][]int64, n int, a *eval.Account) []int32 {
	if a != nil && len(words) > t.width {
		t.widen(len(words), a)
	}
	if t.list == nil {
		t.begin()
	}
	hashes, numbers, before, width := hashWords(words, n), make([]int32, n), t.n, t.width
	if t.prefetch(hashes); a != nil {
		t.words = eval.Grow(a.Run, t.words, n*width)
	}
	for i, hash := range hashes {
	probe:
		for at := int(hash >> (t.shift & 63)); ; at = (at + 1) & (len(t.list) - 1) {
			slot := t.list[at]
			switch {
			case slot == 0 && a == nil:
				numbers[i] = -1
				break probe
			case slot == 0:
				for _, column := range words {
					t.words = append(t.words, column[i])
				}
				numbers[i] = t.take(a.Run, at, hash)
				break probe
			case slot>>32 != hash>>32:
				continue
			}
			k := int(uint32(slot)) - 1
			for c, w := range t.words[k*width : (k+1)*width] {
				if w != words[c][i] {
					continue probe
				}
			}
			numbers[i] = int32(k)
			break
		}
	}
	for _, nulls := range words[width:] { // of a search only: no key here has a NULL
		for i, w := range nulls {
			if w != 0 {
				numbers[i] = -1
			}
		}
	}
	if t.n > before {
		a.Grow((t.n - before) * (indexEntry + 8*width))
	}
	return numbers
}

// restores reports whether the index has the very values of such a column, not only what makes them equal.
func restores(v *eval.Vector) bool { return v.Class == eval.Ints || isPlain(v) }

// column returns a column of the keys with some numbers. REQUIRES: restores(like).
func (t *index) column(c int, like *eval.Vector, from, to int) *eval.Vector {
	v := eval.NewVector(like.Type, to-from)
	switch {
	case t.alone:
		for i := range v.S {
			v.S[i], v.Null[i] = t.texts[0].at(int32(from + i))
		}
	case v.Class == eval.Strings:
		for i := range v.S {
			v.S[i], v.Null[i] = t.texts[c].at(int32(t.words[(from+i)*t.width+c]))
		}
	default:
		for i := range v.I {
			v.I[i] = t.words[(from+i)*t.width+c]
		}
		for i := 0; t.width > len(t.texts) && i < len(v.I); i++ {
			v.Null[i] = t.words[(from+i)*t.width+len(t.texts)+c/64]&(1<<(c%64)) != 0
		}
	}
	return v
}
