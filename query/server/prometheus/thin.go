package prometheus

import (
	"cmp"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// The engine spends more on a sample than reading it costs, and a panel over a year has a thousand samples in each
// window. Some functions depend on only a few of them, so the engine gets those alone, and computes the same bits.

// minThinned is the least number of samples for each window at which thinning pays.
var minThinned = sizes.Vary("prometheus.minThinned", 16, 1)

// window is the range of a function at one step.
type window struct {
	start, end int64 // milliseconds, inclusive
	from, to   int   // its samples in a batch
}

// marker sets keep for the samples of a window that its function requires.
type marker func(samples []sample, w window, keep []bool)

var markers = map[string]marker{
	"rate":          markCounter,
	"increase":      markCounter,
	"max_over_time": markExtreme(1),
	"min_over_time": markExtreme(-1),
}

// thinner leaves out the samples on which a selector's function does not depend.
type thinner struct {
	mark  marker
	hints storage.SelectHints
	keep  []bool
}

// thinnerOf returns nil if the function may depend on all samples. REQUIRES: the selector is evaluated at the query's steps.
func thinnerOf(hints *storage.SelectHints) *thinner {
	if mark := markers[hints.Func]; mark != nil && hints.Range > 0 && hints.Step > 0 {
		return &thinner{mark: mark, hints: *hints}
	}
	return nil
}

// pays reports whether a batch should be thinned.
func (t *thinner) pays(b batch) bool {
	if t == nil || b.histograms != nil || len(b.samples) == 0 {
		return false
	}
	span := b.samples[len(b.samples)-1].at - b.samples[0].at + t.hints.Range
	return int64(len(b.samples)/minThinned) > span/t.hints.Step
}

// thin removes samples in place.
func (t *thinner) thin(samples []sample) []sample {
	first, last, h := samples[0].at, samples[len(samples)-1].at, &t.hints
	samples = withoutStaleMarks(samples)
	t.keep = slices.Grow(t.keep[:0], len(samples))[:len(samples)]
	clear(t.keep)
	before := func(at int64) int {
		n, _ := slices.BinarySearchFunc(samples, at, func(s sample, at int64) int { return cmp.Compare(s.at, at) })
		return n
	}
	for start := h.Start + max(0, first-h.Range-h.Start)/h.Step*h.Step; start <= last; start += h.Step {
		if w := (window{start, start + h.Range - 1, before(start), before(start + h.Range)}); w.from < w.to {
			t.mark(samples, w, t.keep)
		}
	}
	kept := samples[:0]
	for i, keep := range t.keep {
		if keep {
			kept = append(kept, samples[i])
		}
	}
	return kept
}

// withoutStaleMarks removes what the engine skips in a range.
func withoutStaleMarks(samples []sample) []sample {
	return slices.DeleteFunc(samples, func(s sample) bool { return value.IsStaleNaN(s.value) })
}

// markExtreme keeps the first sample whose value, times sign, is the greatest. Any number is greater than NaN.
func markExtreme(sign float64) marker {
	return func(samples []sample, w window, keep []bool) {
		best, greatest := w.from, math.NaN()
		for i := w.from; i < w.to; i++ {
			if v := sign * samples[i].value; v > greatest || math.IsNaN(greatest) {
				best, greatest = i, v
			}
		}
		keep[best] = true
	}
}

// markCounter keeps the ends of a window, and both sides of each reset.
//
// rate also depends on the number of samples: it extrapolates to an end of the window only if that is nearer than 1.1 times
// their mean distance. Fewer samples have a greater distance, so the decision stands if it was yes at both ends.
func markCounter(samples []sample, w window, keep []bool) {
	const slack = 2 // milliseconds, for the exclusive start and for rounding
	first, last := samples[w.from].at, samples[w.to-1].at
	gap, distance := max(first-w.start, w.end-last)+slack, float64(last-first)/float64(max(1, w.to-w.from-1))
	whole := w.from > 0 && w.to < len(samples) // else it may have more samples in another batch
	all := !whole || float64(gap) >= 1.1*distance
	keep[w.from], keep[w.to-1] = true, true
	for i := w.from + 1; i < w.to; i++ {
		if rises := samples[i].value >= samples[i-1].value; all || !rises {
			keep[i-1], keep[i] = true, true
		}
	}
}
