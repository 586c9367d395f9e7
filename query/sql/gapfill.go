package sql

import (
	"slices"
	"strings"
	"unicode"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

const gapfillName = "time_bucket_gapfill"

// gapfill is a block's call of time_bucket_gapfill.
type gapfill struct {
	bucket *eval.Expr   // the call of time_bucket that it stands for
	limits []*eval.Expr // from its start and finish; see operators.GapFill
}

func init() {
	constructs[gapfillName] = (*block).bucketWithoutGaps
	constructs["locf"], constructs["interpolate"] = (*block).fill, (*block).fill
}

func (k *block) bucketWithoutGaps(e *syntax.Expr) *eval.Expr {
	if takes(e.Text, len(e.Args), 2, 5); e.Over != nil || e.Distinct || e.Order != nil || e.Filter != nil {
		eval.FailAs(sqlstate.WrongObjectType, "%s does not accept OVER, DISTINCT, ORDER BY or FILTER", e.Text)
	}
	args := k.exprs(e.Args)
	k.at = e.At
	n := 2
	if len(args) == 5 || len(args) > 2 && k.isZone(args[2]) {
		n = 3
	}
	g := &gapfill{bucket: k.function("time_bucket", slices.Clone(args[:n])...)}
	for i, limit := range args[n:] {
		if !k.fits(limit, g.bucket.Type) {
			eval.FailAs(sqlstate.DatatypeMismatch, "the start and finish of %s must be of type %s",
				e.Text, eval.TypeName(g.bucket.Type))
		}
		g.limits = append(g.limits, eval.Compare([]string{">=", "<"}[i], g.bucket.Args[1], k.convert(limit, g.bucket.Type)))
	}
	if !g.bucket.Args[0].Fixed() || n == 3 && !g.bucket.Args[2].Fixed() ||
		slices.ContainsFunc(g.limits, func(l *eval.Expr) bool { return !l.Args[1].Fixed() }) {
		eval.FailAs(sqlstate.FeatureNotSupported, "the width, time zone, start and finish of %s must be the same for all rows", e.Text)
	}
	if was := k.gapfill; was != nil && (!was.bucket.Equal(g.bucket) || !slices.EqualFunc(was.limits, g.limits, (*eval.Expr).Equal)) {
		eval.FailAs(sqlstate.FeatureNotSupported, "all calls of %s in a SELECT must have the same arguments", e.Text)
	}
	k.gapfill = g
	return g.bucket
}

// isZone tells a time zone from a start, which is also written as a string. A parameter without a type is a start.
func (k *block) isZone(e *eval.Expr) bool {
	if !k.loose[e] {
		return e.Type.IsText()
	}
	if e.Op != eval.OpValue || e.Value.Null[0] {
		return false
	}
	name := e.Value.S[0]
	isTime := !eval.Fails(func() { eval.Parse(eval.Timestamptz, name) })
	return !isTime && strings.IndexFunc(name, unicode.IsLetter) == 0
}

// fill binds locf and interpolate. They are window functions, whose window is the series of time_bucket_gapfill unless
// OVER names another.
func (k *block) fill(e *syntax.Expr) *eval.Expr {
	if k.countPart(); k.clause != overWindows {
		eval.FailAs(sqlstate.WindowingError, "%s is allowed only in the select list and ORDER BY, "+
			"and not inside a window function or aggregate", e.Text)
	}
	if e.Distinct || e.Order != nil || e.Filter != nil {
		eval.FailAs(sqlstate.WrongObjectType, "%s does not accept DISTINCT, ORDER BY or FILTER", e.Text)
	}
	defer k.enter(k.enter(overGroups))
	args, w := k.exprs(e.Args), &operators.Window{Unit: "rows"}
	if k.at = e.At; e.Text == "locf" {
		takes(e.Text, len(args), 1, 2)
		args = k.alike(append(args, eval.Constant(k.settle(args[0]).Type, nil))[:2]...)
	} else {
		k.overload(e.Text, [][]*types.Type{{double}}, args)
	}
	w.Call = &eval.Call{Name: e.Text, Args: args, As: k.columnFor(k.title(e), args[0].Type, args...)}
	k.later = append(k.later, w)
	if e.Over == nil {
		k.fills = append(k.fills, w)
		return w.Call.As
	}
	over := k.based(*e.Over)
	if k.at = e.At; over.Unit != "" || len(over.Order) == 0 {
		eval.FailAs(sqlstate.WindowingError, "the window of %s requires an ORDER BY, and has no frame", e.Text)
	}
	for _, p := range over.Partition {
		w.Partition = append(w.Partition, k.settle(k.expr(p)))
	}
	k.orderFill(w, k.orders(over.Order))
	return w.Call.As
}

// orderFill sets the order of locf or interpolate. The second measures distances in it.
func (b *binder) orderFill(w *operators.Window, order []eval.Order) {
	if w.Order = order; w.Call.Name != "interpolate" {
		return
	}
	time := order[0].By
	switch isNumber := eval.IsNumber(time.Type); {
	case len(order) > 1 || !isNumber && (!eval.IsTime(time.Type) || time.Type.Kind == types.Duration):
		eval.FailAs(sqlstate.WindowingError, "the window of interpolate must be ordered by one time or number")
	case isNumber && eval.ClassOf(time.Type) != eval.Ints:
		time = b.convert(time, double)
	}
	w.Call.Args = append(w.Call.Args, time)
}

// fillGaps adds the missing buckets above the block's groups, if it asks for that.
func (k *block) fillGaps(keys []*eval.Expr, sets int) {
	g := k.gapfill
	if g == nil {
		if k.fills != nil {
			eval.FailAs(sqlstate.WindowingError, "%s requires either GROUP BY %s(…) or OVER (ORDER BY …)",
				k.fills[0].Call.Name, gapfillName)
		}
		return
	}
	at := slices.IndexFunc(keys, g.bucket.Equal)
	if at < 0 || sets > 1 {
		eval.FailAs(sqlstate.GroupingError, "%s must be an item of GROUP BY, without grouping sets", gapfillName)
	}
	n := &operators.GapFill{Input: k.node, Bucket: k.columns[k.group.As[at]], Width: g.bucket.Args[0], Column: k.columnAt}
	if len(g.bucket.Args) > 2 {
		n.Zone = g.bucket.Args[2]
	}
	n.Limits = append(k.limitsOf(g.bucket.Args[1]), g.limits...)
	for i := range keys {
		if i != at {
			n.Series = append(n.Series, k.columns[k.group.As[i]])
		}
	}
	for _, w := range k.fills {
		w.Partition = slices.Clone(n.Series)
		k.orderFill(w, []eval.Order{{By: n.Bucket}})
	}
	k.node = n
}

// limitsOf returns the conditions of WHERE that compare a bucket's time with a fixed value, in the type of that time.
func (k *block) limitsOf(time *eval.Expr) (limits []*eval.Expr) {
	for _, e := range k.conditions {
		if mirrored[e.Op] == "" {
			continue
		}
		op, own, limit := e.Op, e.Args[0], e.Args[1]
		if own.Fixed() {
			op, own, limit = mirrored[op], limit, own
		}
		if !limit.Fixed() {
			continue
		}
		if isFractionOf(own, time) {
			limits = append(limits, k.wholeLimits(op, own, limit)...)
		}
		if !widenedFrom(own).Equal(widenedFrom(time)) {
			continue
		}
		if limit.Type.Kind == types.Date && op == ">" {
			op, limit = ">=", k.function("+", limit, eval.Integer(1))
		}
		limits = append(limits, eval.Compare(op, time, k.convert(limit, time.Type)))
	}
	return limits
}

// isFractionOf reports whether an expression is an integer time that a comparison has cast to a type with fractions.
func isFractionOf(e, time *eval.Expr) bool {
	return e.Op == eval.OpCast && eval.IsNumber(e.Type) && eval.ClassOf(e.Type) != eval.Ints &&
		time.Type.Kind == types.Bigint && widenedFrom(e.Args[0]).Equal(widenedFrom(time))
}

// wholeLimits rounds a limit to the whole numbers that let the same integers pass.
func (k *block) wholeLimits(op string, time, limit *eval.Expr) []*eval.Expr {
	if op == "=" {
		return append(k.wholeLimits(">=", time, limit), k.wholeLimits("<=", time, limit)...)
	}
	rounding := "floor"
	if op == ">=" || op == "<" {
		rounding = "ceil"
	}
	return []*eval.Expr{eval.Compare(op, time, k.convert(k.function(rounding, limit), time.Type))}
}

// widenedFrom removes the casts to timestamps and bigints that a call or a comparison has put around a time.
func widenedFrom(e *eval.Expr) *eval.Expr {
	for e.Op == eval.OpCast && eval.ClassOf(e.Args[0].Type) == eval.Ints &&
		(e.Type.Kind == types.Timestamp && eval.IsTime(e.Args[0].Type) ||
			e.Type.Kind == types.Bigint && eval.IsNumber(e.Args[0].Type)) {
		e = e.Args[0]
	}
	return e
}
