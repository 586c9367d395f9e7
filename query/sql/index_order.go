package sql

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// InOrder lies below an operator that needs only the first rows in some order. It gives at least those, in any order.
//
// It runs its input for one band of a sorted index after the other, until it has enough rows. A band is read like any span
// of the index, so replicas, snapshots and transactions need know nothing of order. If the rows don't come, it runs the
// whole input instead.
type InOrder struct {
	Input operators.Node
	Scan  *Scan
	top   *operators.Limit
	ends  []End
}

// End is an order whose first rows are needed.
type End struct {
	Order []eval.Order // over the columns of the scan; nil: any rows will do
	// Extreme, unless it is nil, is the column with the min or max of Order. The first row in which it is not NULL is enough.
	Extreme *eval.Expr
}

// Walk is how an index gives the rows of an End.
type Walk struct {
	End
	Index   *plan.Sorted
	Spans   []plan.Span // each may have all of the first rows
	Reverse bool
	Wanted  int
	AnyTied bool    // any of the rows with one term will do
	Filters bool    // the scan has conditions, and the index uses none of them
	Rival   float64 // the entries that the scan reads by another index, or +Inf
}

// Shape implements operators.Node.
func (n *InOrder) Shape() operators.Shape {
	s := operators.Shape{Inputs: []*operators.Node{&n.Input}}
	for _, end := range n.ends {
		s.Reads = s.Reads.Or(eval.ColumnsOf(end.Extreme))
	}
	return s
}

// Rows implements operators.Node.
func (n *InOrder) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	if cluster, ok := x.Source.(Cluster); ok {
		cluster.InOrder(x, n, need.Or(n.Shape().Reads), yield)
	} else {
		operators.RowsOf(x, n.Input, need)(yield)
	}
}

// Seeks tells a join whether it finds its rows by key or index.
func (n *InOrder) Seeks(x *eval.Run) bool { return n.Walks(x) != nil || n.Scan.Seeks(x) }

// inIndexOrder puts an InOrder above a tree, if the tree gives for each row of some scan what it gives whatever the others are.
// A group does so if it has the scan's primary key among its keys.
func inIndexOrder(at *operators.Node, top *operators.Limit, end End) {
	var groupings [][]*eval.Expr
	through := func(as []int, values []*eval.Expr) {
		for i := range end.Order {
			end.Order[i].By = substitute(end.Order[i].By, as, values)
		}
		for _, keys := range groupings {
			for i := range keys {
				keys[i] = substitute(keys[i], as, values)
			}
		}
	}
	end.Order = slices.Clone(end.Order)
	for n := *at; n != nil && !volatile(n.Shape().Exprs...); n = leadingInput(n, end.Order) {
		g, _ := n.(*operators.Group)
		if r := reductionOf(n); r != nil {
			g = r.Group
		}
		if g != nil {
			if through(g.As, g.Keys); g.Seed != nil || volatile(g.Keys...) {
				return
			}
			groupings = append(groupings, slices.Clone(g.Keys))
		}
		switch p := n.(type) {
		case *Scan:
			if !slices.ContainsFunc(groupings, p.lacksKey) {
				p.readInOrder(at, top, end)
			}
			return
		case *operators.Project:
			through(p.As, p.Exprs)
		}
	}
}

// lacksKey reports whether a column of the primary key is not among some expressions.
func (s *Scan) lacksKey(list []*eval.Expr) bool {
	return slices.ContainsFunc(s.Table.Key(), func(c *schema.Column) bool {
		return !slices.ContainsFunc(list, func(e *eval.Expr) bool { return s.isColumn(e, c) })
	})
}

// leadingInput returns the input that has the first key of an order, if each row of the operator has one row of it.
func leadingInput(n operators.Node, order []eval.Order) operators.Node {
	inputs := n.Shape().Inputs
	if j, ok := n.(*Join); ok {
		if isVolatile(j) { // its other inputs run again for each band
			return nil
		}
		n = j.Of
	}
	switch n := n.(type) {
	case *operators.Project, *operators.Filter, *operators.Apply, *operators.Lateral, *operators.Group:
	case *operators.Join:
		if order == nil {
			return nil
		}
	case *operators.OuterJoin:
		if inputs = inputs[:1]; n.Full {
			return nil
		}
	default:
		return nil
	}
	for _, in := range inputs {
		if order == nil || order[0].By.Columns().In(operators.Outputs(*in)) {
			return *in
		}
	}
	return nil
}

func (s *Scan) readInOrder(at *operators.Node, top *operators.Limit, ends ...End) {
	if s.sorted != nil && s.inOrder == nil && fault.TopPushdown.Allowed() {
		s.inOrder = &InOrder{Input: *at, Scan: s, top: top, ends: ends}
		*at = s.inOrder
	}
}

// extremesInIndexOrder puts an InOrder between the two steps of a group that has no keys, and only min and max.
func extremesInIndexOrder(final, first *operators.Group) {
	s, ok := final.Input.(*Scan)
	if !ok || len(first.Keys) > 0 || len(first.Calls) == 0 {
		return
	}
	var ends []End
	for _, c := range first.Calls {
		if c.Name != "min" && c.Name != "max" || c.User != nil {
			return
		}
		ends = append(ends, End{Order: []eval.Order{{By: c.Args[0], Desc: c.Name == "max"}}, Extreme: c.As})
	}
	s.readInOrder(&final.Input, &operators.Limit{Count: eval.Integer(1)}, ends...)
}

// Walks returns one for each end, or nil if the whole input has to be read. n may be nil.
func (n *InOrder) Walks(x *eval.Run) (walks []Walk) {
	if n == nil || !fault.KeyLookup.Allowed() || n.top.Wanted(x) >= math.MaxInt32 {
		return nil
	}
	s := n.Scan.withLateConditions(x)
	byKey, fixed := s.byKey(x)
	if byKey != nil && (byKey.First > 0 && len(s.Where) == len(byKey.Where) || fixed == len(s.Table.Key())) {
		return nil
	}
	for _, end := range n.ends {
		w, by := s.walkOf(x, end, byKey != nil)
		if by == nil || by.findsOne() {
			return nil
		}
		// The index of a min or max also leaves out NULL, which is no condition of the scan.
		narrows := len(by.where) > 0 || by.narrowness() > 0 && !by.uses.And(eval.ColumnsOf(s.Where...)).Empty()
		w.Filters = !narrows && byKey == nil && len(s.Where) > 0
		if w.Wanted, w.Rival = max(1, n.top.Wanted(x)), math.Inf(1); byKey == nil {
			if rival := s.byIndex(x, by.uses); rival != nil {
				w.Rival = rival.cost
			}
		}
		if w.Rival <= float64(len(w.Spans)*(2*entriesPerRead+4*w.Wanted)) {
			return nil
		}
		if n.hasNarrowPartner(n.Input) { // the join is likely to leave few rows, and to find them from its other side
			w.Rival = min(w.Rival, float64(len(w.Spans)*(4*entriesPerRead+8*w.Wanted)))
		}
		walks = append(walks, w)
	}
	return walks
}

// hasNarrowPartner reports whether a tree has another scan that compares a key or an indexed column with a value.
func (n *InOrder) hasNarrowPartner(tree operators.Node) bool {
	if s, ok := tree.(*Scan); ok && s != n.Scan {
		return slices.ContainsFunc(s.Where, func(e *eval.Expr) bool {
			finds := func(c *schema.Column) bool {
				return s.isColumn(e.Args[0], c) && (c.Kind == schema.PartitionKey || s.hasIndex(c))
			}
			return (e.Op == "=" || e.Op == eval.OpIn) && e.Args[1].Fixed() && slices.ContainsFunc(s.Table.Columns, finds)
		})
	}
	return slices.ContainsFunc(tree.Shape().Inputs, func(in *operators.Node) bool { return n.hasNarrowPartner(*in) })
}

// walkOf returns the walk of the index that has an order and uses the most conditions, or nil.
func (s *Scan) walkOf(x *eval.Run, end End, byKey bool) (w Walk, by *access) {
	var further []*eval.Expr
	if end.Extreme != nil {
		further = append(further, eval.Not(eval.IsNull(end.Order[0].By)))
	}
	for _, a := range s.accesses(x, further...) {
		reverse, all, ok := a.hasOrder(end.Order)
		if !ok || end.Order == nil && a.narrowness() == 0 || byKey && !s.isWithinPartitions(a) {
			continue
		}
		if by == nil || a.narrowness() > by.narrowness() || a.narrowness() == by.narrowness() && all && !w.AnyTied {
			w, by = Walk{End: end, Index: a.Sorted, Spans: a.spans, Reverse: reverse, AnyTied: all}, a
		}
	}
	return w, by
}

// hasOrder reports whether a row of a span comes after all that have lower terms, or with reverse higher ones. all says
// that rows with one term are tied.
func (a *access) hasOrder(order []eval.Order) (reverse, all, ok bool) {
	next := a.fixed
	for _, o := range order {
		if slices.ContainsFunc(a.parts[:next], func(part *eval.Expr) bool { return alike(o.By, part) }) {
			continue
		}
		if next == len(a.parts) {
			return reverse, false, next > a.fixed
		}
		p := &a.Parts[next]
		if next == a.fixed {
			reverse = o.Desc != p.Desc
		}
		noNulls := next == a.fixed && a.notNull || p.Column != nil && p.Column.Kind < schema.Static
		if !hasOrderOf(o.By, a.parts[next]) || (o.Desc != p.Desc) != reverse || (o.NullsFirst != p.NullsFirst) != reverse && !noNulls ||
			a.weak && next > 0 {
			return false, false, false
		}
		next++
	}
	return reverse, true, true
}
