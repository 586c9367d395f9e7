package vnodes

import (
	"cmp"
	"slices"
)

// Span is a run of an ordered table's tokens. All of them are stored on the replicas of one position of the ring. The
// field names are stored.
type Span struct {
	End Token // its last token; it begins after the End of the span before it
	At  Token // the position on the ring that has its rows
	To  Token // the position that they are moving to; At unless they move
}

// Spans place an ordered table (ORDERED.md). They are immutable.
//
// Invariant: the Ends ascend strictly from above MinToken to MaxToken.
type Spans []Span

// Valid checks the invariant.
func (s Spans) Valid() bool {
	last := MinToken
	for _, span := range s {
		if span.End <= last {
			return false
		}
		last = span.End
	}
	return last == MaxToken
}

// Range returns the tokens of span i.
func (s Spans) Range(i int) Range {
	if i == 0 {
		return Range{MinToken, s[0].End}
	}
	return Range{s[i-1].End, s[i].End}
}

// Find returns the index of the span that has a token.
func (s Spans) Find(t Token) int {
	i, _ := slices.BinarySearchFunc(s, t, func(span Span, t Token) int { return cmp.Compare(span.End, t) })
	return i
}

// Moving reports whether any span has yet to reach its position.
func (s Spans) Moving() bool {
	return slices.ContainsFunc(s, func(span Span) bool { return span.At != span.To })
}

// Move returns the spans in which the tokens of a range are moving to a position. It splits the spans that the range
// cuts. REQUIRES: the range does not wrap.
func (s Spans) Move(r Range, to Token) (moved Spans) {
	for i, span := range s {
		start := s.Range(i).Start
		if span.End <= r.Start || start >= r.End {
			moved = moved.add(span)
			continue
		}
		if start < r.Start {
			moved = moved.add(Span{r.Start, span.At, span.To})
		}
		moved = moved.add(Span{min(span.End, r.End), span.At, to})
		if span.End > r.End {
			moved = moved.add(span)
		}
	}
	return moved
}

// Settled returns the spans once all have moved.
func (s Spans) Settled() (settled Spans) {
	for _, span := range s {
		settled = settled.add(Span{span.End, span.To, span.To})
	}
	return settled
}

// Cancelled returns the spans as they were before any began to move.
func (s Spans) Cancelled() (cancelled Spans) {
	for _, span := range s {
		cancelled = cancelled.add(Span{span.End, span.At, span.At})
	}
	return cancelled
}

// add appends a span, or merges it with the last one if both have the same positions.
func (s Spans) add(span Span) Spans {
	if n := len(s); n > 0 && s[n-1].At == span.At && s[n-1].To == span.To {
		s[n-1].End = span.End
		return s
	}
	return append(s, span)
}

// placeSpans returns the placement of an ordered table. A span's old replicas are those of At on the old ring, and its
// new replicas are those of To on the new ring. So spans and nodes may move at the same time.
func (r *Ring) placeSpans(rep Replication) *Placement {
	spans := rep.Spans
	rep.Spans = nil
	ring := r.Place(rep)
	p := &Placement{rep: ring.rep, ends: make([]Token, len(spans)), replicas: make([]Replicas, len(spans))}
	for i, span := range spans {
		p.ends[i] = span.End
		p.replicas[i] = newReplicas(ring.Replicas(span.At).Old, ring.Replicas(span.To).New)
	}
	p.joinRuns()
	return p
}

// RunUpTo is Run for a descending scan. It returns the replicas of a token, and the token after which the tokens up to
// it have the same replicas.
func (p *Placement) RunUpTo(last Token) (*Replicas, Token) {
	replicas := p.Replicas(last)
	i, _ := slices.BinarySearch(p.ends, last)
	for ; i > 0; i-- {
		if !p.replicas[i-1].sameAs(replicas) {
			return replicas, p.ends[i-1]
		}
	}
	return replicas, MinToken
}
