package operators

import "github.com/nodedb/nodedb/query/sql/eval"

// Layout has the columns that each operator of a planned tree gives and uses, so that its runs need not derive them
// again. It lacks the operators that a run makes for itself. Immutable.
type Layout map[Node]nodeColumns

type nodeColumns struct{ outputs, uses eval.Set }

// LayoutOf returns the layout of a tree. REQUIRES: the tree no longer changes.
func LayoutOf(root Node) Layout {
	l := Layout{}
	l.add(root)
	return l
}

func (l Layout) add(n Node) {
	if _, known := l[n]; known || n == nil {
		return
	}
	s := n.Shape()
	for _, in := range s.Inputs {
		l.add(*in)
	}
	l.add(s.Aside)
	l[n] = nodeColumns{l.outputs(n), s.Uses()}
}

// layoutOf returns the layout that a run's Source has, or nil.
func layoutOf(x *eval.Run) Layout {
	if planned, ok := x.Source.(interface{ Layout() Layout }); ok {
		return planned.Layout()
	}
	return nil
}

// Outputs are the columns that an operator can give.
func Outputs(n Node) eval.Set { return Layout(nil).outputs(n) }

func (l Layout) outputs(n Node) eval.Set {
	if known, ok := l[n]; ok {
		return known.outputs
	}
	s := n.Shape()
	out := s.Makes
	if !s.Closed {
		for _, in := range s.Inputs {
			out = out.Or(l.outputs(*in))
		}
	}
	return out.Without(s.Hides)
}

// below is what an operator needs of its inputs.
func below(x *eval.Run, n Node, need eval.Set) eval.Set {
	if p, ok := n.(*Project); ok {
		return p.below(need)
	}
	if known, ok := layoutOf(x)[n]; ok {
		return need.Or(known.uses)
	}
	return need.Or(n.Shape().Uses())
}
