package prometheus

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"

	"github.com/nodedb/nodedb/query/wire"
)

// This file estimates the memory and the work that the engine does not count.

const (
	// The engine gives each series of an operator's result room for a point at each step, up to maxRoom points.
	maxRoom    = 5000
	pointBytes = 16
	// stepBytes is what the engine keeps for each step of a subquery, whether it has samples or not.
	stepBytes = 32
	// rankedBytes is the size of a place in the heap of topk.
	rankedBytes = 64
)

// sampleBytes is the memory of one sample in the engine. With count_values, each can be a series of its own.
func sampleBytes(expr parser.Expr) float64 {
	bytes := float64(heldSampleBytes)
	parser.Inspect(expr, func(node parser.Node, _ []parser.Node) error {
		if a, ok := node.(*parser.AggregateExpr); ok && a.Op == parser.COUNT_VALUES {
			added, _ := addedLabelBytes(expr, numberBytes)
			bytes = max(bytes, seriesBytes+added+float64(len(a.Param.String())))
		}
		return nil
	})
	return bytes
}

// capped converts an estimate of bytes that may be beyond any account.
func capped(bytes float64) int { return int(min(bytes, math.MaxInt/8)) }

// addedLabelBytes bounds what label_join, label_replace and group_left add to one series, if no label that was read is
// longer than longest. Each call can multiply a label's length, so a short query could fill any memory.
func addedLabelBytes(node parser.Node, longest float64) (added, longestAfter float64) {
	longestAfter = longest
	for child := range parser.ChildrenIter(node) {
		more, after := addedLabelBytes(child, longest)
		added, longestAfter = added+more, max(longestAfter, after)
	}
	if b, ok := node.(*parser.BinaryExpr); ok && b.VectorMatching != nil {
		added += float64(len(b.VectorMatching.Include)) * longestAfter
	}
	call, ok := node.(*parser.Call)
	if !ok {
		return added, longestAfter
	}
	var made float64
	switch call.Func.Name {
	case "label_join":
		made = float64(len(call.Args)-3) * (longestAfter + float64(len(call.Args[2].String())))
	case "label_replace":
		text := call.Args[2].String()
		made = float64(strings.Count(text, "$"))*longestAfter + float64(len(text))
	default:
		return added, longestAfter
	}
	return added + made + float64(len(call.Args[1].String())), max(longestAfter, made)
}

// consumersOf returns for each selector, in the order in which the engine asks for them, the innermost operator that
// makes a result with room for all steps. It is nil if there is none. Functions of ranges share their room.
func consumersOf(expr parser.Expr) (consumers []parser.Node) {
	parser.Inspect(expr, func(node parser.Node, path []parser.Node) error {
		if _, ok := node.(*parser.VectorSelector); !ok {
			return nil
		}
		consumers = append(consumers, nil)
		for _, outer := range path {
			switch outer := outer.(type) {
			case *parser.Call:
				if slices.Contains(outer.Func.ArgTypes, parser.ValueTypeMatrix) {
					continue
				}
			case *parser.AggregateExpr, *parser.BinaryExpr:
			default:
				continue
			}
			consumers[len(consumers)-1] = outer
		}
		return nil
	})
	return consumers
}

// emptyRoom estimates the room for points that a consumer's result leaves unused. It is large if many series are each
// alive for a small part of the query's range.
func emptyRoom(consumer parser.Node, list []*series, hints *storage.SelectHints) int {
	if consumer == nil || hints.Step <= 0 {
		return 0
	}
	results, samples := len(list), 0
	for _, s := range list {
		samples += len(s.samples)
	}
	if a, ok := consumer.(*parser.AggregateExpr); ok && !keepsSeries(a.Op) {
		results = groupsOf(a, list)
	}
	steps := int(min((hints.End-hints.Start)/hints.Step, maxRoom))
	return max(0, results*steps-samples) * pointBytes
}

func keepsSeries(op parser.ItemType) bool { return op == parser.TOPK || op == parser.BOTTOMK }

func groupsOf(a *parser.AggregateExpr, list []*series) int {
	groups, names := map[uint64]bool{}, slices.Sorted(slices.Values(a.Grouping))
	var hash uint64
	var scratch []byte
	for _, s := range list {
		if a.Without {
			hash, scratch = s.labels.HashWithoutLabels(scratch, names...)
		} else {
			hash, scratch = s.labels.HashForLabels(scratch, names...)
		}
		groups[hash] = true
	}
	return len(groups)
}

// subquerySteps adds up the steps of the subqueries in an expression that is evaluated over span, at every step. Both
// are in milliseconds. It also returns the most visits to one subquery's samples. The engine must have computed the
// expression's durations.
func subquerySteps(node parser.Node, span, step float64) (steps, visits float64) {
	if s, ok := node.(*parser.SubqueryExpr); ok {
		window, own := float64(s.Range.Milliseconds()), float64(max(cmp.Or(s.Step, subqueryStep), time.Millisecond).Milliseconds())
		steps = (span + window) / own
		visits = steps * windowsOfSample(window, span, step)
		span, step = span+window, own
	}
	for child := range parser.ChildrenIter(node) {
		inner, most := subquerySteps(child, span, step)
		steps, visits = steps+inner, max(visits, most)
	}
	return steps, visits
}

// windowsOfSample is the most windows that have the same sample, if a window ends at every step of a span.
func windowsOfSample(window, span, step float64) float64 { return min(window, span)/max(step, 1) + 1 }

func checkVisits(visits float64) error {
	if visits <= MaxVisits {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "a function would visit the samples of one series %.0f times, and the limit is %d; "+
		"use a larger step or a shorter range", visits, MaxVisits)
}

// rankingBytes bounds the heaps of the largest topk or bottomk. Each group gets room for k series, or for all.
// relabelled says that the groups may differ from those of the series that were read.
func (s *source) rankingBytes(relabelled bool) (most float64) {
	parser.Inspect(s.expr, func(node parser.Node, _ []parser.Node) error {
		a, ok := node.(*parser.AggregateExpr)
		if !ok || !keepsSeries(a.Op) {
			return nil
		}
		groups, k := 0, float64(s.series)
		for _, list := range s.selected {
			if relabelled && (a.Without || len(a.Grouping) > 0) {
				groups += len(list)
			} else {
				groups += groupsOf(a, list)
			}
		}
		if sampleBytes(a.Expr) > heldSampleBytes { // count_values
			groups, k = s.series, float64(s.samples)
		}
		if number, ok := a.Param.(*parser.NumberLiteral); ok && number.Val < k {
			k = max(number.Val, 0)
		}
		most = max(most, float64(groups)*k*rankedBytes)
		return nil
	})
	return most
}
