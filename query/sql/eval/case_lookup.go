package eval

import (
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// longCase is the number of branches from which a CASE may be worth a hash table. An ORM's bulk update has a branch
// for each row, WHEN id = constant, and is evaluated one row at a time.
var longCase = sizes.Vary("eval.longCase", 16, 1)

// firstBranch returns the position in the arguments of a CASE before which no condition holds for a batch.
func firstBranch(x *Run, e *Expr, b *Batch) int {
	if e.Op != OpCase || b.N != 1 || len(e.Args) < 2*longCase {
		return 0
	}
	branches := lookupTable(x, e, nil, func() map[string]int { return branchesByValue(x, e) })
	if branches == nil || !fault.LongCase.Take() {
		return 0
	}
	if at, ok := branches[string(AppendKey(nil, x.EvalAll(e.Args[0].Args[:1], b), 0))]; ok {
		return at
	}
	return len(e.Args) - 1
}

// branchesByValue returns nil unless all conditions compare the same expression with a short constant.
func branchesByValue(x *Run, e *Expr) map[string]int {
	const maxKeyBytes = 256
	branches := map[string]int{}
	for at := 0; at+1 < len(e.Args); at += 2 {
		test := e.Args[at]
		if test.Op != "=" || test.volatile || !test.Args[0].Equal(e.Args[0].Args[0]) || !test.Args[0].Type.Equal(test.Args[1].Type) {
			return nil
		}
		if op := test.Args[1].Relabelled().Op; op != OpValue && op != OpParam {
			return nil
		}
		key := string(AppendKey(nil, []*Vector{x.Scalar(test.Args[1])}, 0))
		if len(key) > maxKeyBytes {
			return nil
		}
		if _, repeated := branches[key]; !repeated {
			branches[key] = at
		}
	}
	return branches
}
