package operators

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/types"
)

// pointGroups is a partial Group of Points that takes runs of points instead of single ones. A run is consecutive
// points of one series that meet the conditions on fields, for which each key and condition has one value.
// Its aggregates come from a stored rollup if the run is a whole step, and else from the decoded columns. The other
// points go through the ordinary Group.
type pointGroups struct {
	points *Points
	group  *Group
	calls  []runCall
	fields []int  // places in Points.Fields
	timed  []bool // for each of fields: a call needs the times of its values, so a run must have it in all rows or none
}

// runCall is an aggregate that the rollups of runs can compute.
type runCall struct {
	*eval.Call
	field int // its place in pointGroups.fields; -1: the call looks at no field
}

// Grouped returns an operator that gives the rows of a partial Group of the points, or nil if runs can't compute it.
func (p *Points) Grouped(g *Group) Node {
	keys := eval.ColumnsOf(g.Keys...)
	volatile := slices.ContainsFunc(g.Keys, (*eval.Expr).Volatile) || slices.ContainsFunc(p.Where, (*eval.Expr).Volatile)
	if !g.Partial || !keys.In(p.Constants.Or(eval.ColumnsOf(p.Time))) || volatile {
		return nil
	}
	if p.Time != nil {
		t := timeTerms{column: p.Time}
		if t.add(g.Keys...); slices.ContainsFunc(t.terms, t.isTime) {
			return nil
		}
	}
	pg := &pointGroups{points: p, group: g}
	for _, c := range g.Calls {
		field, timed, ok := p.RunCall(c)
		if !ok {
			return nil
		}
		if field >= 0 && !slices.Contains(pg.fields, field) {
			pg.fields, pg.timed = append(pg.fields, field), append(pg.timed, false)
		}
		place := slices.Index(pg.fields, field)
		if pg.calls = append(pg.calls, runCall{c, place}); timed && place >= 0 {
			pg.timed[place] = true
		}
	}
	return pg
}

// RunCall reports whether rollups can compute an aggregate. It returns the place in Fields of the field that the
// aggregate looks at, or -1, and whether it looks for the first or the last point.
func (p *Points) RunCall(c *eval.Call) (field int, timed, ok bool) {
	isTime := func(e *eval.Expr) bool { return p.Time != nil && WithoutNanos(e) == p.Time }
	if c.Distinct || c.User != nil || c.Order != nil {
		return -1, false, false
	}
	extreme := c.Name == "min" || c.Name == "max"
	if f := c.Filter; f != nil { // the key beside a min_by or max_by
		if !extreme || !isTime(c.Args[0]) || f.Op != "NOT" || f.Args[0].Op != "is_null" {
			return -1, false, false
		}
		field = p.numberField(f.Args[0].Args[0])
		return field, true, field >= 0
	}
	switch {
	case c.Name == "count" && (len(c.Args) == 0 || isTime(c.Args[0])):
		return -1, false, true
	case extreme && isTime(c.Args[0]):
		return -1, true, true
	case c.Name == "sum" && c.Args[0].Op == eval.OpCast && eval.ClassOf(c.Args[0].Type) == eval.Decimals:
		field = p.numberField(c.Args[0].Args[0])
		return field, false, field >= 0 && eval.IsNumber(p.Fields[field].Type) && eval.ClassOf(p.Fields[field].Type) == eval.Ints
	case c.Name == "count", c.Name == "sum", extreme:
		field = p.numberField(c.Args[0])
		return field, false, field >= 0
	case (c.Name == "min_by" || c.Name == "max_by") && isTime(c.Args[1]):
		field = p.numberField(c.Args[0])
		return field, true, field >= 0
	}
	return -1, false, false
}

// WithoutNanos returns the time that the key of first or last is made of, and any other expression as it is.
func WithoutNanos(e *eval.Expr) *eval.Expr {
	if e.Op == eval.OpWithNanos {
		e = e.Args[0]
	}
	return e.Relabelled()
}

// Shape implements Node.
func (g *pointGroups) Shape() Shape { return Shape{Makes: g.group.Shape().Makes} }

// runs are the runs of a page.
type runs struct {
	series            []int32
	parts             []int32
	rows, first, last []int64
	rollups           []series.Summary // for each run, one for each of the fields; First and Last go by the time
	rest              []pointSpan      // that are in no run
	counting          bool             // no field or part of the time is looked at, so the runs of a series are joined

	ticks, words []int64 // memory for addDecoded
	decoded      []series.Summary
}

// Rows implements Node.
func (g *pointGroups) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	m := pointMemories.Get().(*pointMemory)
	defer m.release()
	o := g.points.outline(x, m, g.fields)
	r, wanted := g.runsOf(x, m, o), true
	if len(r.rows) > 0 {
		RowsOf(x, g.merging(r, o.ofTime), need)(func(b *eval.Batch) bool {
			wanted = yield(b)
			return wanted
		})
	}
	if len(r.rest) > 0 && wanted {
		rest := *g.group
		rest.Input = &pointsLeft{o, &m.chunk, o.partsOf(r.rest)}
		RowsOf(x, &rest, need)(yield)
	}
}

// pointsLeft gives the rows of some parts.
type pointsLeft struct {
	*outline
	chunk *series.Chunk
	parts []Part
}

// Rows implements Node.
func (l *pointsLeft) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	l.give(x, l.chunk, l.parts, l.perRow, need, yield)
}

func (g *pointGroups) runsOf(x *eval.Run, m *pointMemory, o *outline) *runs {
	c, n := &m.chunk, len(o.spans)
	terms, r := &timeTerms{column: o.Time}, &runs{
		series: make([]int32, 0, n), rows: make([]int64, 0, n), first: make([]int64, 0, n), last: make([]int64, 0, n),
		rollups: slices.Grow(m.runRollups[:0], n*len(g.fields)),
	}
	if o.Time != nil {
		terms.add(slices.Concat(g.group.Keys, o.ofTime)...)
	}
	r.counting = len(g.fields) == 0 && len(terms.terms) == 0
	changes, open, rolled := o.changes(x, terms), int32(-1), int64(0)
	timed, tested := slices.Contains(g.timed, true), eval.ColumnsOf(o.perRow...).List()
	for i := 0; i < len(o.spans); i++ {
		s, rollups := o.spans[i], o.rollupsOf(i)[:len(g.fields)]
		part := &o.Parts[s.part]
		if part.Rows != nil {
			r.rest = append(r.rest, s)
			continue
		}
		stored := !s.open && s.exact && !changes[2*i] && g.usable(rollups, s.rows()) && fault.Rollups.Take()
		if open != s.part && (timed || !stored) {
			x.Checkpoint()
			eval.Check(c.Open(part.Chunk))
			open = s.part
		}
		switch _, distinctTimes := c.Suffix(); {
		case timed && !distinctTimes: // which of the points of one time is the first is up to the Group
			r.rest = append(r.rest, s)
		case stored:
			r.add(s.part, part.Series, s.rows(), s.first, s.last, rollups, timed && c.Descending())
			rolled += s.rows()
		case !s.open:
			g.addDecoded(x, c, r, terms, s, nil)
		default:
			for ; i+1 < len(o.spans) && o.spans[i+1].open && s.isBefore(&o.spans[i+1]); i++ {
				s.to = o.spans[i+1].to
			}
			for end := s.to; s.from < end; s.from = s.to {
				s.to = min(end, s.from+int32(eval.BatchRows))
				if rows := x.Passing(o.perRow, o.view(c, part, tested, int(s.from), int(s.to), nil)); len(rows) > 0 {
					g.addDecoded(x, c, r, terms, s, rows)
				}
			}
		}
	}
	g.points.Rolled.Add(rolled)
	m.runRollups = r.rollups
	return r
}

// changes has two items for each span. The first says whether a term may have more than one value in it.
func (o *outline) changes(x *eval.Run, terms *timeTerms) []bool {
	if len(terms.terms) == 0 {
		return eval.NoNulls(2 * len(o.spans))
	}
	ends := make([]int64, 0, 2*len(o.spans))
	for _, s := range o.spans {
		ends = append(ends, s.first, s.last)
	}
	return terms.changes(x, ends)
}

func (g *pointGroups) usable(rollups []series.Summary, rows int64) bool {
	for k := range rollups {
		if n := rollups[k].Count; n == unknown || g.timed[k] && n != 0 && n != rows {
			return false
		}
	}
	return true
}

func (r *runs) add(part, of int32, rows, first, last int64, rollups []series.Summary, descending bool) {
	if k := len(r.series) - 1; r.counting && k >= 0 && r.series[k] == of {
		r.rows[k], r.first[k], r.last[k] = r.rows[k]+rows, min(r.first[k], first), max(r.last[k], last)
		return
	}
	r.series, r.rows, r.first, r.last = append(r.series, of), append(r.rows, rows), append(r.first, first), append(r.last, last)
	r.parts = append(r.parts, part)
	for _, s := range rollups {
		if descending {
			s.First, s.Last = s.Last, s.First
		}
		r.rollups = append(r.rollups, s)
	}
}

// addDecoded divides a span of the open chunk into runs, and rolls them up. If rows is not nil, only those of the span
// meet the conditions.
func (g *pointGroups) addDecoded(x *eval.Run, c *series.Chunk, r *runs, terms *timeTerms, s pointSpan, rows []int32) {
	if rows == nil {
		rows = eval.UpTo(int(s.rows()))
	}
	r.ticks = slices.Grow(r.ticks[:0], len(rows))[:len(rows)]
	ends := []int{len(rows)}
	if g.points.Time != nil {
		all := eval.Must(c.Times())[s.from:]
		for i, row := range rows {
			r.ticks[i] = all[row]
		}
		ends = terms.runs(x, r.ticks)
	}
	r.decoded = slices.Grow(r.decoded[:0], len(g.fields))[:len(g.fields)]
	rollups, from := r.decoded, 0
	for _, to := range ends {
		for k, field := range g.fields {
			rollups[k] = r.summarise(c, g.points.Fields[field], int(s.from), rows[from:to])
		}
		if first, last := r.ticks[from], r.ticks[to-1]; g.usable(rollups, int64(to-from)) {
			r.add(s.part, g.points.Parts[s.part].Series, int64(to-from), min(first, last), max(first, last), rollups, c.Descending())
		} else {
			r.rest = append(r.rest, pointSpan{part: s.part, from: s.from + rows[from], to: s.from + rows[to-1] + 1})
		}
		from = to
	}
}

// summarise rolls up a field of some rows of the open chunk, which are counted from an offset.
func (r *runs) summarise(c *series.Chunk, f PointField, offset int, rows []int32) series.Summary {
	column := eval.Must(c.Column(f.ID))
	if column == nil {
		return series.Summary{}
	}
	if column.Form == series.FormOf(f.Type.Kind) {
		r.words = r.words[:0]
		for _, row := range rows {
			if i := offset + int(row); column.Nulls == nil || !column.Nulls[i] {
				r.words = append(r.words, column.Words[i])
			}
		}
		if s, ok := series.Summarise(column.Form, r.words); ok {
			return s
		}
	}
	return series.Summary{Count: unknown}
}

// merging returns the Group of the runs that meet conditions. It takes a row for each run, whose time is the run's first.
func (g *pointGroups) merging(r *runs, where []*eval.Expr) Node {
	p := g.points
	b := p.Series.MapColumns(p.Series.N, eval.WithDictionary).Pick(r.series)
	if p.Time != nil {
		b.Put(p.Time.Index, intsOf(p.Time.Type, r.first))
	}
	free := slices.Max(append(p.Shape().Makes.Or(g.group.Shape().Makes).List(), 0)) + 1
	put := func(v *eval.Vector) *eval.Expr {
		b.Put(free, v)
		free++
		return eval.Column(free-1, "", v.Type)
	}
	merge := &Group{Keys: g.group.Keys, As: g.group.As, Partial: true}
	for _, c := range g.calls {
		whole := &eval.Call{Name: c.Name, As: c.As, Args: []*eval.Expr{put(g.partial(r, c))}}
		switch c.Name {
		case "count":
			whole.Name = "sum"
		case "min_by":
			whole.Args = append(whole.Args, put(intsOf(c.Args[1].Type, g.keys(r, c.Args[1], r.first))))
		case "max_by":
			whole.Args = append(whole.Args, put(intsOf(c.Args[1].Type, g.keys(r, c.Args[1], r.last))))
		}
		merge.Calls = append(merge.Calls, whole)
	}
	merge.Input = &Filter{Input: &Constants{Batch: b}, Where: where}
	return merge
}

// keys returns the values that a time, with or without its nanoseconds, has at a tick of each run.
func (g *pointGroups) keys(r *runs, time *eval.Expr, ticks []int64) []int64 {
	if time.Op != eval.OpWithNanos {
		return ticks
	}
	keys := make([]int64, len(ticks))
	for i, part := range r.parts {
		keys[i] = eval.WithNanos(ticks[i], g.points.Parts[part].Further.Cols[time.Args[1].Index].I[0])
	}
	return keys
}

// partial returns a call's result for each run.
func (g *pointGroups) partial(r *runs, c runCall) *eval.Vector {
	words, nulls := make([]int64, len(r.rows)), make([]bool, len(r.rows))
	ofTime := c.field < 0 || c.Filter != nil
	for i := range words {
		s := series.Summary{Count: r.rows[i]}
		if c.field >= 0 {
			s = r.rollups[i*len(g.fields)+c.field]
		}
		if ofTime {
			s.Min, s.Max = r.first[i], r.last[i]
		}
		if nulls[i] = s.Count == 0 && c.Name != "count"; !nulls[i] {
			words[i] = itemFor(c.Name, &s)
		}
	}
	if c.Name == "count" {
		return vectorOfWords(types.BigintType, series.Int64, words, nulls)
	}
	t, form := c.Args[0].Type, series.Int64
	if ofTime {
		words = g.keys(r, c.Args[0], words)
	} else {
		form = series.FormOf(g.points.Fields[g.fields[c.field]].Type.Kind)
	}
	if c.Name == "sum" {
		if t, form = types.BigintType, form.SumForm(); form.IsFloat() {
			t = types.DoubleType
		}
	}
	return vectorOfWords(t, form, words, nulls)
}

func itemFor(aggregate string, s *series.Summary) int64 {
	switch aggregate {
	case "count":
		return s.Count
	case "sum":
		return s.Sum
	case "min":
		return s.Min
	case "max":
		return s.Max
	case "min_by":
		return s.First
	}
	return s.Last
}
