package formats

import (
	"slices"
	"strings"
)

// This file has the two rules by which values are evidence for a format. Both leave a gap, in which the user is asked,
// between one reading and the next. That is why one more row cannot change how the others are read.

// maxExamples are kept of each kind of evidence.
const maxExamples = 2

// votes counts the values that are evidence for one thing, and keeps the first ones for messages.
type votes struct {
	n     int
	first []Example
}

func (v *votes) add(e Example) {
	v.n++
	at := len(v.first)
	if at > 0 && e.Line < v.first[0].Line { // A study sees the first row last.
		at = 0
	}
	if at < maxExamples {
		v.first = slices.Insert(v.first, at, Example{e.Line, strings.Clone(e.Text)})
		v.first = v.first[:min(len(v.first), maxExamples)]
	}
}

// examples lists the first values with their lines.
func (v *votes) examples() string {
	texts := make([]string, len(v.first))
	for i, e := range v.first {
		texts[i] = e.String()
	}
	return strings.Join(texts, " and ")
}

// isBulk decides between values that contradict each other: one side has to have over four times as many.
func isBulk(n, others int) bool { return n > 4*others }

// isRare reports whether the votes are under 1% of some values.
func (v *votes) isRare(all int) bool { return v.n == 0 || 100*v.n < all }

// weight is how much some values say about other values, which fit either reading.
type weight int

const (
	negligible weight = iota // none, or one in over a hundred: an outlier
	single                   // one among fewer: it puts the usual reading in doubt
	several                  // they also decide where there is no usual reading
	strong                   // over 2%: they overrule the usual reading
)

// among weighs the votes against all values that could have been such votes.
func (v *votes) among(all int) weight {
	switch {
	case v.n <= 1 && v.isRare(all):
		return negligible
	case v.n == 1:
		return single
	case 50*v.n <= all:
		return several
	}
	return strong
}
