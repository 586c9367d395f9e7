package operators

import "slices"

// Group folds the rows of equal keys. When memory is tight the groups that it has go on, and the rows of others are spilled and folded afterwards.
type Group struct {
	Input Node
	Keys  []*Expr
	As    []int // the keys' columns
	Calls []*Call
	// Seed, if not nil, gives keys that are groups even without rows: One, where there is no GROUP BY.
	Seed Node
	// BeyondSeed says that the rows may have other keys than those of Seed.
	BeyondSeed bool
}

// Call is a call of an aggregate or window function.
type Call struct {
	Name     string
	Args     []*Expr
	Order    []Order
	Filter   *Expr
	Distinct bool
	As       *Expr
}

// inputs are the arguments, then the keys of their order.
func (c *Call) inputs() []*Expr { return slices.Concat(c.Args, keysOf(c.Order)) }

// keepsNulls reports whether the aggregate takes rows whose argument is NULL.
func (c *Call) keepsNulls() bool { return c.Name == "array_agg" }

// Equal reports whether two calls give the same.
func (c *Call) Equal(o *Call) bool {
	return c.Name == o.Name && c.Distinct == o.Distinct && c.Filter.Equal(o.Filter) && slices.EqualFunc(c.Args, o.Args, (*Expr).Equal) &&
		slices.EqualFunc(c.Order, o.Order, func(a, b Order) bool { return a.By.Equal(b.By) && a.Desc == b.Desc && a.NullsFirst == b.NullsFirst })
}

// Shape implements Node.
func (g *Group) Shape() Shape {
	s := Shape{Inputs: []*Node{&g.Input}, Exprs: g.Keys, Makes: SetOf(g.As...), Closed: true}
	for _, c := range g.Calls {
		s.Reads, s.Makes = s.Reads.Or(ColumnsOf(append(c.inputs(), c.Filter)...)), s.Makes.Or(c.As.columns)
	}
	return s
}

// Explain implements Explainer.
func (g *Group) Explain(*Run, Set) string {
	line := "Group by (" + List(g.Keys) + ")"
	for _, c := range g.Calls {
		line += ", " + c.As.Name
	}
	return line
}

// Rows implements Node.
func (g *Group) Rows(x *Run, need Set, yield func(*Batch) bool) {
	g.fold(x, x.Rows(g.Input, below(g, need)), 0, yield)
}

// groups are those that are in memory.
type groups struct {
	account
	*Group
	index  index
	keys   Batch
	states [][]state // of each call, for each group
	seen   []index   // of each call with DISTINCT
}

func (g *Group) fold(x *Run, rows Rows, level int, yield func(*Batch) bool) bool {
	t := &groups{account: account{x: x}, Group: g, states: make([][]state, len(g.Calls)), seen: make([]index, len(g.Calls))}
	defer t.free()
	if g.Seed != nil && level == 0 {
		for b := range x.Rows(g.Seed, ColumnsOf(g.Keys...)) {
			t.enter(b)
		}
	}
	later, full := x.newPartitions(), false
	for b := range rows {
		if full = full || (g.Seed == nil || g.BeyondSeed) && t.tight(); !full {
			t.add(b, t.enter(b))
			continue
		}
		numbers := t.index.find(x.evalAll(g.Keys, b), b.N)
		known := slices.DeleteFunc(upTo(b.N), func(i int32) bool { return numbers[i] < 0 })
		t.add(b.pick(known), pick(numbers, known, 0))
		b = b.pick(slices.DeleteFunc(upTo(b.N), func(i int32) bool { return numbers[i] >= 0 }))
		later.add(b, x.evalAll(g.Keys, b), maxLevels+level)
	}
	if !t.results(yield) {
		return false
	}
	t.free()
	*t = groups{account: t.account}
	for _, part := range later {
		if part.n > 0 && !g.fold(x, part.rows, level+1, yield) {
			return false
		}
	}
	return true
}

// enter gives each row's group.
func (t *groups) enter(b *Batch) []int32 {
	keys := t.x.evalAll(t.Keys, b)
	numbers, fresh := t.index.add(keys, b.N, &t.account)
	t.keys.keep((&Batch{b.N, keys}).pick(fresh), &t.account)
	for i, c := range t.Calls {
		f := folds[c.Name]
		t.grow(f.bytes * len(fresh))
		if have := t.states[i]; len(have)+len(fresh) > cap(have) {
			t.states[i] = grown(t.x, have, max(len(have), len(fresh)))
		}
		if c.Name == "sum" || c.Name == "avg" { // the commonest, of which there may be millions: one allocation
			sums := slices.Repeat([]sum{{mean: c.Name == "avg"}}, len(fresh))
			for j := range sums {
				t.states[i] = append(t.states[i], &sums[j])
			}
			continue
		}
		for range fresh {
			t.states[i] = append(t.states[i], f.begin(t.x, c))
		}
	}
	return numbers
}

func (t *groups) add(all *Batch, groupOf []int32) {
	for k, c := range t.Calls {
		b, numbers := all, groupOf
		if c.Filter != nil {
			rows := t.x.passing([]*Expr{c.Filter}, b)
			b, numbers = b.only(ColumnsOf(c.inputs()...)).pick(rows), pick(numbers, rows, 0)
		}
		args := t.x.evalAll(c.inputs(), b)
		if c.Distinct {
			_, rows := t.seen[k].add(append([]*Vector{vectorOf(numbers)}, args[:len(c.Args)]...), b.N, &t.account)
			args, numbers = (&Batch{b.N, args}).pick(rows).Cols, pick(numbers, rows, 0)
		}
		states, required := t.states[k], args[:len(c.Args)]
		if c.Name == "count" && len(required) == 0 && len(states) == 1 {
			*states[0].(*counter) += counter(len(numbers))
			continue
		}
		if c.Name == "count" {
			for i, g := range numbers {
				*states[g].(*counter) += counter(truth(len(required) == 0 || !required[0].Null[i]))
			}
			continue
		}
		if c.keepsNulls() {
			required = []*Vector{NewVector(boolean, len(numbers))}
		}
		t.grow(addRows(states, numbers, args, required))
	}
}

// addRows leaves out those with a NULL that is required not to be, and says how many more bytes the states take.
func addRows(states []state, numbers []int32, args, required []*Vector) (bytes int) {
	null := required[0].Null
	for i, g := range numbers {
		if !null[i] && !anyNull(required[1:], i) {
			bytes += states[g].add(args, i)
		}
	}
	return bytes
}

func (t *groups) results(yield func(*Batch) bool) bool {
	at := 0
	return t.x.inSteps(&t.keys, func(keys *Batch) bool {
		out := &Batch{N: keys.N}
		for i, c := range t.As {
			out.Put(c, keys.Cols[i])
		}
		for k, c := range t.Calls {
			v := NewVector(c.As.Type, keys.N)
			for i := range keys.N {
				t.states[k][at+i].result(v, i)
			}
			out.Put(c.As.Index, v)
		}
		at += keys.N
		return yield(out)
	})
}
