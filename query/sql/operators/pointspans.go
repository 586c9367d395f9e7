package operators

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/series"
)

// pointSpan is the rows of a part that lie in one step of its chunk's rollups, or a part that has no steps.
type pointSpan struct {
	part, from, to int32
	first, last    int64 // bounds of its ticks
	exact          bool  // its rollups are of these rows alone; else they are only bounds
	open           bool  // a condition on a field has to be tested on its rows
}

func (s *pointSpan) rows() int64 { return int64(s.to - s.from) }

func (s *pointSpan) isBefore(next *pointSpan) bool { return s.part == next.part && s.to == next.from }

// unknown is the Count of a rollup that a chunk doesn't have.
const unknown = -1

// usualSteps is a guess at the steps of a chunk.
const usualSteps = 4

// outline is what the heads and rollups of a page's chunks say. Expressions are evaluated on all spans at once.
type outline struct {
	*Points
	spans   []pointSpan      // that may have rows which meet the conditions
	fields  []int            // places in Points.Fields
	rollups []series.Summary // for each span, one for each of fields

	perRow []*eval.Expr // the conditions that the series alone doesn't decide
	ofTime []*eval.Expr // those among them that look at no field
}

func (o *outline) rollupsOf(i int) []series.Summary {
	return o.rollups[i*len(o.fields):][:len(o.fields)]
}

// outline lists the spans, with the rollups of some fields and of those that conditions compare with constants.
func (p *Points) outline(x *eval.Run, m *pointMemory, fields []int) *outline {
	o := &outline{Points: p, fields: fields}
	passes := o.passingSeries(x)
	var bounded []*eval.Expr
	open := false
	for _, e := range o.perRow {
		switch field := p.boundedField(e); {
		case e.Columns().In(p.Constants.Or(eval.ColumnsOf(p.Time))):
			o.ofTime = append(o.ofTime, e)
		case field < 0 || !fault.ZoneMaps.Allowed():
			open = true
		case !slices.Contains(o.fields, field):
			o.fields = append(slices.Clip(o.fields), field)
			fallthrough
		default:
			bounded = append(bounded, e)
		}
	}
	o.spans = slices.Grow(m.spans[:0], usualSteps*len(p.Parts))
	o.rollups = slices.Grow(m.rollups[:0], usualSteps*len(p.Parts)*len(o.fields))
	for i := range p.Parts {
		if part := &p.Parts[i]; part.Rows != nil {
			o.add(pointSpan{part: int32(i), open: true})
		} else if passes[part.Series] {
			x.Checkpoint()
			o.addChunk(&m.chunk, i, open)
		}
	}
	for _, e := range bounded {
		o.decide(x, e)
	}
	m.spans, m.rollups = o.spans, o.rollups
	return o
}

// passingSeries applies the conditions that the series alone decides, and leaves the others in perRow.
func (o *outline) passingSeries(x *eval.Run) []bool {
	var constant []*eval.Expr
	for _, e := range o.Where {
		if e.Columns().In(o.Constants) && !e.Volatile() {
			constant = append(constant, e)
		} else {
			o.perRow = append(o.perRow, e)
		}
	}
	passes := make([]bool, o.Series.N)
	if eval.Fails(func() {
		for _, i := range x.Passing(constant, o.Series) {
			passes[i] = true
		}
	}) { // another condition may keep the rows from getting that far
		o.perRow = o.Where
		return slices.Repeat([]bool{true}, o.Series.N)
	}
	return passes
}

// boundedField returns the field whose least and greatest value may decide a condition, or -1.
func (p *Points) boundedField(e *eval.Expr) int {
	if e.Op == eval.OpUnmarked { // a step with NaN has no rollup
		return p.numberField(e.Args[0])
	}
	if e.Op != "<" && e.Op != "<=" && e.Op != ">" && e.Op != ">=" {
		return -1
	}
	for i, a := range e.Args {
		if a = a.Relabelled(); a.Op == eval.OpCast && eval.IsNumber(a.Type) && eval.IsNumber(a.Args[0].Type) {
			a = a.Args[0]
		}
		if field := p.numberField(a); field >= 0 && e.Args[1-i].Fixed() {
			return field
		}
	}
	return -1
}

// numberField returns the place in Fields of the column of numbers that an expression is, or -1.
func (p *Points) numberField(e *eval.Expr) int {
	if e = e.Relabelled(); e.Op != eval.OpColumn || !isNumber(e.Type) {
		return -1
	}
	return p.fieldAt(e.Index)
}

// add appends a span without rollups.
func (o *outline) add(s pointSpan) {
	o.spans = append(o.spans, s)
	for range o.fields {
		o.rollups = append(o.rollups, series.Summary{Count: unknown})
	}
}

func (o *outline) addChunk(c *series.Chunk, number int, open bool) {
	part := &o.Parts[number]
	eval.Check(c.Open(part.Chunk))
	s := pointSpan{part: int32(number), from: int32(part.From), to: int32(part.To), first: c.MinTime, last: c.MaxTime, open: open}
	steps := eval.Must(c.Steps())
	if steps == nil {
		s.exact = part.To-part.From == c.Rows
		o.add(s)
		return
	}
	var room [8]*series.Rollups
	rollups := room[:0]
	for _, field := range o.fields {
		f := o.Fields[field]
		r := eval.Must(c.Rollups(f.ID))
		if r != nil && r.Form != series.Empty && r.Form != series.FormOf(f.Type.Kind) {
			r = nil
		}
		rollups = append(rollups, r)
	}
	for i, end := range steps.Ends {
		s.from, s.to = int32(max(steps.Start(i), part.From)), int32(min(int(end), part.To))
		if s.from >= s.to {
			continue
		}
		s.first, s.last, s.exact = steps.MinTime[i], steps.MaxTime[i], s.rows() == end-int64(steps.Start(i))
		o.add(s)
		for k, r := range rollups {
			if r != nil {
				o.rollupsOf(len(o.spans) - 1)[k] = r.At(i)
			}
		}
	}
}

// decide drops the spans in which no value meets a comparison, and marks as open those in which some row may not.
func (o *outline) decide(x *eval.Run, e *eval.Expr) {
	field := o.boundedField(e)
	k, f := slices.Index(o.fields, field), o.Fields[field]
	words, nulls := make([]int64, 2*len(o.spans)), make([]bool, 2*len(o.spans))
	for i := range o.spans {
		r := &o.rollupsOf(i)[k]
		words[2*i], words[2*i+1], nulls[2*i], nulls[2*i+1] = r.Min, r.Max, r.Count <= 0, r.Count <= 0
	}
	b, passed := &eval.Batch{N: len(words)}, make([]uint8, len(o.spans))
	b.Put(f.Index, vectorOfWords(f.Type, series.FormOf(f.Type.Kind), words, nulls))
	failed := eval.Fails(func() {
		for _, r := range x.Passing([]*eval.Expr{e}, b) {
			passed[r/2]++
		}
	})
	n := 0
	for i, s := range o.spans {
		count := o.rollupsOf(i)[k].Count
		if !failed && count != unknown && passed[i] == 0 && fault.ZoneMaps.Take() {
			continue
		}
		s.open = s.open || passed[i] < 2 || !s.exact || count != s.rows()
		o.spans[n] = s
		copy(o.rollupsOf(n), o.rollupsOf(i))
		n++
	}
	o.spans = o.spans[:n]
}

// partsOf returns the rows of some spans as parts, with neighbours joined.
func (o *outline) partsOf(spans []pointSpan) (parts []Part) {
	for i, s := range spans {
		if i > 0 && spans[i-1].isBefore(&s) {
			parts[len(parts)-1].To = int(s.to)
			continue
		}
		part := o.Parts[s.part]
		part.From, part.To = int(s.from), int(s.to)
		parts = append(parts, part)
	}
	return parts
}
