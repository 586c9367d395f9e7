package storeapi

import (
	"bytes"
	"cmp"

	"github.com/nodedb/nodedb/vnodes"
)

// Slice is a half-open interval [Start, End) of encoded clustering keys; a nil End is unbounded.
type Slice struct{ Start, End []byte }

// IsPoint reports whether the slice holds one clustering key only, Start. Behind its row nothing has to be looked at: a
// step from a hot row to whatever comes next walks over every version of it that lies in memory.
func (s *Slice) IsPoint() bool {
	n := len(s.Start)
	return len(s.End) == n+1 && s.End[n] == 0 && bytes.Equal(s.Start, s.End[:n])
}

// Holds reports whether a clustering key is in the slice.
func (s *Slice) Holds(clustering []byte) bool {
	return bytes.Compare(clustering, s.Start) >= 0 && (s.End == nil || bytes.Compare(clustering, s.End) < 0)
}

// IsEmpty reports whether the slice holds no key.
func (s Slice) IsEmpty() bool { return !EndsAfter(s.End, s.Start) }

// Contains reports whether the slice holds every key of another.
func (s Slice) Contains(o Slice) bool {
	return bytes.Compare(s.Start, o.Start) <= 0 && (s.End == nil || !EndsAfter(o.End, s.End))
}

// Intersect returns the keys that both slices hold.
func (s Slice) Intersect(o Slice) Slice {
	if bytes.Compare(o.Start, s.Start) > 0 {
		s.Start = o.Start
	}
	if o.End != nil && EndsAfter(s.End, o.End) {
		s.End = o.End
	}
	return s
}

// EndsAfter reports whether an interval's exclusive end is beyond a key. A nil end is unbounded.
func EndsAfter(end, key []byte) bool { return end == nil || bytes.Compare(end, key) > 0 }

// Bound is the place in front of a partition, which need not exist.
type Bound struct {
	Token vnodes.Token
	Key   []byte
}

// Compare orders a bound and the place in front of a partition.
func (b *Bound) Compare(token vnodes.Token, key []byte) int {
	return cmp.Or(cmp.Compare(b.Token, token), bytes.Compare(b.Key, key))
}

// Within narrows a read of a token range to the partitions between two bounds. Ordered tables are read so. It is not
// combined with Match, Nearest, Among, Keys or Until.
type Within struct {
	Low, High *Bound // the partition at Low is included, and the one at High is not; nil: no bound
	// Descending reads the last partition first. ReadSpec.Reverse still decides the order of each partition's rows.
	Descending bool
}

// Contains reports whether a partition lies between the bounds. A nil Within contains all.
func (w *Within) Contains(token vnodes.Token, key []byte) bool {
	return w == nil || (w.Low == nil || w.Low.Compare(token, key) <= 0) && (w.High == nil || w.High.Compare(token, key) > 0)
}
