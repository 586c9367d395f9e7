package operators

import (
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

const (
	maxSentSieve  = 1 << 15             // words of a sieve that travels with each task
	maxLocalSieve = 1 << 20             // words of one that stays on its node
	smallBitmap   = 1 << 12             // words that a bitmap may take however few its keys are
	maxKeysOfWord = 16                  // a Bloom filter with so many passes a sixth of the other keys
	sieveSample   = 64                  // rows of a batch that say whether to look at all of them
	mostOfSample  = sieveSample * 3 / 4 // a sieve that passes more of them is skipped
)

// Sieve is a filter of the keys of a join's smaller side. Whoever reads another side may leave out the rows that don't pass it: they have no partner.
// It is plain data, and means the same on every node.
type Sieve struct {
	Columns []int
	Words   words // a Bloom filter, with a power of two of them; a key sets three bits of one

	// In the place of Words, for one column of integers that lie close together: a bit for each from Least on.
	Bitmap words
	Least  int64

	of []*Expr // the keys that it was made of
}

// Sieves gives those for an operator's rows. More may come while it runs.
func (x *Run) Sieves(n Node) []Sieve { return x.sieves[n] }

// passedOn returns the input of an operator that decides on each row by itself, or nil.
func passedOn(n Node) Node {
	switch n := n.(type) {
	case *Apply:
		return n.Input
	case *Filter, *Project:
		if s := n.Shape(); !slices.ContainsFunc(s.Exprs, (*Expr).Volatile) {
			return *s.Inputs[0]
		}
	}
	return nil
}

// handDown sets the sieves of an operator, or of the one that its rows come from.
func (x *Run) handDown(n Node, sieves []Sieve) {
	input := passedOn(n)
	switch {
	case input != nil:
		var below []Sieve
		for _, s := range sieves {
			if s.Columns = inputColumns(n, s.Columns); s.Columns != nil {
				below = append(below, s)
			}
		}
		x.handDown(input, below)
	case sieves == nil:
		delete(x.sieves, n)
	case x.sieves == nil:
		x.sieves = map[Node][]Sieve{n: sieves}
	default:
		x.sieves[n] = sieves
	}
}

// inputColumns returns the numbers that some columns have in an operator's input; nil: it computes one of them.
func inputColumns(n Node, columns []int) (list []int) {
	made := n.Shape().Makes
	for _, c := range columns {
		if made.Has(c) {
			p, ok := n.(*Project)
			if !ok {
				return nil
			}
			e := hashedAs(p.Exprs[slices.Index(p.As, c)])
			if c = e.Index; e.Op != OpColumn {
				return nil
			}
		}
		list = append(list, c)
	}
	return list
}

// hashedAs is Relabelled for a key of a join. An array has other hashes than the list that stores it.
func hashedAs(e *Expr) *Expr {
	if len(e.Type.Elems) > 0 {
		return e
	}
	return e.Relabelled()
}

// sievesOf makes sieves for the build side of m, of all rows of its probe side.
func (x *Run) sievesOf(m matching, from *buffer) (list []Sieve) {
	if !fault.BloomFilter.Allowed() {
		return nil
	}
	defer x.scratch.ReleaseTo(x.scratch.Used())
	most := maxSentSieve
	if x.Alone {
		most = int(min(maxLocalSieve, max(maxSentSieve, x.Pool.Query/512)))
	}
	var all Sieve
	var keys []*Expr
	for i, e := range m.build[:m.strict] {
		if e = hashedAs(e); e.Op != OpColumn {
			continue
		}
		all.Columns, all.of, keys = append(all.Columns, e.Index), append(all.of, m.probe[i], e), append(keys, m.probe[i])
		if from.onDisk {
			continue
		}
		if s := bitmapOf(x.eval(m.probe[i], &from.memory), most); s.Bitmap != nil {
			s.Columns, s.of = []int{e.Index}, []*Expr{m.probe[i], e}
			list = append(list, s)
		}
	}
	if words := 1 << min(bits.Len(uint(from.n/4)), bits.Len(uint(most))-1); len(list) < len(keys) && from.n <= words*maxKeysOfWord {
		all.Words = make([]uint64, words)
		for b := range from.rows {
			for _, h := range sieveHashes(x.evalAll(keys, b), b.N) {
				word, mask := all.place(h)
				*word |= mask
			}
		}
		list = append(list, all)
	}
	return list
}

// bitmapOf returns a sieve without a Bitmap unless the values are integers that fit into so many words.
func bitmapOf(v *Vector, most int) Sieve {
	if v.Class != Ints {
		return Sieve{}
	}
	r, _ := rangeOf(v)
	if r.width/64 >= uint64(min(most, smallBitmap+16*len(v.I))) || !fault.IntegerKeys.Take() {
		return Sieve{}
	}
	s := Sieve{Bitmap: make([]uint64, r.width/64+1), Least: r.least}
	for i, n := range v.I {
		if at := uint64(n - r.least); !v.Null[i] {
			s.Bitmap[at/64] |= 1 << (at % 64)
		}
	}
	return s
}

// Fits reports whether rows with some columns can go through it.
func (s *Sieve) Fits(columns Set) bool {
	return (len(s.Words) > 0 && s.Bitmap == nil || len(s.Bitmap) > 0 && len(s.Columns) == 1) &&
		!slices.ContainsFunc(s.Columns, func(c int) bool { return c < 0 || !columns.Has(c) })
}

func (s *Sieve) place(hash uint64) (word *uint64, mask uint64) {
	return &s.Words[hash>>18&uint64(len(s.Words)-1)], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63)
}

func hashInt(v int64) uint64 {
	high, low := bits.Mul64(uint64(v)^0xD6E8FEB86659FD93, 0x9E3779B97F4A7C15)
	return high ^ low
}

// sieveHashes are the same on every node.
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
		word, mask := s.place(hashInt(v))
		kept[n] = rows[i]
		n += int(truth(*word&mask == mask))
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
	for i, h := range sieveHashes(keys, b.N) {
		word, mask := s.place(h)
		rows[n] = rows[i]
		n += int(truth(*word&mask == mask))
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
	rows := upTo(b.N)
	for i := range sieves {
		rows = sieves[i].sift(rows, func(rows []int32, columns Set) *Batch { return b.only(columns).some(rows) })
	}
	return b.some(rows)
}

// some gives rows that are in rising order and distinct, without a copy if they are all.
func (b *Batch) some(rows []int32) *Batch {
	if len(rows) == b.N {
		return b
	}
	return b.pick(rows)
}
