package operators

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Errors of this package that callers tell apart.
var (
	ErrMemory = budget.ErrLimit
	ErrBusy   = budget.ErrBusy
	ErrSpill  = errors.New("the query cannot spill rows to disk")
	ErrPairs  = errors.New("the joins have compared more pairs of rows than the limit allows")
)

// Pool is the memory and disk that the queries of one node share, in bytes. Query and Total are the part of Memory
// that operators may keep before they spill.
type Pool struct {
	Memory       *budget.Pool // of all requests; nil: it has no limit
	Query, Total int64
	Disk         int64                // 0: nothing is spilled
	Create       func() (File, error) // makes a file that is gone when it is closed
	CrossPairs   int64                // of rows that one join without an equality may try; 0: any number

	used, spilled atomic.Int64
}

// Used is the memory that queries hold now.
func (p *Pool) Used() int64 { return p.used.Load() }

// Run is one execution of a tree. One goroutine at a time drives it.
type Run struct {
	Ctx      context.Context
	Pool     *Pool
	Params   [][]byte
	Now      time.Time
	Session  *settings.Session // nil: the defaults
	Backend  settings.Backend  // nil: there is no PostgreSQL connection on this node
	Source   any               // for the caller's own operators
	Host     any               // for functions that ask about the node; unlike Source, it is the same in every run
	Analyze  bool              // rows and times are noted
	MaxPairs int               // of rows that joins may try; 0: any number
	Pace     Pace              // nil: it never rests
	Alone    bool              // no other node reads for it, so sieves may be large
	MaxCores int               // that its operators may use; see Cores
	NewPace  func() Pace       // makes the pace of a fork; needed if there is a Pace and MaxCores is above 1

	used      int64
	pairs     int
	constants sync.Map        // *Expr: what was computed once for it
	kept      map[any]*buffer // rows that operators leave for others
	sieves    map[Node][]Sieve
	stats     map[Node]*stat
	file      File
	spilled   int64

	// See parallel.go.
	parent       *Run
	forks        []*Run
	all, peak    atomic.Int64 // of used, with that of the forks
	forksSpilled int64

	// See memory.go.
	held, scratch, collected budget.Meter
	metered                  bool
	floor                    int
}

type stat struct {
	rows int
	time time.Duration
}

// Close gives memory and disk back. REQUIRES: no operator runs any more.
func (x *Run) Close() {
	x.closeForks()
	x.root().all.Add(-x.used)
	x.held.Reset()
	x.scratch.Reset()
	x.collected.Reset()
	x.Pool.used.Add(-x.used)
	x.Pool.spilled.Add(-x.spilled)
	if x.file != nil {
		_ = x.file.Close() // nothing of it is needed
	}
	x.used, x.spilled, x.file, x.kept = 0, 0, nil, nil
}

// Substituter is a Source that may compute an operator's rows in another way.
type Substituter interface {
	// Substitute returns the operator, or one whose Rows gives the same.
	Substitute(Node) Node
}

// Rows runs an operator, and gives exactly those of the needed columns that it has.
func (x *Run) Rows(n Node, need Set) Rows {
	if x.kept == nil {
		x.kept, x.stats = map[any]*buffer{}, map[Node]*stat{}
	}
	need = need.And(Outputs(n))
	return func(yield func(*Batch) bool) {
		if x.Analyze {
			var end func()
			yield, end = x.measured(n, yield)
			defer end()
		}
		runs := n
		if s, ok := x.Source.(Substituter); ok {
			runs = s.Substitute(n)
		}
		runs.Rows(x, need, func(b *Batch) bool {
			if x.alive(); b.N > shortRows && x.step() == shortRows {
				return x.handOn(b.only(need), func(b *Batch) bool { return x.inSteps(b, yield) })
			}
			return x.handOn(b.only(need), func(b *Batch) bool { return b.N == 0 || yield(b) })
		})
	}
}

// measured counts an operator's rows, and the time that isn't its consumer's.
func (x *Run) measured(n Node, yield func(*Batch) bool) (counting func(*Batch) bool, end func()) {
	if x.stats[n] == nil {
		x.stats[n] = &stat{}
	}
	s, since := x.stats[n], time.Now()
	end = func() { s.time += time.Since(since) }
	return func(b *Batch) bool {
		end()
		s.rows += b.N
		defer func() { since = time.Now() }()
		return yield(b)
	}, end
}

// Explainer is an operator that says more than its shape does.
type Explainer interface {
	Explain(x *Run, need Set) string
}

// Explain gives a line for each operator; after a run with Analyze, with its rows and its time, that of its inputs included.
func (x *Run) Explain(root Node, need Set) (lines []string) {
	seen := map[Node]bool{}
	var walk func(n Node, need Set, depth int)
	walk = func(n Node, need Set, depth int) {
		s := n.Shape()
		line := strings.TrimSpace(s.Name + " " + List(s.Exprs))
		if e, ok := n.(Explainer); ok {
			line = e.Explain(x, need)
		}
		if line != "" {
			if st := x.stats[n]; st != nil {
				line += fmt.Sprintf(" [%d rows, %.1f ms]", st.rows, st.time.Seconds()*1e3)
			}
			x.charge(2*depth + len(line))
			lines = append(lines, strings.Repeat("  ", depth)+line)
			depth++
		}
		if seen[n] {
			return
		}
		seen[n], need = true, below(n, need)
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
		lines = append(lines, fmt.Sprintf("Peak memory: %d KiB; spilled: %d KiB", x.peak.Load()>>10, (x.spilled+x.forksSpilled)>>10))
	}
	return lines
}

// account is the memory that one operator holds.
type account struct {
	x    *Run
	held int64
}

func (a *account) grow(bytes int) {
	x, n := a.x, int64(bytes)
	a.held += n
	x.used += n
	root := x.root()
	used := root.all.Add(n)
	if used > root.peak.Load() {
		root.peak.Store(used)
	}
	switch all := x.Pool.used.Add(n); {
	case n <= 0:
	case used > x.Pool.Query:
		Failf("%w (sql_query_memory: %d MiB); select fewer rows or columns, or raise the setting", ErrMemory, x.Pool.Query>>20)
	case all > x.Pool.Total:
		Failf("%w (sql_memory: %d MiB); try again later", ErrBusy, x.Pool.Total>>20)
	}
	if n > 0 {
		x.chargeHeld()
	} else {
		x.held.ReleaseTo(int(x.used))
	}
}

func (a *account) free() { a.grow(int(-a.held)) }

// tight reports whether the operator should go on on disk: it has a quarter of the query's memory, or half is gone and it has a share worth giving up.
func (a *account) tight() bool {
	p := a.x.Pool
	return p.Disk > 0 && (a.held > p.Query/4 || a.held > p.Query/32 && (a.x.inUse() > p.Query/2 || p.used.Load() > p.Total/2))
}
