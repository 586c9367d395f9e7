package vnodes

import (
	"slices"
	"sort"
)

// MaxSpanKey bounds the key at which a span ends. Partitions whose keys agree in so many bytes stay together.
const MaxSpanKey = 1024

// Span is a run of an ordered table's partitions. All of them are stored on the replicas of one position of the ring.
// The field names are stored.
type Span struct {
	End Token  // with Key, the Boundary at which it ends; it begins where the span before it ends
	Key string `msgpack:",omitempty"`
	At  Token  // the position on the ring that has its rows
	To  Token  // the position that they are moving to; At unless they move
}

// Upper returns the boundary at which the span ends.
func (s Span) Upper() Boundary { return Boundary{s.End, s.Key} }

// Spans place an ordered table (ORDERED.md). They are immutable.
//
// Invariant: their boundaries ascend strictly from behind FirstBoundary to LastBoundary.
type Spans []Span

// Valid checks the invariant.
func (s Spans) Valid() bool {
	last := FirstBoundary
	for _, span := range s {
		if !last.Less(span.Upper()) || len(span.Key) > MaxSpanKey {
			return false
		}
		last = span.Upper()
	}
	return last == LastBoundary
}

// Range returns the partitions of span i.
func (s Spans) Range(i int) Range {
	if i == 0 {
		return RangeBetween(FirstBoundary, s[0].Upper())
	}
	return RangeBetween(s[i-1].Upper(), s[i].Upper())
}

// Find returns the index of the span that has a partition.
func (s Spans) Find(t Token, key []byte) int {
	return sort.Search(len(s), func(i int) bool { return !s[i].Upper().Precedes(t, key) })
}

// Moving reports whether any span has yet to reach its position.
func (s Spans) Moving() bool {
	return slices.ContainsFunc(s, func(span Span) bool { return span.At != span.To })
}

// Move returns the spans in which a range is moving to a position. It splits the spans that the range cuts.
// REQUIRES: the range does not wrap.
func (s Spans) Move(r Range, to Token) (moved Spans) {
	for i, span := range s {
		whole := s.Range(i)
		part, overlaps := whole.Overlap(r)
		if !overlaps {
			moved = moved.add(span.Upper(), span.At, span.To)
			continue
		}
		if part.Lower() != whole.Lower() {
			moved = moved.add(part.Lower(), span.At, span.To)
		}
		moved = moved.add(part.Upper(), span.At, to)
		if part.Upper() != whole.Upper() {
			moved = moved.add(span.Upper(), span.At, span.To)
		}
	}
	return moved
}

// Split returns the spans that also end at some ascending boundaries. Of a span that is cut, the first part stays where
// it is, and each other part is moving to the position that next returns.
func (s Spans) Split(cuts []Boundary, next func() Token) (split Spans) {
	for _, span := range s {
		to := span.To
		for ; len(cuts) > 0 && !span.Upper().Less(cuts[0]); cuts = cuts[1:] {
			if cuts[0] != span.Upper() && cuts[0] != FirstBoundary {
				split, to = split.add(cuts[0], span.At, to), next()
			}
		}
		split = split.add(span.Upper(), span.At, to)
	}
	return split
}

// Settled returns the spans once all have moved.
func (s Spans) Settled() (settled Spans) {
	for _, span := range s {
		settled = settled.add(span.Upper(), span.To, span.To)
	}
	return settled
}

// Cancelled returns the spans as they were before any began to move.
func (s Spans) Cancelled() (cancelled Spans) {
	for _, span := range s {
		cancelled = cancelled.add(span.Upper(), span.At, span.At)
	}
	return cancelled
}

// add appends a span, or extends the last one if it has the same positions.
func (s Spans) add(upper Boundary, at, to Token) Spans {
	if n := len(s); n > 0 && s[n-1].At == at && s[n-1].To == to {
		s = s[:n-1]
	}
	return append(s, Span{upper.Token, upper.Key, at, to})
}

// placeSpans returns the placement of an ordered table. A span's old replicas are those of At on the old ring, and its
// new replicas are those of To on the new ring. So spans and nodes may move at the same time.
func (r *Ring) placeSpans(rep Replication) *Placement {
	spans := rep.Spans
	rep.Spans = nil
	ring := r.Place(rep)
	p := &Placement{rep: ring.rep, ends: make([]Token, len(spans)), replicas: make([]Replicas, len(spans)), spans: spans}
	for i, span := range spans {
		p.ends[i] = span.End
		p.replicas[i] = newReplicas(ring.Replicas(span.At, nil).Old, ring.Replicas(span.To, nil).New)
	}
	p.joinRuns()
	return p.follow(r)
}

// upper returns the boundary at which range i ends. Behind the last one is the range that wraps.
func (p *Placement) upper(i int) Boundary {
	switch {
	case i == len(p.ends):
		return LastBoundary
	case p.spans != nil:
		return p.spans[i].Upper()
	}
	return Boundary{Token: p.ends[i]}
}

// RunUpTo is RunAfter for a descending scan. It returns the replicas of what precedes a boundary, and the boundary from
// which on they are the same.
func (p *Placement) RunUpTo(last Boundary) (*Replicas, Boundary) {
	i := sort.Search(len(p.ends), func(i int) bool { return !p.upper(i).Less(last) })
	replicas := &p.replicas[i%len(p.replicas)]
	for ; i > 0; i-- {
		if !p.replicas[i-1].sameAs(replicas) {
			return replicas, p.upper(i - 1)
		}
	}
	return replicas, FirstBoundary
}

// HasSpans reports whether this is the placement of an ordered table.
func (p *Placement) HasSpans() bool { return p.spans != nil }

// SpanOf returns the range of the span that has a partition. REQUIRES: HasSpans.
func (p *Placement) SpanOf(t Token, key []byte) Range { return p.spans.Range(p.spans.Find(t, key)) }
