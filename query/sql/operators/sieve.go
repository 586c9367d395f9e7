package operators

import (
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/fault"
)

const (
	maxSieveRows = 1 << 16 // of the side that a sieve is made of: it takes 2 to 4 bytes a row, and travels with each task
	sieveSample  = 64      // rows of a batch that say whether to look at all of them
)

// Sieve is a Bloom filter of the keys of a join's smaller side. Whoever reads another side may leave out the rows that don't pass it: they have no partner.
// It is plain data, and means the same on every node.
type Sieve struct {
	Columns []int
	Words   []uint64 // a power of two of them; a key sets three bits of one
}

// Sieves gives those for an operator's rows. More may come while it runs.
func (x *Run) Sieves(n Node) []Sieve { return x.sieves[n] }

// addSieve gives a side one of the keys of another, which has ended.
func (x *Run) addSieve(to *side, m matching, from *Batch) {
	var s Sieve
	var keys []*Expr
	for i, e := range m.build[:m.strict] {
		if e = e.Relabelled(); e.Op == OpColumn {
			s.Columns, keys = append(s.Columns, e.Index), append(keys, m.probe[i])
		}
	}
	if keys == nil || from.N > maxSieveRows || !fault.BloomFilter.Allowed() {
		return
	}
	s.Words = make([]uint64, 1<<bits.Len(uint(from.N/4)))
	for _, h := range sieveHashes(x.evalAll(keys, from), from.N) {
		word, mask := s.place(h)
		*word |= mask
	}
	if x.sieves == nil {
		x.sieves = map[Node][]Sieve{}
	}
	x.sieves[to.node] = append(x.sieves[to.node], s)
}

// Fits reports whether rows with some columns can go through it.
func (s *Sieve) Fits(columns Set) bool {
	return len(s.Words) > 0 && !slices.ContainsFunc(s.Columns, func(c int) bool { return c < 0 || !columns.Has(c) })
}

func (s *Sieve) place(hash uint64) (word *uint64, mask uint64) {
	return &s.Words[hash>>18&uint64(len(s.Words)-1)], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63)
}

func hashInt(v int64) uint64 {
	high, low := bits.Mul64(uint64(v)^0xD6E8FEB86659FD93, 0x9E3779B97F4A7C15)
	return high ^ low
}

func sieveHashes(columns []*Vector, n int) []uint64 {
	hashes := make([]uint64, n)
	if len(columns) == 1 && columns[0].Class == Ints {
		for i := range hashes {
			hashes[i] = hashInt(columns[0].I[i])
		}
		return hashes
	}
	var key []byte
	for i := range hashes {
		key = appendKey(key[:0], columns, i)
		hashes[i] = xxhash.Sum64(key)
	}
	return hashes
}

// sift leaves some rows out, unless most of a sample pass. pick gives rows with the sieve's columns.
func (s *Sieve) sift(rows []int32, pick func(rows []int32, columns Set) *Batch) []int32 {
	fault.BloomFilter.Take()
	passing := func(rows []int32) []int32 {
		b, keys, passed := pick(rows, SetOf(s.Columns...)), []*Vector(nil), rows[:0]
		for _, c := range s.Columns {
			keys = append(keys, b.Cols[c])
		}
		for i, h := range sieveHashes(keys, b.N) {
			if word, mask := s.place(h); *word&mask == mask {
				passed = append(passed, rows[i])
			}
		}
		return passed
	}
	if len(rows) > 4*sieveSample {
		sample := make([]int32, sieveSample)
		for i := range sample {
			sample[i] = rows[i*len(rows)/sieveSample]
		}
		if len(passing(sample)) > sieveSample/2 {
			return rows
		}
	}
	return passing(rows)
}

// Sifted gives at least the rows that pass all sieves.
func (b *Batch) Sifted(sieves []Sieve) *Batch {
	for s := range slices.Values(sieves) {
		if rows := s.sift(upTo(b.N), func(rows []int32, columns Set) *Batch { return b.only(columns).pick(rows) }); len(rows) < b.N {
			b = b.pick(rows)
		}
	}
	return b
}
