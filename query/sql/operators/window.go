package operators

import (
	"slices"
	"sort"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Window adds a column that a function makes of each row's neighbours. One partition at a time has to fit in memory.
type Window struct {
	Input      Node
	Call       *eval.Call
	Partition  []*eval.Expr
	Order      []eval.Order
	Unit       string // of the frame: "rows", "range" or "groups"
	Start, End Bound
	Exclude    string // from the frame: "", the current "row", its "group" of peers, or its "ties"
}

// Bound is an end of a frame.
type Bound struct {
	Side int // -1 preceding, 0 the current row, 1 following
	// Offset is nil for UNBOUNDED; a fixed bigint for rows and groups; for a range the value of the order's key that the frame reaches to.
	Offset *eval.Expr
}

// Shape implements Node.
func (w *Window) Shape() Shape {
	return Shape{Name: "Window " + w.Call.As.Name + " over", Inputs: []*Node{&w.Input},
		Exprs: slices.Concat(w.Partition, eval.KeysOf(w.Order)),
		Reads: eval.ColumnsOf(append(w.Call.Inputs(), w.Call.Filter, w.Start.Offset, w.End.Offset)...), Makes: w.Call.As.Columns()}
}

// Rows implements Node.
func (w *Window) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	var apart []eval.Order
	for _, e := range w.Partition {
		apart = append(apart, eval.Order{By: e})
	}
	held, a := &eval.Batch{}, eval.Account{Run: x}
	defer a.Free()
	var ends []int // of the whole partitions in held
	var last []*eval.Vector
	flush := func() bool {
		end := ends[len(ends)-1]
		whole, rest := held.Slice(0, end), held.Slice(end, held.N)
		whole.Put(w.Call.As.Index, w.compute(whole, ends, &a))
		more := whole.EachPiece(yield)
		a.Free()
		held, ends = &eval.Batch{}, nil
		held.Append(rest, &a)
		return more
	}
	for b := range RowsOf(x, &Sort{Input: w.Input, Order: slices.Concat(apart, w.Order)}, below(x, w, need)) {
		keys := x.EvalAll(w.Partition, b)
		for i := range b.N {
			if i > 0 && eval.CompareRows(apart, keys, i-1, keys, i) != 0 ||
				i == 0 && held.N > 0 && eval.CompareRows(apart, last, 0, keys, 0) != 0 {
				ends = append(ends, held.N+i)
			}
		}
		last = (&eval.Batch{N: b.N, Cols: keys}).Slice(b.N-1, b.N).Cols
		if held.Append(b, &a); len(ends) > 0 && !flush() {
			return
		}
	}
	if ends = append(ends, held.N); held.N > 0 {
		flush()
	}
}

// frames computes a window function over whole partitions.
type frames struct {
	*Window
	*eval.Account
	args, keys []*eval.Vector
	filter     *eval.Vector
	reach      [2]*eval.Vector // of a range's bounds
	steps      [2]int          // of other bounds
	out        *eval.Vector

	from, to int   // the partition
	peers    []int // where each group of equal keys begins, and to

	running    eval.AggregateState // of the rows from first to taken
	first      int
	taken      int
	tree       []eval.AggregateState // node i holds 2i and 2i+1; the leaves are the rows, and aren't kept
	stateBytes eval.Account
}

func (w *Window) compute(b *eval.Batch, ends []int, a *eval.Account) *eval.Vector {
	x := a.Run
	f := &frames{Window: w, Account: a, args: x.EvalAll(w.Call.Inputs(), b), keys: x.EvalAll(eval.KeysOf(w.Order), b),
		out: eval.NewVector(w.Call.As.Type, b.N), stateBytes: eval.Account{Run: x}}
	a.Grow(f.out.Bytes() + 8*b.N)
	if w.Call.Filter != nil {
		f.filter = x.Eval(w.Call.Filter, b)
	}
	for i, bound := range []Bound{w.Start, w.End} {
		if bound.Offset != nil && w.Unit == "range" {
			f.reach[i] = x.Eval(bound.Offset, b)
		} else {
			f.steps[i] = bound.Side * countOf(x, bound.Offset, unlimited)
		}
	}
	for _, end := range ends {
		f.from, f.to, f.peers, f.running, f.tree = f.to, end, f.peers[:0], nil, nil
		for i := f.from; i <= f.to; i++ {
			if i == f.from || i == f.to || eval.CompareRows(w.Order, f.keys, i-1, f.keys, i) != 0 {
				f.peers = append(f.peers, i)
			}
		}
		for g := range len(f.peers) - 1 {
			for i := f.peers[g]; i < f.peers[g+1]; i++ {
				f.row(i, g)
			}
		}
		f.stateBytes.Free()
	}
	f.out.CheckTexts()
	return f.out
}

// bound gives where the frame of row i in group g begins (end 0) or has ended (end 1).
func (f *frames) bound(end, i, g int) int {
	switch {
	case f.reach[end] != nil:
		if f.Order[0].Compare(f.reach[end], i, f.keys[0], i)*[2]int{f.Start.Side, f.End.Side}[end] < 0 {
			eval.Failf("a window frame offset must not be negative")
		}
		return f.from + sort.Search(f.to-f.from,
			func(j int) bool { return f.Order[0].Compare(f.keys[0], f.from+j, f.reach[end], i) >= end })
	case f.Unit == "rows":
		return max(f.from, min(i+f.steps[end]+end, f.to))
	}
	return f.peers[max(0, min(g+f.steps[end]+end, len(f.peers)-1))]
}

func (f *frames) row(i, g int) {
	out, n, place := f.out, f.to-f.from, i-f.from
	switch f.Call.Name {
	case "row_number":
		out.I[i] = int64(place + 1)
	case "rank":
		out.I[i] = int64(f.peers[g] - f.from + 1)
	case "dense_rank":
		out.I[i] = int64(g + 1)
	case "percent_rank":
		out.F[i] = float64(f.peers[g]-f.from) / float64(max(1, n-1))
	case "cume_dist":
		out.F[i] = float64(f.peers[g+1]-f.from) / float64(n)
	case "ntile":
		if out.Null[i] = f.args[0].Null[i]; out.Null[i] {
			return
		}
		tiles := min(f.positive(0, i), n)
		out.I[i] = int64(1 + max(place/(n/tiles+1), (place-n%tiles)/(n/tiles))) // the first n%tiles have a row more
	case "locf":
		f.carryForward(i)
	case "interpolate":
		f.interpolateRow(i)
	case "lag", "lead":
		by := int(max(-unlimited, min(f.args[1].I[i], unlimited)))
		if f.Call.Name == "lag" {
			by = -by
		}
		switch {
		case f.args[1].Null[i]:
			out.Null[i] = true
		case i+by >= f.from && i+by < f.to:
			out.Set(i, f.args[0], i+by)
		default:
			out.Set(i, f.args[2], i)
		}
	default:
		f.framed(i, f.frame(i, g))
	}
}

func (f *frames) positive(arg, i int) int {
	if f.args[arg].I[i] < 1 {
		state := map[string]string{"ntile": "22014", "nth_value": "22016"}[f.Call.Name]
		eval.FailAs(state, "the argument of %s must be greater than zero", f.Call.Name)
	}
	return int(min(f.args[arg].I[i], unlimited))
}

// frame is the rows before those that EXCLUDE takes out, the current row if it stays, and the rows after them.
// Without EXCLUDE, the first part has all rows.
type frame [3]struct{ from, to int }

func (f *frames) frame(i, g int) frame {
	from, to := f.bound(0, i, g), f.bound(1, i, g)
	var parts frame
	switch f.Exclude {
	case "":
		return frame{{from, max(from, to)}}
	case "row":
		parts = frame{{from, i}, {}, {i + 1, to}}
	case "group":
		parts = frame{{from, f.peers[g]}, {}, {f.peers[g+1], to}}
	case "ties":
		parts = frame{{from, f.peers[g]}, {i, i + 1}, {f.peers[g+1], to}}
	}
	for n, p := range parts {
		parts[n].from = max(p.from, from)
		parts[n].to = max(parts[n].from, min(p.to, to))
	}
	return parts
}

func (f *frames) framed(i int, parts frame) {
	skip := 0
	switch f.Call.Name {
	case "first_value":
	case "last_value":
		for _, p := range parts {
			skip += p.to - p.from
		}
		skip = max(0, skip-1)
	case "nth_value":
		if f.out.Null[i] = f.args[1].Null[i]; f.out.Null[i] {
			return
		}
		skip = f.positive(1, i) - 1
	default:
		f.aggregate(i, parts)
		return
	}
	for _, p := range parts {
		if skip < p.to-p.from {
			f.out.Set(i, f.args[0], p.from+skip)
			return
		}
		skip -= p.to - p.from
	}
	f.out.Null[i] = true
}

func (f *frames) add(s eval.AggregateState, i int) int {
	if eval.AnyNull(f.args[:len(f.Call.Args)], i) && !f.Call.KeepsNulls() || f.filter != nil && f.filter.I[i] == 0 {
		return 0
	}
	return s.Add(f.args, i)
}

// shortFrame is how many rows are folded anew rather than found in a tree.
var shortFrame = sizes.Vary("operators.shortFrame", 32, 1)

// aggregate goes on from the last frame where that began at the same row.
func (f *frames) aggregate(i int, parts frame) {
	from, to := parts[0].from, parts[0].to
	switch {
	case f.running == nil || from != f.first || to < f.taken || f.Exclude != "" || !fault.WindowFrames.Take():
		f.running = f.Call.NewState(f.Run)
		_, merges := f.running.(eval.MergeableState)
		if !merges {
			f.stateBytes.Free()
		}
		for _, p := range parts {
			if merges && (from > f.from || f.Exclude != "") && p.to-p.from > shortFrame && fault.WindowFrames.Take() {
				f.fromTree(p.from-f.from, p.to-f.from)
			} else if p.from < p.to {
				f.addRows(p.from, p.to)
			}
		}
	case to == f.taken:
		f.out.Set(i, f.out, i-1)
		return
	default:
		f.addRows(f.taken, to)
	}
	f.first, f.taken = from, to
	f.Run.Checkpoint()
	if f.running.Result(f.out, i); f.out.Class == eval.Strings {
		f.Grow(len(f.out.S[i]))
	}
}

func (f *frames) addRows(from, to int) {
	bytes := 0
	for i := from; i < to; i++ {
		bytes += f.add(f.running, i)
	}
	f.stateBytes.Grow(bytes)
}

// fromTree folds a frame of any length in logarithmic time, by a segment tree. It keeps the order of the rows,
// which decides between equal extremes.
func (f *frames) fromTree(from, to int) {
	n := f.to - f.from
	take := func(s eval.AggregateState, node int) {
		if node >= n {
			f.add(s, f.from+node-n)
		} else {
			s.(eval.MergeableState).Merge(f.tree[node])
		}
	}
	if f.tree == nil {
		f.stateBytes.Grow(n * f.Call.StateBytes())
		f.tree = make([]eval.AggregateState, n)
		for i := n - 1; i > 0; i-- {
			f.tree[i] = f.Call.NewState(f.Run)
			take(f.tree[i], 2*i)
			take(f.tree[i], 2*i+1)
		}
	}
	later := make([]int, 0, 64) // from the frame's end backwards
	for from, to = from+n, to+n; from < to; from, to = (from+1)/2, to/2 {
		if from%2 == 1 {
			take(f.running, from)
		}
		if to%2 == 1 {
			later = append(later, to-1)
		}
	}
	for _, node := range slices.Backward(later) {
		take(f.running, node)
	}
}
