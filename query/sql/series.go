package sql

import (
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxEndRows is the number of rows up to which ORDER BY time … LIMIT reads only the end of each series.
const maxEndRows = 1000

// SeriesRead is how a scan reads the chunks of a series table. distributed/DESIGN.md describes it.
type SeriesRead struct {
	operators.Points // without the page

	Columns     []*schema.Column // for each of the scan's Reads; nil for a tag
	OfKey       []*eval.Expr     // the conditions that a series' key decides
	First, Last int64            // no point at another tick meets the conditions
	End         *SeriesEnd       // nil: all points between them are needed
}

// SeriesEnd says that the result depends only on the points at one end of each series.
type SeriesEnd struct {
	Oldest bool           // else the newest
	Rows   int            // so many points are enough, with all others of the same tick
	Fields []row.ColumnID // only the points that have a value in each of these count
	Marked []row.ColumnID // and no staleness mark in these
}

// SeriesRead returns nil if the scan has to read rows, as of an ordinary table.
func (s *Scan) SeriesRead(x *eval.Run, need eval.Set) *SeriesRead {
	t := s.Table
	if t.Series == nil || t.Masked() || t.Hidden() != nil || !fault.ChunkScan.Allowed() ||
		slices.ContainsFunc(t.Clustering, func(c *schema.Column) bool { return !isPlainKey(c.Type) }) {
		return nil
	}
	r := &SeriesRead{First: math.MinInt64, Last: math.MaxInt64}
	r.Where = s.Where
	var ofKey eval.Set
	for _, read := range s.Reads(need) {
		c, _ := t.Column(read.Name)
		index := eval.SetOf(read.Index)
		switch {
		case read.Tag != "":
			c, ofKey = nil, ofKey.Or(index)
		case read.Computed || c == nil || c.Type.HasJSON():
			return nil
		case c.Kind == schema.PartitionKey:
			ofKey = ofKey.Or(index)
		case c.Kind == schema.Static:
			r.Constants = r.Constants.Or(index)
		case c.Kind == schema.Regular:
			r.Fields = append(r.Fields, operators.PointField{Expr: read.Expr, ID: c.ID})
		case c == t.Clustering[0] && c.Type.Kind != types.Timeuuid:
			r.Time = read.Expr
		default:
			r.Further = r.Further.Or(index)
		}
		r.Columns = append(r.Columns, c)
	}
	r.Constants = r.Constants.Or(ofKey)
	r.OfKey, _ = within(s.Where, ofKey)
	_, perRow := within(s.Where, r.Constants)
	if perRow = slices.DeleteFunc(perRow, func(e *eval.Expr) bool { return s.skipsMarks(e) || r.narrow(x, e) }); len(perRow) == 0 {
		r.End = s.endOf(x, r)
	}
	if r.End != nil && slices.ContainsFunc(s.Where, s.skipsMarks) {
		r.End.Marked = []row.ColumnID{plan.SampleValues(t).ID}
	}
	return r
}

// skipsMarks reports whether a condition of the scan leaves out its staleness marks.
func (s *Scan) skipsMarks(e *eval.Expr) bool {
	c := plan.SampleValues(s.Table)
	return e.Op == eval.OpUnmarked && c != nil && e.Args[0].Relabelled() == s.selectorOf(c.Name)
}

// isPlainKey reports whether a clustering key's bytes give the value as it was written.
func isPlainKey(t *types.Type) bool {
	return eval.ClassOf(t) == eval.Ints || t.IsText() ||
		slices.Contains([]types.Kind{types.Blob, types.UUID, types.Timeuuid, types.Inet}, t.Kind)
}

// narrow reports whether a condition compares the time with a constant. First and Last then say the same.
func (r *SeriesRead) narrow(x *eval.Run, e *eval.Expr) (done bool) {
	if mirrored[e.Op] == "" || r.Time == nil {
		return false
	}
	op, column, value := e.Op, e.Args[0], e.Args[1]
	if column.Fixed() {
		op, column, value = mirrored[op], value, column
	}
	if column.Relabelled() != r.Time || !value.Fixed() {
		return false
	}
	var failed error // only if a row gets that far
	defer eval.Catch(&failed)
	v := x.Scalar(value)
	switch tick := v.I[0]; {
	case v.Null[0], op == "<" && tick == math.MinInt64, op == ">" && tick == math.MaxInt64:
		r.First, r.Last = math.MaxInt64, math.MinInt64
	case op == "<":
		r.Last = min(r.Last, tick-1)
	case op == "<=":
		r.Last = min(r.Last, tick)
	case op == ">":
		r.First = max(r.First, tick+1)
	case op == ">=":
		r.First = max(r.First, tick)
	default:
		r.First, r.Last = max(r.First, tick), min(r.Last, tick)
	}
	return true
}

// endOf requires that all points of a series from First to Last meet the conditions, or none.
func (s *Scan) endOf(x *eval.Run, r *SeriesRead) *SeriesEnd {
	switch {
	case !fault.LastPoint.Allowed():
		return nil
	case s.Group != nil:
		return r.endOfGroup(s.Group)
	case s.Best != nil:
		return r.endOfOrder(s.Best.Order, s.Best.Top.Wanted(x))
	case s.distinctOn != nil && eval.ColumnsOf(s.distinctOn.Per...).In(r.Constants):
		return r.endOfOrder(s.distinctOn.Order, 1)
	}
	return nil
}

func (r *SeriesRead) endOfGroup(g *operators.Group) *SeriesEnd {
	if _, others := within(g.Keys, r.Constants); others != nil {
		return nil
	}
	end := &SeriesEnd{Rows: 1}
	for i, c := range g.Calls {
		field, timed, ok := r.RunCall(c)
		oldest := c.Name == "min" || c.Name == "min_by"
		if !ok || !timed || i > 0 && oldest != end.Oldest {
			return nil
		}
		if end.Oldest = oldest; field >= 0 && !slices.Contains(end.Fields, r.Fields[field].ID) {
			end.Fields = append(end.Fields, r.Fields[field].ID)
		}
	}
	return end
}

func (r *SeriesRead) endOfOrder(order []eval.Order, rows int) *SeriesEnd {
	for _, o := range order {
		if eval.ColumnsOf(o.By).In(r.Constants) && !o.By.Volatile() {
			continue
		}
		if o.By.Relabelled() == r.Time && rows <= maxEndRows {
			return &SeriesEnd{Oldest: !o.Desc, Rows: max(rows, 1)}
		}
		break
	}
	return nil
}

// orderByNanos lets first and last tell apart the points of one millisecond, in a table that has their nanoseconds.
func (k *block) orderByNanos(c *eval.Call) {
	if extremeOf[c.Name] == "" || c.User != nil || !slices.ContainsFunc(k.Scans, func(s *Scan) bool { return s.Table.HasNanos() }) {
		return
	}
	at := c.Args[1].Relabelled()
	if at.Op == eval.OpCast && at.Type.Equal(eval.Timestamptz) && at.Args[0].Type.Equal(types.TimestampType) {
		at = at.Args[0]
	}
	if nanos := k.nanosOf(k.node, at); nanos != nil {
		c.Args[1] = eval.CallWithNanos(at, nanos)
	}
}

// nanosOf returns the column of a node that has the nanoseconds of a series table's time, or nil. It makes subqueries
// pass them on beside the time.
func (b *binder) nanosOf(n operators.Node, at *eval.Expr) (nanos *eval.Expr) {
	if at.Op != eval.OpColumn || !operators.Outputs(n).Has(at.Index) {
		return nil
	}
	switch n := n.(type) {
	case *Scan:
		if n.Table.HasNanos() && n.time() == at {
			return n.selectorOf(schema.NanosColumn)
		}
	case *operators.Shared:
		if nanos = b.nanosOf(n.Input, at); nanos != nil {
			n.Columns = n.Columns.Or(eval.SetOf(nanos.Index))
		}
		return nanos
	case *operators.Lateral:
		if nanos = b.nanosOf(n.Sub, at); nanos != nil {
			return nanos
		}
	case *operators.Project:
		if i := slices.Index(n.As, at.Index); i >= 0 {
			return b.passOn(n, b.nanosOf(n.Input, n.Exprs[i].Relabelled()))
		}
	}
	for _, input := range n.Shape().Inputs {
		if nanos = b.nanosOf(*input, at); nanos != nil && operators.Outputs(n).Has(nanos.Index) {
			return nanos
		}
	}
	return nil
}

// passOn returns a projection's copy of a column, which it makes once. nil gives nil.
func (b *binder) passOn(p *operators.Project, column *eval.Expr) *eval.Expr {
	if column == nil {
		return nil
	}
	if i := slices.IndexFunc(p.Exprs, column.Equal); i >= 0 {
		return b.columns[p.As[i]]
	}
	copied := b.columnFor(column.Name, column.Type, column)
	p.Exprs, p.As = append(slices.Clip(p.Exprs), column), append(slices.Clip(p.As), copied.Index)
	return copied
}

// distinctOn is a DISTINCT ON right above a scan: only the first row for each value of Per is used.
type distinctOn struct {
	Per   []*eval.Expr
	Order []eval.Order
}

// noteDistinctOn tells a scan that it is below DISTINCT ON.
func noteDistinctOn(l *operators.Limit) {
	sort, ok := l.Input.(*operators.Sort)
	if !ok || len(l.Per) == 0 || l.Offset != nil || l.Ties != nil || !l.Count.Equal(eval.Integer(1)) ||
		slices.ContainsFunc(l.Per, (*eval.Expr).Volatile) {
		return
	}
	bottom, over := below(sort.Input)
	if s, ok := bottom.(*Scan); ok && s.Table.Series != nil {
		s.distinctOn = &distinctOn{Per: over(l.Per...)}
		for _, o := range sort.Order {
			o.By = over(o.By)[0]
			s.distinctOn.Order = append(s.distinctOn.Order, o)
		}
	}
}

// explainSeries describes how a series table is read.
func (s *Scan) explainSeries(x *eval.Run, need eval.Set) string {
	r := s.SeriesRead(x, need)
	switch {
	case r == nil:
		return ""
	case r.End != nil && r.End.Oldest:
		return fmt.Sprintf(" from the first %d of each series", r.End.Rows)
	case r.End != nil:
		return fmt.Sprintf(" from the last %d of each series", r.End.Rows)
	case s.Group != nil && r.Grouped(s.Group) != nil:
		return " from rollups and chunks"
	}
	return " from chunks"
}

// BySeries restricts a read to one series, and if it is bounded, to its points from one time to another.
func (s *Scan) BySeries(bounded bool) Restriction {
	where := build.Equal(build.Names(s.Table.PartitionKey)...)
	if time := s.Table.Clustering[0].Name; bounded {
		where = append(where, build.Compare(time, cql.GreaterEq), build.Compare(time, cql.LessEq))
	}
	return Restriction{Where: where}
}
