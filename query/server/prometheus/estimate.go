package prometheus

import (
	"math"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
)

// This file estimates the memory that the engine uses without counting it as samples.

const (
	// The engine gives each series of an operator's result room for a point at each step, up to maxRoom points.
	maxRoom    = 5000
	pointBytes = 16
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
