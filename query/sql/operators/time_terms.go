package operators

import (
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// timeTerms are the largest monotone parts of some expressions in which a time column occurs. If each has the same
// value at two times, it has that value at all times between them. So then have the expressions, for one series.
type timeTerms struct {
	column *eval.Expr
	terms  []*eval.Expr
	zoned  bool         // one is monotone only while the session's zone keeps its offset
	zones  []*eval.Expr // the names of other zones of which that holds
	inUTC  bool         // one is monotone only if the session's zone is UTC
}

func (t *timeTerms) add(list ...*eval.Expr) {
	for _, e := range list {
		switch {
		case !e.Columns().Has(t.column.Index):
		case !t.monotone(e):
			t.add(e.Args...)
		case !slices.ContainsFunc(t.terms, e.Equal):
			t.terms = append(t.terms, e)
		}
	}
}

// isTime reports whether an expression has another value for each time.
func (t *timeTerms) isTime(e *eval.Expr) bool {
	if e = e.Relabelled(); e.Op == eval.OpCast && !eval.InMillis(e.Type) && e.Type.Kind == types.Timestamp {
		from := e.Args[0].Type
		return from.Kind == types.Timestamp && eval.IsWallClock(from) == eval.IsWallClock(e.Type) && t.isTime(e.Args[0])
	}
	return e.Op == eval.OpColumn && e.Index == t.column.Index
}

// monotone reports whether an expression never falls, or never rises, as the time goes on.
func (t *timeTerms) monotone(e *eval.Expr) bool {
	if e = e.Relabelled(); t.isTime(e) {
		return true
	}
	varies := slices.IndexFunc(e.Args, func(a *eval.Expr) bool { return !a.Fixed() })
	if varies < 0 || eval.ClassOf(e.Type) != eval.Ints ||
		slices.ContainsFunc(e.Args[varies+1:], func(a *eval.Expr) bool { return !a.Fixed() }) {
		return false
	}
	arg := e.Args[varies]
	from, zoned, applies := arg.Type, false, false
	switch e.Op {
	case "<", "<=", ">", ">=":
		applies = true
	case "date_bin":
		applies = varies == 1
	case "timezone":
		return varies == 1 && from.Equal(eval.Timestamptz) && e.Args[0].Type.IsText() && t.inZone(arg, e.Args[0])
	case "time_bucket", "date_trunc":
		if len(e.Args) == 3 {
			return varies == 1 && t.inZone(arg, e.Args[2])
		}
		applies, zoned = varies == 1, e.Op == "date_trunc" && from.Equal(eval.Timestamptz)
	case "+", "-":
		applies = varies == 0 && len(e.Args) == 2 && from.Kind == types.Timestamp && t.shifts(from, e.Args[1])
	case "/":
		applies = varies == 0 && from.Kind == types.Bigint
	case eval.OpCast:
		zoned = from.Equal(eval.Timestamptz) && e.Type.Equal(eval.Timestamp)
		applies = zoned || from.Kind == types.Timestamp && eval.InMillis(from) && e.Type.Kind == types.Bigint ||
			from.Equal(eval.Timestamp) && e.Type.Kind == types.Date
	}
	if zoned && !t.isTime(arg) {
		t.inUTC = t.inUTC || applies
	} else if zoned {
		t.zoned = t.zoned || applies
	}
	return applies && t.monotone(arg)
}

// inZone is monotone for a function of the time itself on the clocks of a zone.
func (t *timeTerms) inZone(arg, zone *eval.Expr) bool {
	if !t.isTime(arg) {
		return false
	}
	t.zones = append(t.zones, zone)
	return true
}

// shifts reports whether adding an interval keeps the order of timestamps. Adding a month to the last days of one does not.
func (t *timeTerms) shifts(of *types.Type, by *eval.Expr) bool {
	if by.Op != eval.OpValue || !by.Type.Equal(eval.Interval) || by.Value.Null[0] {
		return false
	}
	v := by.Value.Interval(0)
	t.inUTC = t.inUTC || v.Days != 0 && !eval.IsWallClock(of)
	return v.Months == 0
}

// changes reports for each tick but the last whether a term may have more than one value from it to the next tick.
func (t *timeTerms) changes(x *eval.Run, ticks []int64) []bool {
	changed := make([]bool, max(0, len(ticks)-1))
	if len(t.terms) == 0 || len(changed) == 0 {
		return changed
	}
	defer x.ReleaseTo(x.Mark())
	b := &eval.Batch{N: len(ticks)}
	b.Put(t.column.Index, intsOf(t.column.Type, ticks))
	var zones []*time.Location
	if zone := x.Session.Zone(); t.zoned && zone != time.UTC {
		zones = append(zones, zone)
	}
	if t.inUTC && x.Session.Zone() != time.UTC || eval.Fails(func() { // only the rows that meet the conditions may cause an error
		for _, name := range t.zones {
			name := x.Scalar(name).S[0]
			zones = append(zones, eval.Must(datetime.ZoneOf(name)), eval.Must(datetime.TruncationZoneOf(name)))
		}
		for _, e := range t.terms {
			v := x.Eval(e, b)
			for i := range changed {
				changed[i] = changed[i] || v.I[i] != v.I[i+1] || v.Null[i] != v.Null[i+1]
			}
		}
	}) {
		return slices.Repeat([]bool{true}, len(changed))
	}
	for _, zone := range zones {
		for i := range changed {
			_, end := time.UnixMilli(min(ticks[i], ticks[i+1])).In(zone).ZoneBounds()
			changed[i] = changed[i] || !end.IsZero() && end.UnixMilli() <= max(ticks[i], ticks[i+1])
		}
	}
	return changed
}

// probeEvery is the distance of the rows at which runs looks first.
var probeEvery = sizes.Vary("operators.probeEvery", 32, 2)

// runs divides ticks that are in order into runs in which no term changes, and returns where those end.
func (t *timeTerms) runs(x *eval.Run, ticks []int64) (ends []int) {
	var probes, near []int64
	var rows []int // of near
	for i := 0; i < len(ticks)-1+probeEvery; i += probeEvery {
		probes = append(probes, ticks[min(i, len(ticks)-1)])
	}
	gaps := t.changes(x, probes)
	if slices.Contains(gaps, true) {
		near, rows = make([]int64, 0, len(ticks)+len(gaps)), make([]int, 0, len(ticks)+len(gaps))
	}
	for gap, changed := range gaps {
		for i := gap * probeEvery; changed && i < min((gap+1)*probeEvery+1, len(ticks)); i++ {
			near, rows = append(near, ticks[i]), append(rows, i)
		}
	}
	for i, changed := range t.changes(x, near) {
		if changed && rows[i+1] == rows[i]+1 {
			ends = append(ends, rows[i+1])
		}
	}
	return append(ends, len(ticks))
}

// intsOf makes a vector without NULLs that shares a list.
func intsOf(t *types.Type, values []int64) *eval.Vector {
	return &eval.Vector{Type: t, Class: eval.Ints, Null: eval.NoNulls(len(values)), I: values}
}

// TimeTerms returns the largest monotone parts of an expression in which a time column occurs.
func TimeTerms(column, e *eval.Expr) []*eval.Expr {
	t := timeTerms{column: column}
	t.add(e)
	return t.terms
}

// HasTimeBucket reports whether some expressions cut a time column into buckets.
func HasTimeBucket(column *eval.Expr, list ...*eval.Expr) bool {
	t := timeTerms{column: column}
	t.add(list...)
	return slices.ContainsFunc(t.terms, func(e *eval.Expr) bool { return !t.isTime(e) && e.Type.Kind != types.Boolean })
}

// BoundsTime reports whether a condition compares a time column with a fixed value, so that it holds for one period.
func BoundsTime(column, e *eval.Expr) bool {
	t := timeTerms{column: column}
	return slices.Contains([]string{"<", "<=", "=", ">=", ">"}, e.Op) &&
		(t.isTime(e.Args[0]) && e.Args[1].Fixed() || t.isTime(e.Args[1]) && e.Args[0].Fixed())
}

// PeriodOf returns the ticks outside which a condition on a monotone function of a time column is false. It looks for
// bounds only from one tick to another. Where it knows none, they are those of an int64.
func PeriodOf(x *eval.Run, column, e *eval.Expr, from, to int64) (first, last int64) {
	first, last = math.MinInt64, math.MaxInt64
	if e.Op == "=" {
		first, last = PeriodOf(x, column, eval.Compare(">=", e.Args[0], e.Args[1]), from, to)
		after, before := PeriodOf(x, column, eval.Compare("<=", e.Args[0], e.Args[1]), from, to)
		return max(first, after), min(last, before)
	}
	if t := (timeTerms{column: column}); !t.monotone(e) {
		return first, last
	}
	holds := func(tick int64) bool {
		b := &eval.Batch{N: 1}
		b.Put(column.Index, intsOf(column.Type, []int64{tick}))
		return len(x.Passing([]*eval.Expr{e}, b)) > 0
	}
	eval.Fails(func() { // then no bound is known
		early := holds(from)
		if early == holds(to) {
			if !early {
				first = to
			}
			return
		}
		for to-from > 1 {
			if middle := from + (to-from)/2; holds(middle) == early {
				from = middle
			} else {
				to = middle
			}
		}
		if early {
			last = from
		} else {
			first = to
		}
	})
	return first, last
}
