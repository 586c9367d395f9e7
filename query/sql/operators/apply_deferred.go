package operators

import "github.com/nodedb/nodedb/query/sql/eval"

// Deferral turns the errors of a subquery into values, because it runs before it is known which rows need its answer.
type Deferral struct {
	As     *eval.Expr         // the column of the errors; NULL in the rows that have an answer
	Encode func(error) []byte // It fails for an error that cannot wait.
}

// deferring answers all rows together. If that fails, it finds the rows at fault one by one.
func (p *Apply) deferring(x *eval.Run, input eval.Rows, need eval.Set, yield func(*eval.Batch) bool) {
	all, feed, plain := collect(x, input), &Feed{Columns: Outputs(p.Input)}, *p
	defer all.drop()
	plain.Input, plain.Deferral = feed, nil
	give := func(rows eval.Rows, failure []byte) bool {
		for b := range rows {
			out := b.Only(need)
			if failure != nil {
				out.Put(p.As.Index, eval.Nulls(p.As.Type, b.N))
			}
			out.Put(p.Deferral.As.Index, eval.ValueOf(p.Deferral.As.Type, failure).Pick(eval.Zeros(b.N)))
			if !yield(out) {
				return false
			}
		}
		return true
	}
	var answer func(rows eval.Rows, divisible bool) bool
	answer = func(rows eval.Rows, divisible bool) bool {
		feed.Give = func(_ *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) { rows(yield) }
		answered := newBuffer(x)
		defer answered.drop()
		err := answered.tryAdd(RowsOf(x, &plain, need))
		if err == nil {
			return give(answered.rows, nil)
		}
		if failure := p.Deferral.Encode(err); !divisible {
			return give(rows, failure)
		}
		for row := range InSteps(x, rows) {
			if !answer(func(yield func(*eval.Batch) bool) { yield(row) }, false) {
				return false
			}
		}
		return true
	}
	answer(all.rows, all.n > 1 && !p.Shape().Uses().Empty())
}

func (f *buffer) tryAdd(rows eval.Rows) (err error) {
	defer eval.Catch(&err)
	for b := range rows {
		f.add(b)
	}
	return nil
}
