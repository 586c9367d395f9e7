package operators

import (
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Points gives those rows of a page of a series table that meet conditions. It decodes of each chunk only the columns
// that it needs, and nothing where the rollups rule the rows out. See pointspans.go and pointgroups.go.
type Points struct {
	Time      *eval.Expr // nil if it isn't read, or is no number
	Fields    []PointField
	Constants eval.Set // the columns that have one value for each series: its key, tags and static columns
	Further   eval.Set // the other clustering columns
	Where     []*eval.Expr

	Sieves []eval.Sieve
	Series *eval.Batch // the Constants
	Parts  []Part
	Rolled *atomic.Int64 // counts the points that were aggregated from stored rollups
}

// PointField is a regular column.
type PointField struct {
	*eval.Expr
	ID row.ColumnID
}

// Part is some consecutive rows of a page: either Rows, or the rows [From, To) of a chunk without irregular rows.
type Part struct {
	Rows *eval.Batch // with all columns

	Chunk    []byte
	From, To int
	Series   int32       // its row in Points.Series
	Further  *eval.Batch // one row, which is the same for all of the chunk's; nil if no such column is read
}

// pointMemory is what one page leaves to the next. No batch that outlives the page points into it.
type pointMemory struct {
	chunk      series.Chunk
	spans      []pointSpan
	rollups    []series.Summary // of the spans
	runRollups []series.Summary
}

var pointMemories = sync.Pool{New: func() any { return new(pointMemory) }}

func (m *pointMemory) release() {
	m.chunk.Forget()
	pointMemories.Put(m)
}

// Shape implements Node.
func (p *Points) Shape() Shape {
	makes := p.Constants.Or(p.Further).Or(eval.ColumnsOf(p.Time))
	for _, f := range p.Fields {
		makes = makes.Or(f.Columns())
	}
	return Shape{Makes: makes}
}

// Rows implements Node.
func (p *Points) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	m := pointMemories.Get().(*pointMemory)
	defer m.release()
	o := p.outline(x, m, nil)
	p.give(x, &m.chunk, o.partsOf(o.spans), o.perRow, need, yield)
}

// give yields the rows of some parts. where are the conditions that are still to be applied to the rows of chunks.
func (p *Points) give(x *eval.Run, c *series.Chunk, parts []Part, where []*eval.Expr, need eval.Set, yield func(*eval.Batch) bool) {
	tested, sifted := eval.ColumnsOf(where...), need
	for _, s := range p.Sieves {
		sifted = sifted.Or(eval.SetOf(s.Columns...))
	}
	testedList, givenList := tested.List(), sifted.List()
	var open []byte
	for i := range parts {
		part := &parts[i]
		if x.Checkpoint(); part.Rows != nil {
			if !part.Rows.Sifted(p.Sieves).EachPiece(func(b *eval.Batch) bool { return yield(x.Where(p.Where, b, need)) }) {
				return
			}
			continue
		}
		if unsafe.SliceData(open) != unsafe.SliceData(part.Chunk) {
			open = part.Chunk
			eval.Check(c.Open(open))
		}
		for from := part.From; from < part.To; from += eval.BatchRows {
			to := min(from+eval.BatchRows, part.To)
			rows := x.Passing(where, p.view(c, part, testedList, from, to, nil))
			if len(rows) > 0 && !yield(p.view(c, part, givenList, from, to, rows).Sifted(p.Sieves)) {
				return
			}
		}
	}
}

// view returns some columns of the rows [from, to) of a chunk, which are valid until the next chunk is opened. Given
// rows among those, it returns a copy of them instead.
func (p *Points) view(c *series.Chunk, part *Part, columns []int, from, to int, rows []int32) *eval.Batch {
	b := &eval.Batch{N: to - from}
	if rows != nil {
		b.N = len(rows)
	}
	for _, index := range slices.Backward(columns) {
		var v *eval.Vector
		switch {
		case p.Constants.Has(index):
			b.Put(index, eval.RepeatWithDictionary(p.Series.Cols[index], int(part.Series), b.N))
			continue
		case p.Further.Has(index):
			b.Put(index, eval.RepeatWithDictionary(part.Further.Cols[index], 0, b.N))
			continue
		case p.Time != nil && index == p.Time.Index:
			v = intsOf(p.Time.Type, eval.Must(c.Times())[from:to])
		default:
			f := p.Fields[p.fieldAt(index)]
			v = vectorOfColumn(eval.Must(c.Column(f.ID)), f.Type, from, to)
		}
		if rows != nil {
			v = v.Pick(rows)
		}
		b.Put(index, v)
	}
	return b
}

// fieldAt returns the place in Fields of a column, or -1.
func (p *Points) fieldAt(index int) int {
	return slices.IndexFunc(p.Fields, func(f PointField) bool { return f.Index == index })
}

// isNumber reports whether a type's values are the words of its form, or their bits.
func isNumber(t *types.Type) bool {
	return series.FormOf(t.Kind) != series.Bytes && t.Kind != types.Boolean && t.Kind != types.Date
}

// vectorOfWords shares the memory of the words where it can. REQUIRES: isNumber(t).
func vectorOfWords(t *types.Type, form series.Form, words []int64, nulls []bool) *eval.Vector {
	v := &eval.Vector{Type: t, Class: eval.ClassOf(t), Null: nulls}
	switch form {
	case series.Float64:
		v.F = unsafe.Slice((*float64)(unsafe.Pointer(unsafe.SliceData(words))), len(words))
	case series.Float32:
		v.F = make([]float64, len(words))
		for i, word := range words {
			v.F[i] = form.Float(word)
		}
	default:
		v.I = words
	}
	return v
}

func vectorOfColumn(c *series.Column, t *types.Type, from, to int) *eval.Vector {
	if c == nil {
		return eval.Nulls(t, to-from)
	}
	nulls := eval.NoNulls(to - from)
	if c.Nulls != nil {
		nulls = c.Nulls[from:to]
	}
	switch {
	case isNumber(t) && c.Form == series.FormOf(t.Kind):
		return vectorOfWords(t, c.Form, c.Words[from:to], nulls)
	case c.Form == series.Bytes && (t.IsText() || t.Kind == types.Blob):
		return &eval.Vector{Type: t, Null: nulls, S: c.Texts[from:to]}
	}
	var encoded, value []byte
	for i := from; i < to; i++ {
		switch {
		case nulls[i-from]:
			encoded = types.AppendElement(encoded, nil)
		case c.Form == series.Bytes:
			encoded = append(types.AppendInt32(encoded, int32(len(c.Texts[i]))), c.Texts[i]...)
		case c.Form == series.Empty:
			encoded = types.AppendInt32(encoded, 0)
		default:
			value = c.Form.AppendValue(value[:0], c.Words[i])
			encoded = types.AppendElement(encoded, value)
		}
	}
	return eval.Decode(encoded, to-from, []*types.Type{t})[0]
}
