package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// Shuffle describes how an operator can run on partitions of its inputs, because rows of different keys never meet in
// it. The operator is a Join, a Group or a Window. The tree does not contain the Shuffle: whether one pays is decided
// as the operator runs.
type Shuffle struct {
	Number int // in Statement.Shuffles
	Of     operators.Node
	Inputs []operators.Node
	Keys   []*eval.Expr // of a join: the two sides of each equality, one after the other

	// top is Of, or the highest of the filters and the top-N above it. A partition goes through them where it is
	// computed, so that fewer rows travel. They run again on the rows of all partitions.
	top   operators.Node
	reads eval.Set // by Of, and by the windows between Of and its input
}

// Stage is one round of a shuffle. A join of more than two large inputs has several.
type Stage struct {
	// Inputs are places in Shuffle.Inputs. The first is -1 for the result of the stage before.
	Inputs []int
	// Keys are places in Shuffle.Keys, by which the first inputs are partitioned. Each partition reads all of the others.
	Keys [][]int
}

// findShuffles lists those of a tree. top is the highest operator that would run with n on each partition, and early
// says that the consumer may want only the first rows, for which a shuffle would make all.
func (b *binder) findShuffles(n, top operators.Node, early bool, seen map[operators.Node]bool) {
	if b.check(); seen[n] {
		return
	}
	seen[n] = true
	if top == nil {
		top = n
	}
	var above operators.Node
	switch n := n.(type) {
	case *operators.Limit:
		early = true
	case *operators.Sort:
		if early = false; n.Top != nil && n.Top.Count != nil && n.Top.Per == nil && !volatile(n.Shape().Exprs...) {
			above = n
		}
	case *operators.Filter, *operators.Project:
		if rowByRow(n) && n.Shape().Hides.Empty() {
			above = top
		}
	case *operators.Group:
		if early = false; n.Seed == nil && !slices.ContainsFunc(n.Calls, staysHere) {
			b.addShuffle(&Shuffle{Of: n, Inputs: []operators.Node{n.Input}, Keys: n.Keys, top: top, reads: n.Shape().Uses()})
		}
	case *operators.Window:
		early = false
		b.addWindows(n, top)
	case *Join:
		if early = early && n.Group == nil; !early {
			b.addJoin(n)
		}
	}
	shape := n.Shape()
	for _, in := range shape.Inputs {
		b.findShuffles(*in, above, early, seen)
	}
	if shape.Aside != nil {
		apply, _ := n.(*operators.Apply)
		b.findShuffles(shape.Aside, nil, apply != nil && apply.Test == operators.Exists && apply.Domain == nil, seen)
	}
}

func volatile(list ...*eval.Expr) bool {
	return slices.ContainsFunc(list, func(e *eval.Expr) bool { return e != nil && e.Volatile() })
}

// staysHere reports whether a call is volatile, or shows the order in which its rows came.
func staysHere(c *eval.Call) bool {
	return c.User != nil && !c.User.Combines() ||
		volatile(c.Args...) || volatile(c.Filter) || (c.Name == "array_agg" || c.Name == "string_agg") && c.Order == nil ||
		slices.ContainsFunc(c.Order, func(o eval.Order) bool { return o.By.Volatile() })
}

// rowByRow reports whether an operator gives the same for a row on any node, whatever the other rows are.
func rowByRow(n operators.Node) bool {
	switch n.(type) {
	case *operators.Filter, *operators.Project:
		return !volatile(n.Shape().Exprs...)
	}
	return false
}

func belowRowByRow(n operators.Node) operators.Node {
	for rowByRow(n) {
		n = *n.Shape().Inputs[0]
	}
	return n
}

func (b *binder) addShuffle(s *Shuffle) {
	_, isJoin := s.Of.(*Join)
	if len(s.Keys) == 0 || volatile(s.Of.Shape().Exprs...) || !isJoin && s.Paged(0) == nil {
		return
	}
	s.Number = len(b.Shuffles)
	b.Shuffles = append(b.Shuffles, s)
}

// addWindows adds one shuffle for a window and those right below it that have the same PARTITION BY.
func (b *binder) addWindows(first *operators.Window, top operators.Node) {
	s := &Shuffle{Of: first, Keys: first.Partition, top: top}
	for w := first; w != nil; {
		shape := w.Shape()
		if volatile(shape.Exprs...) || volatile(w.Start.Offset, w.End.Offset) || staysHere(w.Call) ||
			!slices.EqualFunc(w.Partition, s.Keys, (*eval.Expr).Equal) {
			return
		}
		s.Inputs, s.reads = []operators.Node{w.Input}, s.reads.Or(shape.Uses())
		w, _ = w.Input.(*operators.Window)
	}
	b.addShuffle(s)
}

func (b *binder) addJoin(j *Join) {
	shape := j.Shape()
	s := &Shuffle{Of: j, reads: shape.Uses()}
	for _, in := range shape.Inputs {
		s.Inputs = append(s.Inputs, *in)
	}
	for _, e := range shape.Exprs {
		if e.Op == "=" || e.Op == eval.OpSame {
			s.Keys = append(s.Keys, e.Args...)
		}
	}
	b.addShuffle(s)
}

// ShuffleOf returns nil for an operator that cannot be shuffled.
func (s *Statement) ShuffleOf(n operators.Node) *Shuffle {
	for _, shuffle := range s.Shuffles {
		if shuffle.Of == n {
			return shuffle
		}
	}
	return nil
}

// Paged returns the Scan or Join whose tasks can compute an input page by page, or nil.
func (s *Shuffle) Paged(input int) operators.Node {
	if bottom := belowRowByRow(s.Inputs[input]); reductionOf(bottom) != nil {
		return bottom
	}
	return nil
}

// InputOver returns an input as it is computed from some rows of Paged.
func (s *Shuffle) InputOver(input int, page operators.Node) operators.Node {
	return replaced(s.Inputs[input], s.Paged(input), page)
}

// Over returns the Group or Window with another input.
func (s *Shuffle) Over(input operators.Node) operators.Node {
	return replaced(s.Of, s.Inputs[0], input)
}

// replaced copies a chain of operators down to old, and puts another operator in the place of that.
func replaced(n, old, fresh operators.Node) operators.Node {
	if n == old {
		return fresh
	}
	switch of := n.(type) {
	case *operators.Project:
		n = new(*of)
	case *operators.Filter:
		n = new(*of)
	case *operators.Sort:
		n = new(*of)
	case *operators.Group:
		n = new(*of)
	case *operators.Window:
		n = new(*of)
	default:
		eval.Failf("a shuffle cannot run %T", n)
	}
	input := n.Shape().Inputs[0]
	*input = replaced(*input, old, fresh)
	return n
}

// inner returns nil unless the operator is an inner join.
func (s *Shuffle) inner() *operators.Join {
	if j, ok := s.Of.(*Join); ok {
		inner, _ := j.Of.(*operators.Join)
		return inner
	}
	return nil
}

// Carried returns the columns of an input that the operator needs.
func (s *Shuffle) Carried(input int, need eval.Set) eval.Set {
	return need.Or(s.reads).And(operators.Outputs(s.Inputs[input]))
}

// CarriedOn returns those of the columns of a stage's inputs that later stages need.
func (s *Shuffle) CarriedOn(have, need eval.Set) eval.Set {
	shape := s.Of.Shape()
	_, undecided := within(shape.Exprs, have)
	return need.Or(shape.Reads).Or(eval.ColumnsOf(undecided...)).And(have)
}

// Divisible reports whether the rows of one key of a stage's input may be computed in several parts, if each part has
// all of that key's rows of the other inputs.
func (s *Shuffle) Divisible(place int) bool {
	j, isJoin := s.Of.(*Join)
	if !isJoin {
		return false
	}
	outer, isOuter := j.Of.(*operators.OuterJoin)
	return !isOuter || place == 0 && !outer.Full
}

// Part returns the work of a stage for one partition, whose inputs are in the order of Stage.Inputs.
func (s *Shuffle) Part(inputs []operators.Node, largest int, last bool) operators.Node {
	j, isJoin := s.Of.(*Join)
	if !isJoin {
		return replaced(s.top, s.Inputs[0], inputs[0])
	}
	of := j.Of
	if inner := s.inner(); inner != nil {
		inner = new(*inner)
		inner.Inputs = inputs
		inner.On, _ = within(inner.On, operators.Outputs(inner))
		of = inner
	}
	if !last {
		return of.Over(inputs, largest)
	}
	return j.finish(of.Over(inputs, largest))
}

// Accepts reports whether a stage can have inputs with these columns.
func (s *Shuffle) Accepts(inputs []eval.Set, last bool) bool {
	if inner := s.inner(); inner != nil {
		var have eval.Set
		for _, columns := range inputs {
			have = have.Or(columns)
		}
		return len(inputs) >= 2 && len(inputs) <= len(s.Inputs) && (!last || s.Of.Shape().Reads.And(operators.Outputs(inner)).In(have))
	}
	if len(inputs) != len(s.Inputs) {
		return false
	}
	for i, columns := range inputs {
		if !s.Carried(i, nil).In(columns) {
			return false
		}
	}
	return true
}

// Stages plans the shuffle, or returns nil if an input that is not small has no key. rows estimates each input.
func (s *Shuffle) Stages(rows []float64, small []bool) []Stage {
	if _, isJoin := s.Of.(*Join); !isJoin {
		all := make([]int, len(s.Keys))
		for i := range all {
			all[i] = i
		}
		return []Stage{{Inputs: []int{0}, Keys: [][]int{all}}}
	}
	if s.inner() != nil {
		return s.innerStages(rows, small)
	}
	if keys := s.link(operators.Outputs(s.Inputs[0]), 1); keys != nil {
		return []Stage{{Inputs: []int{0, 1}, Keys: keys}}
	}
	return nil
}

// innerStages begins with the largest input. Each stage adds one large input, and the small ones that it has keys for.
func (s *Shuffle) innerStages(rows []float64, small []bool) (stages []Stage) {
	first := slices.Index(rows, slices.Max(rows))
	have, joined := operators.Outputs(s.Inputs[first]), make([]bool, len(rows))
	joined[first] = true
	add := func(i int) {
		last := &stages[len(stages)-1]
		last.Inputs, have, joined[i] = append(last.Inputs, i), have.Or(operators.Outputs(s.Inputs[i])), true
	}
	for ; ; first = -1 {
		next := s.nextInput(have, rows, func(i int) bool { return !joined[i] && !small[i] })
		if next < 0 {
			break
		}
		stages = append(stages, Stage{Inputs: []int{first}, Keys: s.link(have, next)})
		for ; next >= 0; next = s.nextInput(have, rows, func(i int) bool { return !joined[i] && small[i] }) {
			add(next)
		}
	}
	for i := range rows {
		if !joined[i] {
			if stages == nil || !small[i] {
				return nil
			}
			add(i)
		}
	}
	return stages
}

// nextInput chooses among the inputs that have a key for some columns, or returns -1. An input that is joined by its
// partition key comes first, as it is unlikely to multiply the rows, and then the smallest.
func (s *Shuffle) nextInput(have eval.Set, rows []float64, allowed func(int) bool) int {
	best, bestByKey := -1, false
	for i := range s.Inputs {
		if !allowed(i) {
			continue
		}
		keys := s.link(have, i)
		if keys == nil {
			continue
		}
		if byKey := s.byPartitionKey(i, keys[1]); best < 0 || byKey && !bestByKey || byKey == bestByKey && rows[i] < rows[best] {
			best, bestByKey = i, byKey
		}
	}
	return best
}

func (s *Shuffle) byPartitionKey(input int, keys []int) bool {
	bottom, over := below(s.Inputs[input])
	scan, ok := bottom.(*Scan)
	if !ok {
		return false
	}
	for _, c := range scan.Table.PartitionKey {
		if !slices.ContainsFunc(keys, func(k int) bool { return scan.isColumn(over(s.Keys[k])[0], c) }) {
			return false
		}
	}
	return true
}

// link returns the keys over some columns and the keys over an input that have to be equal, or nil.
func (s *Shuffle) link(have eval.Set, input int) [][]int {
	over := func(key int, columns eval.Set) bool {
		used := eval.ColumnsOf(s.Keys[key])
		return !used.Empty() && used.In(columns)
	}
	var ours, theirs []int
	columns := operators.Outputs(s.Inputs[input])
	for k := range s.Keys {
		if other := k ^ 1; over(k, have) && over(other, columns) {
			ours, theirs = append(ours, k), append(theirs, other)
		}
	}
	if ours == nil {
		return nil
	}
	return [][]int{ours, theirs}
}
