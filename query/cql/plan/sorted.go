package plan

import (
	"bytes"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A row's term in a sorted index has a part for each column or expression, and is cut at storeapi.MaxTermBytes:
//
//	NULL      | 01 | if NULLs come first, else | FE |
//	a value   | its encoding as a clustering key, which begins with a byte between those two |
//
// A uuid is encoded as a blob, and -0 as 0. So terms are in SQL's order, and no part begins with 00 or FF.
const (
	nullsFirst, nullsLast = 0x01, 0xFE
	// AfterParts sorts after all parts, so a term that begins with some bytes is below those bytes and it.
	AfterParts = 0xFF
)

// Sorted is a sorted index, ready to give the terms of rows. It is safe for concurrent use.
type Sorted struct {
	*schema.Index
	Table *schema.Table
	Parts []Part // those before the first whose type is not sortable

	where    *Formula
	regulars []*schema.Column // that it reads
	readsKey bool
}

// Part is a column or an expression of a sorted index.
type Part struct {
	schema.Term
	Type    *types.Type
	Column  *schema.Column // nil: it is an expression
	formula *Formula
}

// NewSorted compiles an index. It returns nil if the index cannot have entries. Its expressions must compile without the
// catalog, because a replica has to get the same terms whatever it knows of other objects.
func NewSorted(t *schema.Table, x *schema.Index, compile FormulaCompiler) *Sorted {
	s, alone := &Sorted{Index: x, Table: t}, &Schema{Catalog: noCatalog}
	var err error
	for _, term := range x.KeyTerms(t) {
		p := Part{Term: term}
		if term.Value.IsColumn() {
			p.Column = t.ColumnAt(term.Value.Columns[0])
			p.Type = p.Column.Type
		} else if p.formula, err = compile(alone, t, term.Value.SQL(t), nil); err == nil {
			p.Type = p.formula.Type
		}
		if err != nil || !schema.IsSortable(p.Type) {
			break
		}
		s.Parts = append(s.Parts, p)
	}
	if x.Shape != nil && x.Shape.Where != nil {
		if s.where, err = compile(alone, t, x.Shape.Where.SQL(t), Truth); err != nil {
			return nil
		}
	}
	if s.Parts == nil {
		return nil
	}
	all := x.SortedBy(t)
	s.regulars = slices.DeleteFunc(slices.Clone(all), func(c *schema.Column) bool { return c.Kind != schema.Regular })
	s.readsKey = len(s.regulars) < len(all)
	return s
}

// CanSort reports whether an index with a shape would have sorted entries.
func CanSort(t *schema.Table, shape *schema.Shape, compile FormulaCompiler) bool {
	x := &schema.Index{Shape: shape}
	return shape.Fits(t) && x.CanSort(t) && NewSorted(t, x, compile) != nil
}

var (
	noCatalog = schema.Empty()
	noSources = &Sources{Now: func() time.Time { return time.Time{} }} // the expressions of an index are immutable
)

// Null returns the encoding of NULL.
func (p *Part) Null() byte {
	if p.NullsFirst {
		return nullsFirst
	}
	return nullsLast
}

// Append appends the encoding of a value.
func (p *Part) Append(dst, value []byte) []byte {
	t := p.Type
	switch {
	case value == nil || len(value) == 0 && !t.IsText() && t.Kind != types.Blob: // SQL takes CQL's empty value for NULL
		return append(dst, p.Null())
	case t.Kind == types.UUID:
		t = types.BlobType
	case t.Kind == types.Float && types.Float32(value) == 0, t.Kind == types.Double && types.Float64(value) == 0:
		value = make([]byte, len(value))
	}
	dst, _ = t.AppendKey(dst, value, p.Desc) // stored values are valid
	return dst
}

// Between returns the encodings of the values from low to high, which are included unless they are open. A nil bound is none.
func (p *Part) Between(low, high []byte, lowOpen, highOpen bool) Span {
	if p.Desc {
		low, high, lowOpen, highOpen = high, low, highOpen, lowOpen
	}
	s := Span{[]byte{nullsFirst + 1}, []byte{nullsLast}}
	if low != nil {
		if s.From = p.Append(nil, low); lowOpen {
			s.From = append(s.From, AfterParts)
		}
	}
	if high != nil {
		if s.To = p.Append(nil, high); !highOpen {
			s.To = append(s.To, AfterParts)
		}
	}
	return s
}

// Span is the terms from From up to To, which is not among them.
type Span struct{ From, To []byte }

// IsEmpty reports whether the span has no term.
func (s Span) IsEmpty() bool { return bytes.Compare(s.From, s.To) >= 0 }

// IsOneTerm reports whether From is its only term.
func (s Span) IsOneTerm() bool {
	return len(s.To) == len(s.From)+1 && s.To[len(s.From)] == 0 && bytes.HasPrefix(s.To, s.From)
}

// After returns the first term after one.
func After(term []byte) []byte { return append(slices.Clip(term), 0) }

// Beyond returns the part of s after one of its terms. It begins with a term that storage does not cut: After of a term of
// the greatest length would be cut back to that term.
func (s Span) Beyond(term []byte) Span {
	if len(term) < storeapi.MaxTermBytes {
		return Span{After(term), s.To}
	}
	for i, b := range slices.Backward(term) {
		if b < 0xFF {
			return Span{append(slices.Clip(term[:i]), b+1), s.To}
		}
	}
	return Span{}
}

// Stored returns the span of what the terms of s are cut to.
func (s Span) Stored() Span {
	if s.From = s.From[:min(len(s.From), storeapi.MaxTermBytes)]; len(s.To) > storeapi.MaxTermBytes {
		s.To = After(s.To[:storeapi.MaxTermBytes])
	}
	return s
}

// Terms is the rows that have an entry in a span of a sorted index.
type Terms struct {
	Index *Sorted
	Span
	// Parts, unless it is nil, are the only spans within it that count. They ascend, and none is empty.
	Parts []Span
}

// Lead returns how replicas find the rows. REQUIRES: the span is not empty.
func (t *Terms) Lead() storeapi.Lead {
	if t.IsOneTerm() {
		return storeapi.Lead{Match: &storeapi.Match{Index: t.Index.Storage, Value: t.From}}
	}
	between := t.between()
	for _, part := range t.Parts {
		between.Parts = append(between.Parts, part.between())
	}
	return storeapi.Lead{Match: &storeapi.Match{Index: t.Index.Storage}, Between: &between}
}

// between returns the first and the last term of a span that is not empty.
func (s Span) between() storeapi.Between {
	last := len(s.To) - 1
	high := s.To[:last]
	if s.To[last] == AfterParts {
		high = s.To
	} else if s.To[last] > 0 {
		high = slices.Concat(high, []byte{s.To[last] - 1}, bytes.Repeat([]byte{0xFF}, storeapi.MaxTermBytes-len(s.To)))
	}
	return storeapi.Between{Low: s.From, High: high}
}

func (s Span) has(term []byte) bool {
	return bytes.Compare(term, s.From) >= 0 && bytes.Compare(term, s.To) < 0
}

// termRoom holds a term during one call of Has.
type termRoom [2 * usualTerm]byte

var termRooms = sync.Pool{New: func() any { return new(termRoom) }}

// Has reports whether a row is among them at a time.
func (t *Terms) Has(key, clustering []byte, v row.View, now int64) bool {
	room := termRooms.Get().(*termRoom)
	defer termRooms.Put(room)
	defer buffers.Spoil(room[:])
	term := t.Index.termAt(room[:], key, clustering, v, now)
	if term == nil || t.Parts == nil {
		return term != nil && t.has(term)
	}
	i := sort.Search(len(t.Parts), func(i int) bool { return bytes.Compare(term, t.Parts[i].To) < 0 })
	return i < len(t.Parts) && t.Parts[i].has(term)
}

// IsPartlyIn reports whether a fragment writes some of the index's columns, but not all.
func (s *Sorted) IsPartlyIn(fragment row.View) bool {
	written := s.columnsIn(fragment)
	return written > 0 && written < len(s.regulars)
}

// columnsIn counts the index's columns that have a cell, live or not.
func (s *Sorted) columnsIn(v row.View) (n int) {
	for _, c := range s.regulars {
		if _, ok := v.Find(c.ID); ok {
			n++
		}
	}
	return n
}

// Stored returns the index as storage keeps it.
func (s *Sorted) Stored() storeapi.Index {
	same := func(dst, term []byte) []byte { return append(dst, term...) }
	return storeapi.Index{
		ID: s.Storage, Table: s.Table.Storage, Term: same, Values: s.termsAt, ReadsRows: len(s.regulars) > 0, Decides: s.decides,
		OnlyValue: s.termAt, Touches: func(fragment row.View) bool { return s.columnsIn(fragment) > 0 },
	}
}

// decides reports whether a fragment has a lasting value of the index's only column. Whichever cell wins has its entry.
func (s *Sorted) decides(fragment row.View) bool {
	if len(s.regulars) != 1 {
		return false
	}
	cell, ok := fragment.Find(s.regulars[0].ID)
	return ok && cell.Kind == row.Live && cell.Expiry == row.NoExpiry
}

// termsAt returns a row's term at a time, if it has one. For row.Ever it returns all that it has while its values expire.
func (s *Sorted) termsAt(key, clustering []byte, v row.View, now int64) (terms [][]byte) {
	add := func(now int64) {
		if term := s.termAt(nil, key, clustering, v, now); term != nil {
			terms = append(terms, term)
		}
	}
	add(now)
	for i := 0; now == row.Ever && len(v) > 0 && i < len(s.regulars); i++ {
		if cell, ok := v.Find(s.regulars[i].ID); ok && cell.Kind == row.Live && cell.Expiry != row.NoExpiry {
			add(cell.Expiry)
		}
	}
	return terms
}

// termAt returns a row's term at a time in room, or nil. A value that cannot be computed counts as NULL.
func (s *Sorted) termAt(room, key, clustering []byte, v row.View, now int64) []byte {
	if len(v) == 0 {
		return nil
	}
	// A replica that has only some of a row's writes may have its NULLs, and nothing that is live.
	if v = s.Table.Hidden().Visible(v); !v.LiveAt(now) && s.columnsIn(v) == 0 {
		return nil
	}
	r := Row{Table: s.Table, Key: key, Cells: v.Index(), Now: now}
	if s.readsKey {
		var err error
		if r.KeyValues, err = s.Table.SplitPartitionKey(nil, key); err == nil {
			r.Clustering, err = s.Table.SplitClustering(nil, clustering)
		}
		if err != nil {
			return nil
		}
	}
	return s.termOf(room, &r)
}

// usualTerm is the room that a term begins with, in bytes.
const usualTerm = 32

// termOf returns a row's term, or nil if it has no entry. It has no memory limit, so that all replicas agree: the write,
// or CREATE INDEX, has evaluated the expressions within its own.
func (s *Sorted) termOf(room []byte, r *Row) []byte {
	if s.where != nil {
		if holds, err := s.where.Eval(new(*r), noSources, nil); err != nil || len(holds) == 0 || holds[0] == 0 {
			return nil
		}
	}
	term := slices.Grow(room[:0], usualTerm)
	for i := range s.Parts {
		p := &s.Parts[i]
		if p.Column != nil {
			term = p.Append(term, r.Value(0, p.Column))
			continue
		}
		value, _ := p.formula.Eval(new(*r), noSources, nil) // a value that cannot be computed counts as NULL
		term = p.Append(term, value)
	}
	return term[:min(len(term), storeapi.MaxTermBytes)]
}

// sortedLead returns the lead of a CQL relation on the first column of a sorted index, from what Relation.sought returns.
// Empty values lie with the NULLs, so it has none for what may be one.
func sortedLead(t *schema.Table, x *schema.Index, one, low, high []byte) (_ storeapi.Lead, ok bool) {
	if one != nil {
		low, high = one, one
	}
	first := x.KeyTerms(t)[0]
	p := Part{Term: first, Type: t.ColumnAt(first.Value.Columns[0]).Type}
	if len(low) == 0 || high != nil && len(high) == 0 {
		return storeapi.Lead{}, false
	}
	terms := Terms{Index: &Sorted{Index: x}, Span: p.Between(low, high, false, false)}
	if one != nil && len(x.KeyTerms(t)) == 1 {
		terms.To = After(terms.From)
	}
	if terms.Span = terms.Stored(); terms.IsEmpty() {
		return storeapi.Lead{}, false
	}
	return terms.Lead(), true
}
