package operators

import (
	"math/bits"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const maxKeysOfWord = 16 // a Bloom filter with so many passes a sixth of the other keys

var (
	maxSentSieve  = sizes.Vary("operators.maxSentSieve", 1<<15, 1)         // words of a sieve that travels with each task
	maxLocalSieve = sizes.Vary[int64]("operators.maxLocalSieve", 1<<20, 1) // words of one that stays on its node
	// smallBitmap is how many words a bitmap may take, however few its keys are.
	smallBitmap = sizes.Vary("operators.smallBitmap", 1<<12, 1)
)

// SievesFor gives those for an operator's rows. More may come while it runs.
func SievesFor(x *eval.Run, n Node) []eval.Sieve { return stateOf(x).sieves[n] }

// SuspendSieves lets a tree run for other rows in the middle of its own run.
func SuspendSieves(x *eval.Run) (restore func()) {
	sieves := stateOf(x).sieves
	stateOf(x).sieves = nil
	return func() { stateOf(x).sieves = sieves }
}

// passedOn returns the input of an operator that decides on each row by itself, or nil.
func passedOn(n Node) Node {
	switch n := n.(type) {
	case *Apply:
		return n.Input
	case *Filter:
		if !slices.ContainsFunc(n.Where, (*eval.Expr).Volatile) {
			return n.Input
		}
	case *Project:
		if !slices.ContainsFunc(n.Exprs, (*eval.Expr).Volatile) {
			return n.Input
		}
	}
	return nil
}

// handDown sets the sieves of an operator, or of the one that its rows come from.
func handDown(x *eval.Run, n Node, sieves []eval.Sieve) {
	input := passedOn(n)
	switch {
	case input != nil:
		var below []eval.Sieve
		for _, s := range sieves {
			if s.Columns = inputColumns(n, s.Columns); s.Columns != nil {
				below = append(below, s)
			}
		}
		handDown(x, input, below)
	case sieves == nil:
		delete(stateOf(x).sieves, n)
	case stateOf(x).sieves == nil:
		stateOf(x).sieves = map[Node][]eval.Sieve{n: sieves}
	default:
		stateOf(x).sieves[n] = sieves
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
			if c = e.Index; e.Op != eval.OpColumn {
				return nil
			}
		}
		list = append(list, c)
	}
	return list
}

// hashedAs is Relabelled for a key of a join. An array has other hashes than the list that stores it.
func hashedAs(e *eval.Expr) *eval.Expr {
	if len(e.Type.Elems) > 0 {
		return e
	}
	return e.Relabelled()
}

// sievesOf makes sieves for the build side of m, of all rows of its probe side.
func sievesOf(x *eval.Run, m matching, from *buffer) (list []eval.Sieve) {
	if !fault.BloomFilter.Allowed() {
		return nil
	}
	defer x.ReleaseTo(x.Mark())
	most := maxSentSieve
	if x.Alone {
		most = int(min(maxLocalSieve, max(int64(maxSentSieve), x.Pool.Query/512)))
	}
	var all eval.Sieve
	var keys []*eval.Expr
	for i, e := range m.build[:m.strict] {
		if e = hashedAs(e); e.Op != eval.OpColumn {
			continue
		}
		all.AddColumn(e, m.probe[i])
		keys = append(keys, m.probe[i])
		if from.onDisk {
			continue
		}
		if s := bitmapOf(x.Eval(m.probe[i], &from.memory), most); s.Bitmap != nil {
			s.AddColumn(e, m.probe[i])
			list = append(list, s)
		}
	}
	if words := 1 << min(bits.Len(uint(from.n/4)), bits.Len(uint(most))-1); len(list) < len(keys) && from.n <= words*maxKeysOfWord {
		all.Words = make([]uint64, words)
		for b := range from.rows {
			all.Add(x.EvalAll(keys, b), b.N)
		}
		list = append(list, all)
	}
	return list
}

// bitmapOf returns a sieve without a Bitmap unless the values are integers that fit into so many words.
func bitmapOf(v *eval.Vector, most int) eval.Sieve {
	if v.Class != eval.Ints {
		return eval.Sieve{}
	}
	r, _ := rangeOf(v)
	if r.width/64 >= uint64(min(most, smallBitmap+16*len(v.I))) || !fault.IntegerKeys.Take() {
		return eval.Sieve{}
	}
	s := eval.Sieve{Bitmap: make([]uint64, r.width/64+1), Least: r.least}
	for i, n := range v.I {
		if at := uint64(n - r.least); !v.Null[i] {
			s.Bitmap[at/64] |= 1 << (at % 64)
		}
	}
	return s
}
