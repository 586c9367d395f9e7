package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// asOfJoin binds ASOF JOIN. using are the equalities of USING, of which the last one means >=.
func (b *binder) asOfJoin(f *syntax.From, left, right relation, fields []field, using []*eval.Expr, s *scope) relation {
	if dependsOn(right.node, left.node) {
		eval.FailAs(sqlstate.FeatureNotSupported, "the right side of an ASOF JOIN cannot reference its left side")
	}
	on := using
	if n := len(using) - 1; n >= 0 {
		on[n] = b.function(">=", using[n].Args...)
	} else {
		k := b.newBlock(relation{right.node, fields}, s)
		if on = k.conjuncts(k.as(f.On, boolean)); k.node != right.node {
			eval.FailAs(sqlstate.FeatureNotSupported, "the condition of an ASOF JOIN cannot have a subquery")
		}
	}
	j := &operators.AsOfJoin{Left: left.node, Right: right.node, Outer: f.Join == "left", Column: b.columnAt}
	b.at = f.At
	for _, e := range on {
		switch c := leftFirst(e, operators.Outputs(j.Left), operators.Outputs(j.Right)); {
		case c == nil:
			eval.FailAs(sqlstate.FeatureNotSupported, "each condition of an ASOF JOIN must compare its two sides by "+
				"=, >=, >, <= or <; move %s to WHERE or into a subquery", e)
		case c.Op == "=":
			j.Equal = append(j.Equal, c)
		case j.Nearest != nil:
			eval.FailAs(sqlstate.FeatureNotSupported, "an ASOF JOIN may have only one inequality; move %s to WHERE", e)
		default:
			j.Nearest = c
		}
	}
	if j.Nearest == nil {
		eval.FailAs(sqlstate.SyntaxError, "an ASOF JOIN requires an inequality, such as a.at >= b.at")
	}
	if j.Outer {
		markNullable(fields, &j.Right, operators.Outputs(j.Right))
	}
	return relation{j, fields}
}

func (b *binder) columnAt(c int) *eval.Expr { return b.columns[c] }

// leftFirst writes a comparison of two sides with the left one as its first argument. It returns nil for other conditions.
func leftFirst(e *eval.Expr, left, right eval.Set) *eval.Expr {
	isOf := func(side eval.Set, e *eval.Expr) bool { return !e.Fixed() && eval.ColumnsOf(e).In(side) }
	switch {
	case mirrored[e.Op] == "" || e.Volatile():
		return nil
	case isOf(left, e.Args[0]) && isOf(right, e.Args[1]):
		return e
	case isOf(left, e.Args[1]) && isOf(right, e.Args[0]):
		return eval.Compare(mirrored[e.Op], e.Args[1], e.Args[0])
	}
	return nil
}

// pushAsOf moves the conditions on the left side below the join. One on the right side would change which row is the
// nearest, so that side gets only what is known of the equal keys.
func (b *binder) pushAsOf(j *operators.AsOfJoin, where []*eval.Expr) operators.Node {
	left, where := within(where, operators.Outputs(j.Left))
	var keys []int
	var partners []*eval.Expr
	for _, e := range j.Equal {
		if own, other := e.Args[0], e.Args[1]; own.Op == eval.OpColumn && own.Type.Equal(other.Type) {
			keys, partners = append(keys, own.Index), append(partners, other)
		}
	}
	// Another test could fail on a key that the left side does not have.
	tests := slices.DeleteFunc(slices.Clone(left), func(e *eval.Expr) bool {
		return e.Op != eval.OpIn && mirrored[e.Op] == "" ||
			slices.ContainsFunc(e.Args, func(a *eval.Expr) bool { return a.Op != eval.OpColumn && !a.Fixed() })
	})
	right, _ := b.substituted(tests, j.Right, keys, partners)
	j.Left, j.Right = b.push(j.Left, left), b.push(j.Right, right)
	return filter(j, where...)
}
