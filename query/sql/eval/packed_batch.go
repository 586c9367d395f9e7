package eval

import (
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// packedBatch is the rows of a batch whose columns are unpacked only on demand. Aggregates take numbers and dictionary
// codes from it directly, so most columns of a GROUP BY never become vectors.
type packedBatch struct {
	columns map[int]*Packed
	rows    []int32
	whole   bool // the batches of the scan together have all rows of the columns

	unpacked []unpackedInts
	lists    intLists
}

// unpackedInts are the stored integers of one column, for the batch's rows. Nobody changes them.
type unpackedInts struct {
	of     *Packed
	values []int64
}

// intLists lends lists of integers until release.
type intLists struct{ lent []*[MaxBatchRows]int64 }

var freeIntLists = sync.Pool{New: func() any { return new([MaxBatchRows]int64) }}

// take returns n integers of any value.
func (l *intLists) take(n int) []int64 {
	if n > MaxBatchRows {
		return make([]int64, n)
	}
	list := freeIntLists.Get().(*[MaxBatchRows]int64)
	l.lent = append(l.lent, list)
	return list[:n]
}

func (l *intLists) release() {
	for _, list := range l.lent {
		buffers.Spoil(list[:])
		freeIntLists.Put(list)
	}
	l.lent = l.lent[:0]
}

// ScanPacked is Scan with batches that have no vectors yet. The consumer calls Unpack for the columns that it reads,
// and must not use a batch after it returns. It may keep the vectors.
func (k PackedRows) ScanPacked(x *Run, where []*Expr, sieves []Sieve, yield func(*Batch) bool) {
	p := &packedBatch{columns: k.Columns, whole: len(where)+len(sieves) == 0}
	for _, c := range k.Columns {
		p.whole = p.whole && k.From == 0 && k.To == c.rows
	}
	k.eachPassing(x, where, sieves, func(rows []int32) bool {
		defer p.lists.release()
		p.rows, p.unpacked = rows, p.unpacked[:0]
		return len(rows) == 0 || x.handOn(&Batch{N: len(rows), packed: p}, yield)
	})
}

// Unpack gives a batch of ScanPacked the vectors that some expressions read. Other batches have them already.
func (b *Batch) Unpack(list ...*Expr) {
	if b.packed != nil {
		b.UnpackColumns(ColumnsOf(list...))
	}
}

// UnpackColumns is Unpack for a set of columns.
func (b *Batch) UnpackColumns(columns Set) {
	if b.packed == nil {
		return
	}
	for _, c := range slices.Backward(columns.List()) {
		if c >= len(b.Cols) || b.Cols[c] == nil {
			b.Put(c, b.packed.columns[c].Pick(b.packed.rows))
		}
	}
}

// packedColumn returns the packed column that an expression is, or nil.
func (b *Batch) packedColumn(e *Expr) *Packed {
	if b.packed == nil {
		return nil
	}
	if e = e.Relabelled(); e.Op != OpColumn {
		return nil
	}
	return b.packed.columns[e.Index]
}

// ints returns the stored integers of a column.
func (p *packedBatch) ints(of *Packed) []int64 {
	for _, u := range p.unpacked {
		if u.of == of {
			return u.values
		}
	}
	values := p.lists.take(len(p.rows))
	of.ints.Pick(values, p.rows)
	p.unpacked = append(p.unpacked, unpackedInts{of, values})
	return values
}

// OnceForEachKey numbers the rows of a batch of ScanPacked by some keys. It calls number with one row for each
// combination of their codes. It returns nil unless the keys are columns with few distinct values.
func (b *Batch) OnceForEachKey(keys []*Expr, number func(firsts *Batch) []int32) []int32 {
	size := 1
	for _, key := range keys {
		p := b.packedColumn(key)
		if p == nil || p.distinctCodes() == 0 {
			return nil
		}
		if size *= p.distinctCodes(); 2*size > b.N {
			return nil
		}
	}
	if len(keys) == 0 || !fault.SmallCodes.Take() {
		return nil
	}
	codes := b.packed.codes(b.packedColumn(keys[0]))
	for _, key := range keys[1:] {
		p := b.packedColumn(key)
		distinct := int32(p.distinctCodes())
		for i, code := range b.packed.codes(p)[:len(codes)] {
			codes[i] = codes[i]*distinct + code
		}
	}
	return OnceForEachCode(codes, size, func(firsts []int32) []int32 {
		return number(PackedRows{Columns: b.packed.columns}.pick(PickFrom(b.packed.rows, firsts, 0), ColumnsOf(keys...)))
	})
}

// distinctCodes is the size of a dictionary, or of a short range of integers without NULLs. It is 0 for other columns.
func (p *Packed) distinctCodes() int {
	switch {
	case p.dictionary != nil:
		return len(p.dictionary.S)
	case p.class == Ints && p.nulls == nil && uint64(p.most-p.least) < maxDictionary:
		return int(p.most-p.least) + 1
	}
	return 0
}

// codes returns a number below distinctCodes for each row.
func (p *packedBatch) codes(of *Packed) []int32 {
	codes := make([]int32, len(p.rows))
	if of.dictionary != nil {
		of.texts.PickCodes(codes, p.rows)
		return codes
	}
	for i, n := range p.ints(of) {
		codes[i] = int32(n - of.least)
	}
	return codes
}

// AddInPlace adds a batch to the accumulator of a call without making a vector of the argument, and returns how many
// more bytes are held. If it returns false, it has added nothing. oneGroup says that all batches have the same group.
func (x *Run) AddInPlace(to Accumulator, c *Call, numbers []int32, b *Batch, oneGroup bool) (bytes int, ok bool) {
	if c.Distinct || len(c.Args) != 1 {
		return 0, false
	}
	switch to := to.(type) {
	case *exactSums:
		return x.addFixedPoint(to, c.Args[0], numbers, b)
	case *counts:
		if p := b.packedColumn(c.Args[0]); p != nil && p.nulls == nil {
			to.addAll(numbers)
			return 0, true
		}
	case *extremes:
		p := b.packedColumn(c.Args[0])
		if p != nil && b.packed.whole && oneGroup && c.Filter == nil && p.class == Ints && p.least <= p.most &&
			fault.ZoneMaps.Take() {
			bounds := &Vector{Type: c.Args[0].Type, Class: Ints, Null: NoNulls(2), I: []int64{p.least, p.most}}
			return to.Add(Zeros(2), []*Vector{bounds}), true
		}
	}
	return 0, false
}
