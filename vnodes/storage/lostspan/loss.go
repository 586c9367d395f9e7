// Package lostspan describes the tokens that a store has lost to damage, and those that an SSTable has. Start reading at Loss.
package lostspan

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A span that was cut out is a system entry until it is regained:
//
//	lost/STORAGE/FIRST/LAST | one of the values below, u8 |
//
// Releases before 0.7.0 write SpanAccepted, and ignore the value. Release 0.7.0 drops the sound rows of a span with that
// value, and takes LossAccepted for LossUnaccepted. So a node that goes back to it keeps them.
const (
	Prefix     = "lost/"
	NameFormat = Prefix + "%d/%d/%d"

	SpanAccepted   = 1 // it now means LossAccepted
	LossUnaccepted = 2
	LossAccepted   = 3 // the span is served again even if no replica can supply its rows
)

func (s Span) Name() string { return fmt.Sprintf(NameFormat, s.Storage, s.First, s.Last) }

// Loss is what a store lacks at one moment. Each Loss leads to the next, so a read or a pin that keeps the Loss of its
// beginning can tell at its end whether its rows were missing at any time since. That takes no lock.
type Loss struct {
	Spans []Span

	Cut      []Span // the spans whose cut began this Loss
	Salvaged bool   // all readable rows of Spans are back in the store, or withheld (integrity/salvage.go)
	Next     atomic.Pointer[Loss]

	Suspended map[row.StorageID]Suspension // see Suspend
}

// CutSince returns the spans that were cut after this Loss began.
func (l *Loss) CutSince() (spans []Span) {
	for l = l.Next.Load(); l != nil; l = l.Next.Load() {
		spans = append(spans, l.Cut...)
	}
	return spans
}

func (l *Loss) Includes(part Span) bool {
	return slices.ContainsFunc(l.Spans, func(s Span) bool { return s.Includes(part) })
}

// Concerns reports whether a table has had lost spans at any time since this Loss began.
func (l *Loss) Concerns(id row.StorageID) bool {
	return slices.ContainsFunc(slices.Concat(l.Spans, l.CutSince()), WholeTable(id).Includes)
}

// Suspension says which reads of a table fail with ErrLost, while the table is rebuilt from the rows of other tables.
type Suspension uint8

// The kinds of Suspension.
const (
	ReadsByKey Suspension = iota + 1
	// QueryReads is AllReads but for those of streaming, which have no ReadSpec.Now.
	QueryReads
	AllReads
)

func (l *Loss) Suspends(spec *storeapi.ReadSpec) bool {
	if len(l.Suspended) == 0 {
		return false
	}
	if spec.Key == nil {
		kind := l.Suspended[spec.Storage]
		return (kind == AllReads || kind == QueryReads && spec.Now != 0) && !spec.Remains
	}
	return l.Suspended[spec.Storage] != 0 && spec.Now != storeapi.EvenIfSuspended
}

// Span is the tokens First to Last, both included, of a table or an index.
type Span struct {
	Storage     row.StorageID
	First, Last vnodes.Token
}

func WholeTable(id row.StorageID) Span { return Span{id, vnodes.MinToken, vnodes.MaxToken} }

func (s Span) Keys() (r pebble.KeyRange) {
	r.Start, r.End = keys.TableSpan(s.Storage)
	if s.First != vnodes.MinToken {
		r.Start = keys.AppendToken(nil, s.Storage, s.First)
	}
	if s.Last != vnodes.MaxToken {
		r.End = keys.AppendToken(nil, s.Storage, s.Last+1)
	}
	return r
}

func (s Span) Includes(part Span) bool {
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
