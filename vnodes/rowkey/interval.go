package rowkey

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// Interval is the keys from From on, and before To. Lists of intervals ascend and are disjoint, unless noted.
type Interval struct{ From, To Key }

// OfTokens returns the interval of a range that doesn't wrap.
func OfTokens(r vnodes.Range) Interval { return Interval{AfterToken(r.Start), AfterToken(r.End)} }

// Tokens returns a range with all tokens of which the interval may have rows.
func (in Interval) Tokens() vnodes.Range {
	r := vnodes.Range{Start: in.From.Token(), End: in.To.Token()}
	if in.From[tokenBytes:] != afterToken && r.Start > vnodes.MinToken {
		r.Start--
	}
	return r
}

// Empty reports whether the interval has no key.
func (in Interval) Empty() bool { return in.From >= in.To }

// Clip returns the keys that are in both intervals.
func (in Interval) Clip(to Interval) Interval {
	return Interval{max(in.From, to.From), min(in.To, to.To)}
}

// Union sorts and joins intervals of any order, in place.
func Union(list []Interval) []Interval {
	slices.SortFunc(list, func(a, b Interval) int { return cmp.Compare(a.From, b.From) })
	joined := list[:0]
	for _, in := range list {
		if n := len(joined); n > 0 && in.From <= joined[n-1].To {
			joined[n-1].To = max(joined[n-1].To, in.To)
		} else if !in.Empty() {
			joined = append(joined, in)
		}
	}
	return joined
}

// Intersect returns the keys that are in both lists.
func Intersect(a, b []Interval) (list []Interval) {
	for len(a) > 0 && len(b) > 0 {
		if both := a[0].Clip(b[0]); !both.Empty() {
			list = append(list, both)
		}
		if a[0].To < b[0].To {
			a = a[1:]
		} else {
			b = b[1:]
		}
	}
	return list
}

// Widen returns a list with all of each partition that it divides, if whole says so or is nil.
func Widen(list []Interval, whole func(Partition) bool) []Interval {
	list = slices.Clone(list)
	for i, in := range list {
		if p, inside := in.From.Inside(); inside && (whole == nil || whole(p)) {
			list[i].From = p.Whole().From
			list[i].To = max(in.To, p.Whole().To)
		}
		if p, inside := in.To.Inside(); inside && (whole == nil || whole(p)) {
			list[i].To = p.Whole().To
		}
	}
	return Union(list)
}
