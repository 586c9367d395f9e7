package sql

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// merges says which aggregate puts the results of another together.
var merges = map[string]string{
	"count": "sum", "sum": "sum", "avg": "sum", "min": "min", "max": "max", "bool_and": "bool_and", "bool_or": "bool_or",
	"any_value": "any_value", eval.SumOfIntervals: eval.SumOfIntervals, eval.AvgOfIntervals: eval.SumOfIntervals,
}

// extremeOf says which aggregate gives the key of the row that another one picks.
var extremeOf = map[string]string{"min_by": "min", "max_by": "max"}

func unmergeable(c *eval.Call) bool {
	return c.Distinct || merges[c.Name] == "" && extremeOf[c.Name] == "" && (c.User == nil || !c.User.Combines())
}

// inTwoSteps has each page of a scan or join grouped where it is read, and the groups of all pages merged.
func (b *binder) inTwoSteps(g *operators.Group) operators.Node {
	bottom, over := below(g.Input)
	page := reductionOf(bottom)
	if page == nil || slices.ContainsFunc(g.Calls, unmergeable) || !fault.AggregatePushdown.Take() {
		return g
	}
	page.Group = &operators.Group{Keys: over(g.Keys...), As: g.As, Partial: true}
	s := b.newSteps(g, page.Group, bottom)
	for _, c := range g.Calls {
		own := *c
		own.Args, own.Filter = over(c.Args...), over(c.Filter)[0]
		s.give(c, s.merged(&own))
	}
	extremesInIndexOrder(s.final, page.Group)
	return s.out
}

// distinctFirst computes aggregates of the DISTINCT values of one expression by grouping by that expression too. Unlike
// a set for each group, that first step can spill, use all cores, and begin where pages are read. nil: it doesn't apply.
func (b *binder) distinctFirst(g *operators.Group) operators.Node {
	var value *eval.Expr
	for _, c := range g.Calls {
		switch {
		case merges[c.Name] == "" || c.Order != nil:
			return nil
		case !c.Distinct:
			if c.Name != "count" && !mergesInAnyOrder(c) {
				return nil
			}
		case c.Filter != nil || len(c.Args) != 1 || value != nil && !value.Equal(c.Args[0]):
			return nil
		default:
			value = c.Args[0]
		}
	}
	if value == nil || g.Seed != nil && len(g.Keys) > 0 || !fault.AggregatePushdown.Take() {
		return nil
	}
	column := b.column(value.String(), value.Type)
	first := &operators.Group{
		Input: g.Input, Keys: append(slices.Clip(g.Keys), value), As: append(slices.Clip(g.As), column.Index),
	}
	s := b.newSteps(g, first, nil)
	for _, c := range g.Calls {
		if c.Distinct {
			s.final.Calls = append(s.final.Calls, &eval.Call{Name: c.Name, Args: []*eval.Expr{column}, As: c.As})
		}
	}
	distinctCalls := s.final.Calls
	s.final.Calls = nil
	for _, c := range g.Calls {
		if !c.Distinct {
			s.give(c, s.merged(c))
		}
	}
	s.final.Input, s.final.Calls = b.inTwoSteps(first), append(s.final.Calls, distinctCalls...)
	return s.out
}

// mergesInAnyOrder reports whether the order of a call's rows leaves no trace in its result.
func mergesInAnyOrder(c *eval.Call) bool {
	if c.Name == "sum" || c.Name == "avg" {
		return eval.ClassOf(c.Args[0].Type) != eval.Floats
	}
	return eval.HasOneForm(c.Args[0].Type)
}

// steps is a GROUP BY that is being cut in two. The first step may have more keys. Call i of the final step merges
// call i of the first.
type steps struct {
	*binder
	first, final *operators.Group
	out          *operators.Project
}

func (b *binder) newSteps(g, first *operators.Group, input operators.Node) *steps {
	final := distinct(input, b.columnsOf(eval.SetOf(g.As...))...)
	final.Seed, final.BeyondSeed = g.Seed, g.BeyondSeed
	return &steps{b, first, final, &operators.Project{Input: final}}
}

func (s *steps) give(c *eval.Call, e *eval.Expr) {
	s.out.Exprs, s.out.As = append(s.out.Exprs, e), append(s.out.As, c.As.Index)
}

// merged returns a call's result in terms of the final step's.
func (s *steps) merged(c *eval.Call) *eval.Expr {
	if c.User != nil {
		return s.splitUser(c)
	}
	switch c.Name {
	case "avg":
		sum := s.split("sum", c)
		if eval.ClassOf(sum.Type) == eval.Ints {
			sum = eval.Cast(sum, decimal)
		}
		e := s.function("/", sum, s.split("count", c))
		if e.Type.Equal(double) {
			e = s.function("+", e, constant(double, "0")) // unlike a sum, a mean is never -0
		}
		return e
	case eval.AvgOfIntervals:
		return s.function("/", s.split(eval.SumOfIntervals, c), s.split("count", c))
	case "min_by", "max_by":
		return s.splitByKey(c)
	case "count":
		return s.function("coalesce", s.split("count", c), eval.Integer(0))
	case "sum":
		if value, offset := withOffset(c.Args[0]); value != nil && len(s.first.Keys) == 0 {
			bare := *c
			bare.Args = []*eval.Expr{value}
			offsets := s.function("*", eval.Cast(offset, decimal), eval.Cast(s.split("count", &bare), decimal))
			sum := eval.Cast(s.split("sum", &bare), decimal)
			return eval.Cast(s.function(c.Args[0].Relabelled().Op, sum, offsets), c.As.Type)
		}
	}
	return eval.Cast(s.split(c.Name, c), c.As.Type)
}

// split adds an aggregate of a call's arguments to both steps, and returns the final step's column.
func (s *steps) split(name string, c *eval.Call) *eval.Expr {
	t := c.As.Type
	switch {
	case name == "count" || name == "sum" && integerBound(c.Args[0]) <= 1<<31:
		t = bigint
	case name == "sum" && eval.ClassOf(t) == eval.Floats:
		t = double
	case name == "sum" && eval.IsNumber(t):
		t = decimal // only the whole sum has to fit
	}
	part := &eval.Call{Name: name, Args: c.Args, Filter: c.Filter}
	if i := slices.IndexFunc(s.first.Calls, part.Equal); i >= 0 {
		return s.final.Calls[i].As
	}
	part.As = s.column(name+"("+eval.List(c.Args)+")", t)
	if name == "sum" && t == bigint && eval.ClassOf(c.As.Type) == eval.Decimals && s.first.Partial {
		t = decimal // more than 2^32 rows may exceed a bigint
	}
	whole := &eval.Call{Name: merges[name], Args: []*eval.Expr{part.As}, As: s.column(part.As.Name, t)}
	s.first.Calls, s.final.Calls = append(s.first.Calls, part), append(s.final.Calls, whole)
	return whole.As
}

// splitByKey adds min_by or max_by to both steps. The first gives the key beside the value.
func (s *steps) splitByKey(c *eval.Call) *eval.Expr {
	value, key := c.Args[0], c.Args[1]
	counts := eval.Not(eval.IsNull(value))
	if c.Filter != nil {
		counts = eval.Form(eval.OpAnd, boolean, c.Filter, counts)
	}
	best := s.split(extremeOf[c.Name], &eval.Call{Args: []*eval.Expr{key}, Filter: counts, As: key})
	partKey := s.first.Calls[slices.IndexFunc(s.final.Calls, func(f *eval.Call) bool { return f.As == best })].As
	part := &eval.Call{Name: c.Name, Args: c.Args, Filter: c.Filter, As: s.column(c.As.Name, c.As.Type)}
	whole := &eval.Call{Name: c.Name, Args: []*eval.Expr{part.As, partKey}, As: s.column(c.As.Name, c.As.Type)}
	s.first.Calls, s.final.Calls = append(s.first.Calls, part), append(s.final.Calls, whole)
	return whole.As
}

// integerBound is the largest magnitude that the type of an integer expression allows, before it was widened.
func integerBound(e *eval.Expr) int64 {
	if eval.ClassOf(e.Type) != eval.Ints {
		return math.MaxInt64
	}
	switch e.Relabelled().Type.Kind {
	case types.Tinyint:
		return 1 << 7
	case types.Smallint:
		return 1 << 15
	case types.Int:
		return 1 << 31
	}
	return math.MaxInt64
}

// withOffset takes apart an integer plus or minus a constant, if no value makes that overflow. Its sum is the integer's
// sum plus or minus the constant times the count, which sums with other constants share.
func withOffset(e *eval.Expr) (value, offset *eval.Expr) {
	e = e.Relabelled()
	if e.Op != "+" && e.Op != "-" || len(e.Args) != 2 || eval.ClassOf(e.Type) != eval.Ints {
		return nil, nil
	}
	value, offset = e.Args[0], e.Args[1].Relabelled()
	if offset.Op != eval.OpValue || offset.Value.Class != eval.Ints || offset.Value.Null[0] {
		return nil, nil
	}
	if room, n := integerBound(e)-integerBound(value), offset.Value.I[0]; n <= -room || n >= room {
		return nil, nil
	}
	return value, offset
}
