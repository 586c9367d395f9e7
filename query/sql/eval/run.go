package eval

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/dialect"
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
	Ctx       context.Context
	Pool      *Pool
	Params    [][]byte
	Now       time.Time
	Began     time.Time         // the transaction
	Session   *settings.Session // nil: the defaults
	Rules     dialect.Rules     // of the statement
	Backend   settings.Backend  // nil: there is no PostgreSQL connection on this node
	Source    any               // for the caller's own operators
	Host      any               // for functions that ask about the node; unlike Source, it is the same in every run
	Analyze   bool              // rows and times are noted
	MaxPairs  int               // of rows that joins may try; 0: any number
	Pace      Pace              // nil: it never rests
	Alone     bool              // no other node reads for it, so sieves may be large
	Unbounded bool              // limits with a slack keep all rows
	MaxCores  int               // that its operators may use; see Cores
	NewPace   func() Pace       // makes the pace of a fork; needed if there is a Pace and MaxCores is above 1

	// Lookups is shared by runs with the same Params: see lookupTable. It may be nil.
	Lookups *sync.Map
	// Operators is what the operators of this run share. Package operators sets it, and Close releases it.
	Operators interface{ Release() }

	used      int64
	constants sync.Map // *Expr: what was computed once for it
	file      File
	spilled   int64
	cqlInput  bool // see WithCQLInput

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
	if x.Operators != nil {
		x.Operators.Release()
	}
	x.used, x.spilled, x.file = 0, 0, nil
}
