package operators

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// Limit skips Offset rows and gives Count, of all or of each value of Per. Both are bigints, or nil, and are the same
// for all rows of one value of Per.
type Limit struct {
	Input         Node
	Count, Offset *eval.Expr
	Per           []*eval.Expr
	Ties          []*eval.Expr // rows that have the same values as the last one are given too
	// Slack is how many more rows a Sort keeps that has this limit as its Top, because some may be left out above it.
	Slack int
}

// Shape implements Node.
func (l *Limit) Shape() Shape {
	s := Shape{Name: "Limit", Inputs: []*Node{&l.Input}, Exprs: slices.Concat([]*eval.Expr{l.Count, l.Offset}, l.Per, l.Ties)}
	if l.Ties != nil {
		s.Name = "Limit with ties"
	}
	return s
}

// IsFixed reports whether the rows to give are known by their positions before any is read.
func (l *Limit) IsFixed() bool { return l.Ties == nil && !l.varies() }

// varies reports whether the bounds have to be evaluated with the first row.
func (l *Limit) varies() bool {
	return l.Count != nil && !l.Count.Fixed() || l.Offset != nil && !l.Offset.Fixed()
}

// unlimited is more rows than there are; twice as many are an int still.
const unlimited = math.MaxInt / 4

// countOf evaluates a number of rows.
func countOf(x *eval.Run, e *eval.Expr, absent int) int {
	return countIn(x, eval.NoColumns, e, absent)
}

// countIn evaluates a number of rows for a batch of one row.
func countIn(x *eval.Run, b *eval.Batch, e *eval.Expr, absent int) int {
	if e == nil {
		return absent
	}
	v := x.Eval(e, b)
	if v.Null[0] {
		return absent
	}
	if v.I[0] < 0 {
		eval.FailAs("2201W", "LIMIT and OFFSET must not be negative, got %d", v.I[0])
	}
	return int(min(v.I[0], unlimited))
}

func (l *Limit) bounds(x *eval.Run) (from, to int) {
	if from, to = l.boundsIn(x, eval.NoColumns); l.Slack > 0 && x.Unbounded {
		return from, unlimited
	}
	return from, min(to+l.Slack, unlimited)
}

func (l *Limit) boundsIn(x *eval.Run, row *eval.Batch) (from, to int) {
	from = countIn(x, row, l.Offset, 0)
	return from, min(from+countIn(x, row, l.Count, unlimited), unlimited)
}

// quota is how far the rows of one value of Per have come.
type quota struct {
	seen, from, to int
	last           string // the key of Ties in row number to
}

// quotaBytes is the size of a quota.
const quotaBytes = 40

// Rows implements Node.
func (l *Limit) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	var fixed quota
	varies := l.varies()
	if !varies {
		if fixed.from, fixed.to = l.bounds(x); fixed.from == fixed.to {
			return
		}
	}
	if !varies && len(l.Per) == 0 && l.Ties == nil && fault.PlainLimit.Take() {
		between(RowsOf(x, l.Input, need), fixed.from, fixed.to, yield)
		return
	}
	var keys index
	var quotas []quota
	var key []byte
	a := eval.Account{Run: x}
	defer a.Free()
	RowsOf(x, l.Input, below(x, l, need))(func(b *eval.Batch) bool {
		numbers, fresh := keys.add(x.EvalAll(l.Per, b), b.N, &a)
		a.Grow(quotaBytes * len(fresh))
		for _, i := range fresh {
			if quotas = append(quotas, fixed); varies {
				q := &quotas[len(quotas)-1]
				q.from, q.to = l.boundsIn(x, b.Slice(int(i), int(i)+1))
			}
		}
		ties := x.EvalAll(l.Ties, b)
		var rows []int32
		tied := false
		for i, k := range numbers {
			q := &quotas[k]
			if q.seen++; l.Ties != nil && q.seen >= q.to && q.from < q.to {
				if key = eval.AppendKey(key[:0], ties, i); q.seen == q.to {
					q.last = string(key)
					a.Grow(len(key))
				}
				tied = q.last == string(key)
			} else {
				tied = false
			}
			if q.seen > q.from && q.seen <= q.to || tied {
				rows = append(rows, int32(i))
			}
		}
		return yield(b.Pick(rows)) && (len(l.Per) > 0 || quotas[0].seen < quotas[0].to || tied)
	})
}

// between gives the rows at the positions [from, to).
func between(rows eval.Rows, from, to int, yield func(*eval.Batch) bool) {
	seen := 0
	rows(func(b *eval.Batch) bool {
		first, end := min(max(from-seen, 0), b.N), min(to-seen, b.N)
		if seen += b.N; end-first < b.N {
			b = b.Pick(eval.UpTo(end)[first:]) // a slice would keep all rows in memory
		}
		return yield(b) && seen < to
	})
}

// Wanted returns how many rows a limit with fixed bounds reads.
func (l *Limit) Wanted(x *eval.Run) int {
	_, to := l.bounds(x)
	return to
}
