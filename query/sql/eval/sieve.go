package eval

import (
	"encoding/binary"
	"io"
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Sieve is a filter of the keys of a join's smaller side. Whoever reads another side may leave out the rows that don't
// pass it: they have no partner. It is plain data, and means the same on every node.
type Sieve struct {
	Columns []int
	Words   words // a Bloom filter, with a power of two of them; a key sets three bits of one

	// In the place of Words, for one column of integers that lie close together: a bit for each from Least on.
	Bitmap words
	Least  int64

	of []*Expr // the keys that it was made of
}

// words are the bits of a sieve. They travel as one string of bytes: a list of numbers is decoded by reflection.
type words []uint64

// MarshalBinary implements encoding.BinaryMarshaler.
func (w words) MarshalBinary() ([]byte, error) {
	if w == nil {
		return nil, nil
	}
	data := make([]byte, 8*len(w))
	for i, word := range w {
		binary.LittleEndian.PutUint64(data[8*i:], word)
	}
	return data, nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (w *words) UnmarshalBinary(data []byte) error {
	if *w = nil; data == nil {
		return nil
	}
	if len(data)%8 != 0 {
		return io.ErrUnexpectedEOF
	}
	list := make(words, len(data)/8)
	for i := range list {
		list[i] = binary.LittleEndian.Uint64(data[8*i:])
	}
	*w = list
	return nil
}

var (
	sieveSample  = sizes.Vary("eval.sieveSample", 64, 2) // rows of a batch that say whether to look at all of them
	mostOfSample = sieveSample * 3 / 4                   // a sieve that passes more of them is skipped
)

// AddColumn adds a column to the sieve's key. from is the expression of the other side whose values the column must have.
func (s *Sieve) AddColumn(column, from *Expr) {
	s.Columns, s.of = append(s.Columns, column.Index), append(s.of, from, column)
}

// SameKeys reports whether two sieves were made from the same keys of a join.
func (s *Sieve) SameKeys(o *Sieve) bool { return slices.Equal(s.of, o.of) }

// Add enters the keys of n rows into the Bloom filter.
func (s *Sieve) Add(keys []*Vector, n int) {
	for _, h := range StableHashes(keys, n) {
		word, mask := s.place(h)
		*word |= mask
	}
}

// Fits reports whether rows with some columns can go through it.
func (s *Sieve) Fits(columns Set) bool {
	return (len(s.Words) > 0 && s.Bitmap == nil || len(s.Bitmap) > 0 && len(s.Columns) == 1) &&
		!slices.ContainsFunc(s.Columns, func(c int) bool { return c < 0 || !columns.Has(c) })
}

func (s *Sieve) place(hash uint64) (word *uint64, mask uint64) {
	return &s.Words[hash>>18&uint64(len(s.Words)-1)], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63)
}

// HashInt is the hash that StableHashes gives a key of one integer.
func HashInt(v int64) uint64 {
	high, low := bits.Mul64(uint64(v)^0xD6E8FEB86659FD93, 0x9E3779B97F4A7C15)
	return high ^ low
}

// StableHashes hashes the keys of n rows. Every node computes the same hashes.
func StableHashes(columns []*Vector, n int) []uint64 {
	hashes := make([]uint64, n)
	if len(columns) == 1 && columns[0].Class == Ints {
		for i := range hashes {
			hashes[i] = HashInt(columns[0].I[i])
		}
		return hashes
	}
	var key []byte
	for i := range hashes {
		key = AppendKey(key[:0], columns, i)
		hashes[i] = xxhash.Sum64(key)
	}
	return hashes
}

// keepInts copies to kept the rows whose integer keys pass, and counts them. kept may be rows.
func (s *Sieve) keepInts(kept, rows []int32, keys []int64) (n int) {
	if bitmap, least := s.Bitmap, uint64(s.Least); bitmap != nil {
		for i, v := range keys {
			if at := uint64(v) - least; at/64 < uint64(len(bitmap)) {
				kept[n] = rows[i]
				n += int(bitmap[at/64] >> (at % 64) & 1)
			}
		}
		return n
	}
	for i, v := range keys {
		word, mask := s.place(HashInt(v))
		kept[n] = rows[i]
		n += int(Truth(*word&mask == mask))
	}
	return n
}

// keep leaves, in place, the rows whose keys pass. b has the sieve's columns of those rows.
func (s *Sieve) keep(rows []int32, b *Batch) []int32 {
	if len(s.Columns) == 1 && b.Cols[s.Columns[0]].Class == Ints {
		return rows[:s.keepInts(rows, rows, b.Cols[s.Columns[0]].I)]
	}
	if s.Words == nil { // another node's bitmap, of a column that has no integers
		return rows
	}
	n := 0
	var keys []*Vector
	for _, c := range s.Columns {
		keys = append(keys, b.Cols[c])
	}
	for i, h := range StableHashes(keys, b.N) {
		word, mask := s.place(h)
		rows[n] = rows[i]
		n += int(Truth(*word&mask == mask))
	}
	return rows[:n]
}

// sift leaves some rows out, unless most of a sample pass. pick gives rows with the sieve's columns.
func (s *Sieve) sift(rows []int32, pick func(rows []int32, columns Set) *Batch) []int32 {
	fault.BloomFilter.Take()
	columns := SetOf(s.Columns...)
	if len(rows) > 4*sieveSample {
		sample := make([]int32, sieveSample)
		for i := range sample {
			sample[i] = rows[i*len(rows)/sieveSample]
		}
		if len(s.keep(sample, pick(sample, columns))) > mostOfSample {
			return rows
		}
	}
	return s.keep(rows, pick(rows, columns))
}

// Sifted gives at least the rows that pass all sieves.
func (b *Batch) Sifted(sieves []Sieve) *Batch {
	if len(sieves) == 0 || b.N == 0 {
		return b
	}
	rows := UpTo(b.N)
	for i := range sieves {
		rows = sieves[i].sift(rows, func(rows []int32, columns Set) *Batch { return b.Only(columns).PickAscending(rows) })
	}
	return b.PickAscending(rows)
}
