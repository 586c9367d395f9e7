package storage

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Span is the tokens First to Last, both included, of a table or an index.
type Span struct {
	Storage     row.StorageID
	First, Last vnodes.Token
}

func wholeTable(id row.StorageID) Span { return Span{id, vnodes.MinToken, vnodes.MaxToken} }

// spansOf gives the whole tokens from one key to another, without the system key space. Of a series table it gives all
// tokens: its keys are ordered by window first, and its log not by token at all.
func (in *Integrity) spansOf(first, last []byte) (spans []Span) {
	for id := max(1, keys.TableOf(first)); id <= keys.TableOf(last); id++ {
		s := wholeTable(id)
		if id == keys.TableOf(first) && !in.series.Has(id) {
			s.First = keys.TokenOfBound(first)
		}
		if id == keys.TableOf(last) && !in.series.Has(id) {
			s.Last = keys.TokenOfBound(last)
		}
		spans = append(spans, s)
	}
	return spans
}

func (s Span) keys() (r pebble.KeyRange) {
	r.Start, r.End = keys.TableSpan(s.Storage)
	if s.First != vnodes.MinToken {
		r.Start = keys.AppendToken(nil, s.Storage, s.First)
	}
	if s.Last != vnodes.MaxToken {
		r.End = keys.AppendToken(nil, s.Storage, s.Last+1)
	}
	return r
}

func (s Span) includes(part Span) bool {
	return s.Storage == part.Storage && s.First <= part.First && part.Last <= s.Last
}

// Within gives the ranges, none of which wraps, that a span has in common with one.
func (s Span) Within(r vnodes.Range) (common []vnodes.Range) {
	for _, part := range keys.Unwrap(r) {
		if first, last := max(s.First, part.Start+1), min(s.Last, part.End); first <= last {
			part, _ = part.Overlap(vnodes.Range{Start: first - 1, End: last})
			common = append(common, part)
		}
	}
	return common
}

// Meets reports whether a read asks for anything of a span.
func (s Span) Meets(spec *storeapi.ReadSpec) bool {
	if spec.Among != nil {
		return spec.Base == s.Storage && slices.ContainsFunc(spec.Among, func(r vnodes.Range) bool { return len(s.Within(r)) > 0 })
	}
	if spec.Key != nil {
		return spec.Storage == s.Storage && s.First <= spec.Token && spec.Token <= s.Last
	}
	return spec.Storage == s.Storage && len(s.Within(spec.Range)) > 0
}

// Range returns the tokens of the span. No partition has MinToken.
func (s Span) Range() vnodes.Range {
	return vnodes.Range{Start: max(s.First, vnodes.MinToken+1) - 1, End: s.Last}
}
