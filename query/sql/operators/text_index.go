package operators

import (
	"hash/maphash"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

var textSeed = maphash.MakeSeed()

// textIndex numbers the distinct values of one column from 0, NULL among them, in the order in which they came.
type textIndex struct {
	slots
	places []textPlace // by number
	chunks []string    // which are never moved
	last   strings.Builder
	null   int32 // its number + 1; 0: it has not come
}

type textPlace struct{ chunk, from, to uint32 }

const textPlaceBytes = 12

var maxChunkBytes = sizes.Vary("operators.maxChunkBytes", 256<<10, 16) // unless one text is longer

// isPlain reports whether values are equal exactly if their bytes are.
func isPlain(v *eval.Vector) bool {
	t := v.Type
	if t.Kind == types.Map { // such as the tags of a series
		return t.Elems[0].IsText() && t.Elems[1].IsText()
	}
	return v.Class == eval.Strings && eval.HasOneForm(t)
}

func (t *textIndex) at(number int32) (text string, null bool) {
	if number == t.null-1 {
		return "", true
	}
	p := t.places[number]
	return t.chunks[p.chunk][p.from:p.to], false
}

// number returns the number of each value. One that is missing is added if there is an account, and else has -1.
func (t *textIndex) number(v *eval.Vector, a *eval.Account) []int32 {
	if codes, size := eval.CombinedCodes([]*eval.Vector{v}, len(v.Null)); codes != nil && fault.SmallCodes.Take() {
		return eval.OnceForEachCode(codes, size, func(rows []int32) []int32 { return t.numberEach(v.Pick(rows), a) })
	}
	return t.numberEach(v, a)
}

func (t *textIndex) numberEach(v *eval.Vector, a *eval.Account) []int32 {
	if t.list == nil {
		t.begin()
	}
	numbers, bytes := make([]int32, len(v.Null)), 0
	var hashes []uint64
	if isPlain(v) {
		hashes = make([]uint64, len(v.S))
		for i, s := range v.S {
			hashes[i] = maphash.String(textSeed, s)
		}
		t.prefetch(hashes)
	}
	if a != nil {
		t.places = eval.Grow(a.Run, t.places, len(numbers))
	}
	var key []byte
	column := []*eval.Vector{v}
	for i, null := range v.Null {
		before, size := t.n, 0
		switch {
		case null:
			if t.null == 0 && a != nil {
				t.n++
				t.null, t.places = int32(t.n), append(t.places, textPlace{})
			}
			numbers[i] = t.null - 1
		case hashes != nil:
			numbers[i], size = t.numberOf(v.S[i], hashes[i], a), len(v.S[i])
		default:
			key = eval.AppendKey(key[:0], column, i)
			numbers[i], size = t.numberOf(string(key), maphash.Bytes(textSeed, key), a), len(key)
		}
		if t.n > before {
			bytes += size + indexEntry + textPlaceBytes
		}
	}
	if bytes > 0 {
		a.Grow(bytes)
	}
	return numbers
}

func (t *textIndex) numberOf(s string, hash uint64, a *eval.Account) int32 {
	for at := int(hash >> (t.shift & 63)); ; at = (at + 1) & (len(t.list) - 1) {
		switch slot := t.list[at]; {
		case slot == 0 && a == nil:
			return -1
		case slot == 0:
			t.keep(s)
			return t.take(a.Run, at, hash)
		case slot>>32 == hash>>32:
			if p := t.places[uint32(slot)-1]; t.chunks[p.chunk][p.from:p.to] == s {
				return int32(slot) - 1
			}
		}
	}
}

func (t *textIndex) keep(s string) {
	if t.chunks == nil || len(s) > t.last.Cap()-t.last.Len() {
		size := max(len(s), min(64+2*t.last.Cap(), maxChunkBytes))
		t.last.Reset()
		t.last.Grow(size)
		t.chunks = append(t.chunks, "")
	}
	from, chunk := t.last.Len(), len(t.chunks)-1
	t.last.WriteString(s)
	t.chunks[chunk] = t.last.String()
	t.places = append(t.places, textPlace{uint32(chunk), uint32(from), uint32(t.last.Len())})
}
