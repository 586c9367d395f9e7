package operators

import (
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// inStepsFor returns the rows one at a time if some expressions have side effects. The effects of a row then precede
// those of the next row, and a LIMIT stops them.
func inStepsFor(x *eval.Run, exprs []*eval.Expr, rows eval.Rows) eval.Rows {
	if !eval.AnyEffects(exprs...) {
		return rows
	}
	return InSteps(x, rows)
}

// InSteps returns the rows one at a time.
func InSteps(x *eval.Run, rows eval.Rows) eval.Rows {
	return func(yield func(*eval.Batch) bool) {
		for b := range rows {
			for i := range b.N {
				if !x.DeliverPart(b.Slice(i, i+1), yield) {
					return
				}
			}
		}
	}
}

// rebatchedBytes is the size at which rebatched ends a batch.
var rebatchedBytes = sizes.Vary("operators.rebatchedBytes", 64<<10, 64)

// rebatched joins a series of single rows into batches, so that they are not spilled and written one by one.
func rebatched(x *eval.Run, rows eval.Rows) eval.Rows {
	return func(yield func(*eval.Batch) bool) {
		held, account, size, first := &eval.Batch{}, eval.Account{Run: x}, 0, true
		flush := func() bool {
			defer account.Free()
			b := held
			held, size = &eval.Batch{}, 0
			return b.N == 0 || yield(b)
		}
		for b := range rows {
			if first || b.N > 1 || b.Bytes() >= rebatchedBytes { // most writes have one row, which needs no copy
				if first = false; !flush() || !yield(b) {
					return
				}
				continue
			}
			held.Append(b, &account)
			size += b.Bytes()
			if (held.N == eval.BatchRows || size >= rebatchedBytes) && !flush() {
				return
			}
		}
		flush()
	}
}
