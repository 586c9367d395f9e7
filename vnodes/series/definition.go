package series

import (
	"encoding/binary"
	"math"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Definition is what a store has to know of a series table. Times are in ticks (Layout.TimeOf). Immutable.
type Definition struct {
	Layout
	Window int64 // the length of a time window. It never changes, nor do Layout.Time and Layout.Desc
	Cutoff int64 // retention: older points are hidden and dropped. It only rises. NoCutoff: none
}

// NoCutoff is the Cutoff of a table that keeps all of its points.
const NoCutoff = math.MinInt64

// TimeAt is TimeOf for any bytes, such as the bound of a slice: a key that sorts later has the same or a later time (an
// earlier one if Desc).
func (d *Definition) TimeAt(key []byte) int64 {
	if len(key) < timeBytes {
		var padded [timeBytes]byte
		copy(padded[:], key)
		key = padded[:]
	}
	marker, word := key[0], binary.BigEndian.Uint64(key[1:])
	if d.Desc {
		marker, word = ^marker, ^word
	}
	switch {
	case marker < timeMarker:
		return math.MinInt64
	case marker > timeMarker:
		return math.MaxInt64
	case d.Time == types.Timeuuid:
		return d.order().tick(int64(min(max(word, timeuuidVersion), 2*timeuuidVersion-1)))
	}
	return int64(word ^ 1<<63)
}

// WindowOf is the number of the window that a time is in.
func (d *Definition) WindowOf(time int64) int64 { return types.FloorDiv(time, d.Window) }

// HasTime reports whether a row's clustering key begins with a valid time. A series table stores no other rows.
func (d *Definition) HasTime(clustering []byte) bool {
	word, ok := d.order().word(clustering)
	return ok && (d.Time != types.Timeuuid || word>>60 == 1)
}

// Span is the clustering keys from Start up to End, without it. A nil End is no bound.
type Span struct{ Start, End []byte }

// SpanOf returns the clustering keys of the times from first to last, both included.
func (d *Definition) SpanOf(first, last int64) Span {
	const lowest, highest = math.MinInt64, math.MaxInt64
	if first > last {
		return Span{End: []byte{}}
	}
	var s Span
	if first > lowest && d.Desc {
		s.End = d.AppendTime(nil, first-1)
	} else if first > lowest {
		s.Start = d.AppendTime(nil, first)
	}
	if last < highest && d.Desc {
		s.Start = d.AppendTime(nil, last)
	} else if last < highest {
		s.End = d.AppendTime(nil, last+1)
	}
	return s
}

// Kept returns the clustering keys that retention keeps.
func (d *Definition) Kept() Span { return d.SpanOf(d.Cutoff, math.MaxInt64) }

// TimesOf returns times, both included, between which all rows of a span lie.
func (d *Definition) TimesOf(s Span) (first, last int64) {
	switch {
	case d.Desc && s.End == nil:
		return math.MinInt64, d.TimeAt(s.Start)
	case d.Desc:
		return d.TimeAt(s.End), d.TimeAt(s.Start)
	case s.End == nil:
		return d.TimeAt(s.Start), math.MaxInt64
	}
	return d.TimeAt(s.Start), d.TimeAt(s.End)
}

// Within returns what two spans have in common.
func (s Span) Within(other Span) Span {
	if string(other.Start) > string(s.Start) {
		s.Start = other.Start
	}
	if other.End != nil && s.Reaches(other.End) {
		s.End = other.End
	}
	return s
}

// Reaches reports whether a key lies before the span's end.
func (s Span) Reaches(key []byte) bool { return s.End == nil || string(key) < string(s.End) }

// Holds reports whether a key is in the span.
func (s Span) Holds(key []byte) bool { return string(key) >= string(s.Start) && s.Reaches(key) }

// IsEmpty reports whether the span holds no key.
func (s Span) IsEmpty() bool { return !s.Reaches(s.Start) }
