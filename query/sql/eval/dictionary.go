package eval

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxDictionary is how many distinct texts a vector may have to get codes.
var maxDictionary = sizes.Vary[uint64]("eval.maxDictionary", 4096, 2)

// Splice gives the rows of batches with the same columns as one.
func Splice(parts []*Batch) *Batch {
	n, at := 0, 0
	for _, p := range parts {
		n += p.N
	}
	out := parts[0].MapColumns(n, func(v *Vector) *Vector { return NewVector(v.Type, n) })
	for _, p := range parts {
		for c, v := range p.Cols {
			if v != nil {
				out.Cols[c].copyAt(at, v)
			}
		}
		at += p.N
	}
	return out
}

func (v *Vector) copyAt(at int, o *Vector) {
	to := v.Slice(at, at+len(o.Null))
	copy(to.Null, o.Null)
	copy(to.I, o.I)
	copy(to.F, o.F)
	copy(to.S, o.S)
	copy(to.D, o.D)
}

// total reports a test of one column with constants that no value makes fail.
func (e *Expr) total() bool {
	_, compares := comparisons[e.Op]
	return (compares || e.Op == OpIn || e.Op == "like" || e.Op == "ilike") && e.Args[0].Op == OpColumn &&
		!slices.ContainsFunc(e.Args[1:], func(a *Expr) bool { return !a.Fixed() })
}

// byDictionary evaluates what is total once for each distinct text; nil: that saves nothing.
func (x *Run) byDictionary(e *Expr, b *Batch) *Vector {
	v := b.Cols[e.Args[0].Index]
	if v.dictionary == nil || 2*len(v.dictionary.S) > b.N || !fault.Dictionary.Take() {
		return nil
	}
	texts := &Batch{N: len(v.dictionary.S)}
	texts.Put(e.Args[0].Index, v.dictionary)
	var verdicts *Vector
	if Fails(func() { verdicts = x.compute(e, texts) }) { // An invalid pattern is an error only if a row has a text.
		return nil
	}
	return verdicts.Pick(v.codes)
}

// minCodedRows is the size of a batch from which byCodes looks for repeated texts.
var minCodedRows = sizes.Vary("eval.minCodedRows", ShortRows, 2)

// byCodes evaluates a function of one column with a dictionary once for each text that the batch has; nil: it is
// something else, or that saves little.
func (x *Run) byCodes(e *Expr, b *Batch) *Vector {
	if e.volatile || b.N < minCodedRows || e.columns.Len() != 1 {
		return nil
	}
	column := e.columns.List()[0]
	v := b.Cols[column]
	if v.dictionary == nil || len(v.dictionary.S) > 4*b.N {
		return nil
	}
	var firsts []int32
	places := OnceForEachCode(v.codes, len(v.dictionary.S), func(rows []int32) []int32 {
		firsts = rows
		return UpTo(len(rows))
	})
	if 4*len(firsts) > 3*b.N || !fault.Dictionary.Take() {
		return nil
	}
	texts := &Batch{N: len(firsts)}
	texts.Put(column, v.Pick(firsts))
	texts.Cols[column].codes, texts.Cols[column].dictionary = nil, nil
	mark := x.scratch.Used()
	out := x.compute(e, texts).Pick(places)
	return x.settle(out, mark, 0) // whoever copies the values copies each row's
}

// CombinedCodes gives each of n rows a number below size that stands for its values; nil: the columns have no such small numbers.
func CombinedCodes(columns []*Vector, n int) (codes []int32, size int) {
	size = 1
	for _, v := range columns {
		own, distinct := v.smallCodes()
		if size *= distinct; own == nil || size > 4*n {
			return nil, 0
		}
		if codes == nil {
			codes = own
			continue
		}
		both := make([]int32, n)
		for i, c := range own {
			both[i] = codes[i]*int32(distinct) + c
		}
		codes = both
	}
	return codes, size
}

// smallCodes are those of the dictionary, or integers that lie close together, counted from the least. 0 is NULL.
func (v *Vector) smallCodes() (codes []int32, distinct int) {
	if v.dictionary != nil {
		return v.codes, len(v.dictionary.S)
	}
	whole := v.wholeNumbers()
	if len(whole) == 0 {
		return nil, 0
	}
	least, most := whole[0], whole[0]
	for _, n := range whole {
		if least, most = min(least, n), max(most, n); uint64(most-least) > maxDictionary {
			return nil, 0
		}
	}
	codes = make([]int32, len(whole))
	for i, n := range whole {
		if !v.Null[i] {
			codes[i] = int32(n-least) + 1
		}
	}
	return codes, int(most-least) + 2
}

// wholeNumbers returns integers, or decimals that are all small integers, as the results of extract are. Otherwise nil.
func (v *Vector) wholeNumbers() []int64 {
	if len(v.D) == 0 || slices.ContainsFunc(v.D, func(d Decimal) bool { return d.scale != 0 || d.large != nil }) {
		return v.I
	}
	whole := make([]int64, len(v.D))
	for i := range v.D {
		whole[i] = v.D[i].small
	}
	return whole
}

// OnceForEachCode asks only for the numbers of the first row with each code.
func OnceForEachCode(codes []int32, size int, of func(rows []int32) []int32) []int32 {
	known := make([]int32, size)
	var firsts []int32
	for i, c := range codes {
		if known[c] == 0 {
			known[c], firsts = 1, append(firsts, int32(i))
		}
	}
	for j, k := range of(firsts) {
		known[codes[firsts[j]]] = k
	}
	numbers := make([]int32, len(codes))
	for i, c := range codes {
		numbers[i] = known[c]
	}
	return numbers
}

var batchOfOnes = slices.Repeat([]int32{1}, MaxBatchRows)

// RepeatWithDictionary gives value i of a vector n times. A text gets a dictionary, so that it is hashed once.
func RepeatWithDictionary(v *Vector, i, n int) *Vector {
	out := v.Slice(i, i+1).repeated(n)
	if v.Class == Strings && !v.Null[i] {
		out.codes = batchOfOnes[:n:n]
		out.dictionary = &Vector{Type: v.Type, Null: []bool{true, false}, S: []string{"", v.S[i]}}
	}
	return out
}

// WithDictionary gives the texts of a vector a dictionary, so that each is hashed once however often it is picked.
func WithDictionary(v *Vector) *Vector {
	if v.Class != Strings {
		return v
	}
	out, known := *v, make(map[string]int32, len(v.S))
	out.codes, out.dictionary = make([]int32, len(v.S)), Nulls(v.Type, 1)
	for i, text := range v.S {
		if !v.Null[i] && known[text] == 0 {
			known[text] = int32(len(out.dictionary.S))
			out.dictionary.S, out.dictionary.Null = append(out.dictionary.S, text), append(out.dictionary.Null, false)
		}
		if !v.Null[i] {
			out.codes[i] = known[text]
		}
	}
	return &out
}
