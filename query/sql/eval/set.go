package eval

import (
	"math/bits"
	"slices"
)

// Set is an immutable set of columns.
type Set []uint64

// SetOf makes a set.
func SetOf(columns ...int) (s Set) {
	for _, c := range columns {
		for len(s) <= c/64 {
			s = append(s, 0)
		}
		s[c/64] |= 1 << (c % 64)
	}
	return s
}

// Has reports whether a column is in the set.
func (s Set) Has(c int) bool { return c/64 < len(s) && s[c/64]&(1<<(c%64)) != 0 }

// Or is the union.
func (s Set) Or(o Set) Set {
	if len(s) < len(o) {
		s, o = o, s
	}
	s = slices.Clone(s)
	for i, w := range o {
		s[i] |= w
	}
	return s
}

// AddColumnsOf adds the columns of some expressions, which may be nil, to a set that is not shared yet.
func (s *Set) AddColumnsOf(list ...*Expr) {
	for _, e := range list {
		if e == nil {
			continue
		}
		for i, w := range e.columns {
			if i == len(*s) {
				*s = append(*s, 0)
			}
			(*s)[i] |= w
		}
	}
}

// Without is the difference.
func (s Set) Without(o Set) Set {
	s = slices.Clone(s)
	for i := range min(len(s), len(o)) {
		s[i] &^= o[i]
	}
	return s
}

// And is the intersection.
func (s Set) And(o Set) Set {
	both := slices.Clone(s[:min(len(s), len(o))])
	for i := range both {
		both[i] &= o[i]
	}
	return both
}

// Empty reports whether there is no column.
func (s Set) Empty() bool { return !slices.ContainsFunc(s, func(w uint64) bool { return w != 0 }) }

// Len counts the columns.
func (s Set) Len() (n int) {
	for _, w := range s {
		n += bits.OnesCount64(w)
	}
	return n
}

// In reports whether all columns are in o.
func (s Set) In(o Set) bool {
	for i, w := range s {
		if i < len(o) {
			w &^= o[i]
		}
		if w != 0 {
			return false
		}
	}
	return true
}

// List gives the columns in rising order.
func (s Set) List() (list []int) {
	for i, w := range s {
		for ; w != 0; w &= w - 1 {
			list = append(list, 64*i+bits.TrailingZeros64(w))
		}
	}
	return list
}
