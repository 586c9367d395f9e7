package operators

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// Group folds the rows of equal keys. When memory is tight the groups that it has go on, and the rows of others are
// spilled and folded afterwards.
type Group struct {
	Input Node
	Keys  []*eval.Expr
	As    []int // the keys' columns
	Calls []*eval.Call
	// Seed, if not nil, gives keys that are groups even without rows: One, where there is no GROUP BY.
	Seed Node
	// BeyondSeed says that the rows may have other keys than those of Seed.
	BeyondSeed bool
	// Partial says that another Group merges the results, so a key may be given more than once.
	Partial bool
}

// Shape implements Node.
func (g *Group) Shape() Shape {
	s := Shape{Inputs: []*Node{&g.Input}, Exprs: g.Keys, Makes: eval.SetOf(g.As...), Closed: true}
	for _, c := range g.Calls {
		s.Reads.AddColumnsOf(c.Args...)
		s.Reads.AddColumnsOf(c.Filter)
		for _, o := range c.Order {
			s.Reads.AddColumnsOf(o.By)
		}
		s.Makes.AddColumnsOf(c.As)
	}
	return s
}

// Explain implements Explainer.
func (g *Group) Explain(*eval.Run, eval.Set) string {
	line := "Group by (" + eval.List(g.Keys) + ")"
	for _, c := range g.Calls {
		line += ", " + c.As.Name
	}
	return line
}

// Rows implements Node.
func (g *Group) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	rows := g.input(x, need)
	switch {
	case g.Partial && len(g.Keys) > 0:
		g.foldWhileItPays(x, rows, yield)
	case x.Cores() > 1 && g.divisible():
		g.foldOnAllCores(x, rows, yield)
	default:
		g.fold(x, rows, 0, yield)
	}
}

// input returns the rows to fold. Those of a Block stay packed, so whatever reads a vector calls Unpack first.
func (g *Group) input(x *eval.Run, need eval.Set) eval.Rows {
	if k, ok := g.Input.(*Block); ok && x.Cores() == 1 && fault.PackedGroups.Take() {
		return func(yield func(*eval.Batch) bool) { k.packed().ScanPacked(x, k.Where, k.Sieves, yield) }
	}
	return RowsOf(x, g.Input, below(x, g, need))
}

// groups are those that are in memory, and the rows of the others.
type groups struct {
	eval.Account
	*Group
	index index
	like  []*eval.Vector // of each key, without rows
	keys  eval.Batch     // the columns that the index cannot restore
	calls []eval.Accumulator
	seen  []index // of each call with DISTINCT

	level  int         // of spilling
	shares int64       // how many such tables the operator has
	later  *partitions // nil until memory is tight
}

func (g *Group) newGroups(x *eval.Run, level int) *groups {
	t := &groups{Account: eval.Account{Run: x}, Group: g, seen: make([]index, len(g.Calls)), level: level, shares: 1}
	for _, c := range g.Calls {
		t.calls = append(t.calls, eval.NewAccumulator(c))
	}
	return t
}

func (g *Group) fold(x *eval.Run, rows eval.Rows, level int, yield func(*eval.Batch) bool) bool {
	t := g.newGroups(x, level)
	defer t.Free()
	if g.Seed != nil && level == 0 {
		for b := range RowsOf(x, g.Seed, eval.ColumnsOf(g.Keys...)) {
			t.enter(b)
		}
	}
	for b := range rows {
		t.take(b)
	}
	return t.results(yield) && t.spilledResults(yield)
}

// A partial Group gives up if, after trialRows, more than uselessPercent of its rows were groups of their own.
var trialRows = eval.BatchRows

const uselessPercent = 70

// foldWhileItPays folds rows until that turns out to leave most of them, or memory is tight. From then on each row is a group.
func (g *Group) foldWhileItPays(x *eval.Run, rows eval.Rows, yield func(*eval.Batch) bool) {
	t, taken := g.newGroups(x, 0), 0
	defer t.Free()
	folding := true
	for b := range rows {
		if !folding {
			if !yield(g.eachRowAlone(x, b)) {
				return
			}
			continue
		}
		t.add(b, t.enter(b))
		taken += b.N
		useless := taken >= trialRows && 100*t.index.len() > uselessPercent*taken
		if folding = !useless && !t.Tight(); !folding && !t.results(yield) {
			return
		}
	}
	if folding {
		t.results(yield)
	}
}

func (g *Group) eachRowAlone(x *eval.Run, b *eval.Batch) *eval.Batch {
	t := g.newGroups(x, 0)
	defer t.Free()
	t.extend(b.N)
	t.add(b, eval.UpTo(b.N))
	b.Unpack(g.Keys...)
	return t.batch(x.EvalAll(g.Keys, b), 0, b.N)
}

// take folds a batch, or as much of it as has groups in memory.
func (t *groups) take(b *eval.Batch) {
	x := t.Run
	if all := (eval.Account{Run: x, Held: t.Held * t.shares}); t.later == nil && (t.Seed == nil || t.BeyondSeed) && all.Tight() {
		t.later = newPartitions(x)
	}
	if t.later == nil {
		t.add(b, t.enter(b))
		return
	}
	b.UnpackColumns(t.Shape().Uses())
	numbers := t.index.find(x.EvalAll(t.Keys, b), b.N)
	known := slices.DeleteFunc(eval.UpTo(b.N), func(i int32) bool { return numbers[i] < 0 })
	t.add(b.Pick(known), eval.PickFrom(numbers, known, 0))
	b = b.Pick(slices.DeleteFunc(eval.UpTo(b.N), func(i int32) bool { return numbers[i] >= 0 }))
	t.later.add(b, x.EvalAll(t.Keys, b), maxLevels+t.level)
}

// enter gives each row's group.
func (t *groups) enter(b *eval.Batch) []int32 {
	if numbers := b.OnceForEachKey(t.Keys, t.enter); numbers != nil {
		return numbers
	}
	b.Unpack(t.Keys...)
	keys := t.Run.EvalAll(t.Keys, b)
	numbers, fresh := t.index.add(keys, b.N, &t.Account)
	if len(fresh) == 0 {
		return numbers
	}
	var others eval.Batch
	for c, v := range keys {
		if len(t.like) == c {
			t.like = append(t.like, eval.NewVector(v.Type, 0))
		}
		if !restores(t.like[c]) {
			others.Put(c, v)
		}
	}
	if others.Cols != nil {
		t.keys.Append(others.Pick(fresh), &t.Account)
	}
	t.extend(len(fresh))
	return numbers
}

func (t *groups) extend(groups int) {
	for _, c := range t.calls {
		t.Grow(c.Extend(t.Run, groups))
	}
}

func (t *groups) add(all *eval.Batch, groupOf []int32) {
	for k, c := range t.Calls {
		b, numbers := all, groupOf
		if b.Unpack(c.Filter); c.Filter != nil && !alwaysPresent(c.Filter, b) {
			if rows := t.Run.Passing([]*eval.Expr{c.Filter}, b); len(rows) < b.N {
				b.Unpack(c.Inputs()...)
				b, numbers = b.Only(eval.ColumnsOf(c.Inputs()...)).Pick(rows), eval.PickFrom(numbers, rows, 0)
			}
		}
		if bytes, ok := t.Run.AddInPlace(t.calls[k], c, numbers, b, len(t.Keys) == 0); ok {
			t.Grow(bytes)
			continue
		}
		inputs := c.Inputs()
		b.Unpack(inputs...)
		args := t.Run.EvalAll(inputs, b)
		if c.Distinct {
			_, rows := t.seen[k].add(append([]*eval.Vector{vectorOf(numbers)}, args[:len(c.Args)]...), b.N, &t.Account)
			args, numbers = (&eval.Batch{N: b.N, Cols: args}).Pick(rows).Cols, eval.PickFrom(numbers, rows, 0)
		}
		if bytes := t.calls[k].Add(numbers, args); bytes != 0 {
			t.Grow(bytes)
		}
	}
}

// alwaysPresent reports whether a condition is IS NOT NULL of a column without NULLs, as in the partial step of last.
func alwaysPresent(e *eval.Expr, b *eval.Batch) bool {
	if e.Op != "NOT" || e.Args[0].Op != "is_null" {
		return false
	}
	column := e.Args[0].Args[0]
	return column.Op == eval.OpColumn && eval.ClassOf(column.Type) != eval.Strings && !b.Cols[column.Index].HasNulls()
}

// results gives the groups that are in memory, and then forgets them.
func (t *groups) results(yield func(*eval.Batch) bool) bool {
	for at, step := 0, t.Run.StepRows(); at < t.index.len(); at += step {
		t.Run.Checkpoint()
		to := min(at+step, t.index.len())
		keys := make([]*eval.Vector, len(t.Keys))
		for c, like := range t.like {
			if restores(like) {
				keys[c] = t.index.column(c, like, at, to)
			} else {
				keys[c] = t.keys.Cols[c].Slice(at, to)
			}
		}
		if !t.Run.DeliverPart(t.batch(keys, at, to), yield) {
			return false
		}
	}
	t.index, t.keys, t.calls, t.seen = index{}, eval.Batch{}, nil, nil
	t.Free()
	return true
}

func (t *groups) batch(keys []*eval.Vector, from, to int) *eval.Batch {
	out := &eval.Batch{N: to - from}
	for i, c := range t.As {
		out.Put(c, keys[i])
	}
	for k, c := range t.Calls {
		v := eval.NewVector(c.As.Type, out.N)
		t.calls[k].Results(v, from)
		out.Put(c.As.Index, v)
	}
	return out
}

func (t *groups) spilledResults(yield func(*eval.Batch) bool) bool {
	if t.later == nil {
		return true
	}
	for _, part := range t.later.finish() {
		if part.n > 0 && !t.fold(t.Run, part.rows, t.level+1, yield) {
			return false
		}
	}
	return true
}
