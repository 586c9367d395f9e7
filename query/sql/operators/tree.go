package operators

import (
	"fmt"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// runState is what the operators of one run share.
type runState struct {
	kept   map[any]*buffer // rows that operators leave for others
	sieves map[Node][]eval.Sieve
	stats  map[Node]*stat
	pairs  int // of rows that joins have tried
}

// Release forgets the kept rows when the run is closed.
func (s *runState) Release() { s.kept = nil }

func stateOf(x *eval.Run) *runState {
	s, ok := x.Operators.(*runState)
	if !ok {
		s = &runState{}
		if x.Operators = s; x.Analyze {
			s.stats = map[Node]*stat{}
		}
	}
	return s
}

// keptBy returns the rows that the operators of a run leave for each other.
func keptBy(x *eval.Run) map[any]*buffer {
	s := stateOf(x)
	if s.kept == nil {
		s.kept = map[any]*buffer{}
	}
	return s.kept
}

// stat is what EXPLAIN ANALYZE shows of an operator.
type stat struct {
	rows int
	time time.Duration
}

// Substituter is a Source that may compute an operator's rows in another way.
type Substituter interface {
	// Substitute returns the operator, or one whose Rows gives the same.
	Substitute(Node) Node
}

// RowsOf runs an operator, and gives exactly those of the needed columns that it has.
func RowsOf(x *eval.Run, n Node, need eval.Set) eval.Rows {
	return func(yield func(*eval.Batch) bool) { runNode(x, n, need.And(layoutOf(x).outputs(n)), yield) }
}

func runNode(x *eval.Run, n Node, need eval.Set, consumer func(*eval.Batch) bool) {
	if x.Analyze {
		var end func()
		consumer, end = measured(x, n, consumer)
		defer end()
	}
	runs, yield := n, consumer
	if s, ok := x.Source.(Substituter); ok {
		runs = s.Substitute(n)
	}
	runs.Rows(x, need, func(b *eval.Batch) bool {
		return x.Deliver(b.Only(need), yield)
	})
}

// measured counts an operator's rows, and the time that isn't its consumer's.
func measured(x *eval.Run, n Node, yield func(*eval.Batch) bool) (counting func(*eval.Batch) bool, end func()) {
	if stateOf(x).stats[n] == nil {
		stateOf(x).stats[n] = &stat{}
	}
	s, since := stateOf(x).stats[n], time.Now()
	end = func() { s.time += time.Since(since) }
	return func(b *eval.Batch) bool {
		end()
		s.rows += b.N
		defer func() { since = time.Now() }()
		return yield(b)
	}, end
}

// Explainer is an operator that says more than its shape does.
type Explainer interface {
	Explain(x *eval.Run, need eval.Set) string
}

// Explain gives a line for each operator; after a run with Analyze, with its rows and its time, that of its inputs included.
func Explain(x *eval.Run, root Node, need eval.Set) (lines []string) {
	seen := map[Node]bool{}
	var walk func(n Node, need eval.Set, depth int)
	walk = func(n Node, need eval.Set, depth int) {
		s := n.Shape()
		line := strings.TrimSpace(s.Name + " " + eval.List(s.Exprs))
		if e, ok := n.(Explainer); ok {
			line = e.Explain(x, need)
		}
		if line != "" {
			if st := stateOf(x).stats[n]; st != nil {
				line += fmt.Sprintf(" [%d rows, %.1f ms]", st.rows, st.time.Seconds()*1e3)
			}
			x.Reserve(2*depth + len(line))
			lines = append(lines, strings.Repeat("  ", depth)+line)
			depth++
		}
		if seen[n] {
			return
		}
		seen[n], need = true, below(x, n, need)
		for _, in := range s.Inputs {
			walk(*in, need, depth)
		}
		if a, ok := n.(*Apply); ok {
			need = a.wanted()
		}
		if s.Aside != nil {
			walk(s.Aside, need.Or(s.Makes), depth)
		}
	}
	walk(root, need, 0)
	if x.Analyze {
		lines = append(lines, fmt.Sprintf("Peak memory: %d KiB; spilled: %d KiB", x.Peak()>>10, x.Spilled()>>10))
	}
	return lines
}

// Collect returns all batches of an operator. They stay charged until the run is closed.
func Collect(x *eval.Run, n Node, need eval.Set) []*eval.Batch {
	return x.Retain(RowsOf(x, n, need))
}
