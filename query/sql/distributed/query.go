package distributed

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// terms are the same for all parts of one run of a statement, on whichever node.
type terms struct {
	ID       uint64 // random
	Values   [][]byte
	Level    consistency.Level
	Identity string
	Seconds  int64 // now, for TTLs
	Millis   int64 // now, for functions
	// In a database, Micros replaces Millis, and Began is the start of the transaction.
	Micros, Began int64 `msgpack:",omitempty"`

	Periods []plan.Period `msgpack:",omitempty"` // for each scan, if any reads the past

	Snapshot *snapshotTerms `msgpack:",omitempty"`
	Position *sql.Position  `msgpack:",omitempty"` // if the statement is replaced by its sql.Paged

	// The coordinator decides what the role may see. Another node may have no authorizer, or older grants.
	Enforced bool  `msgpack:",omitempty"` // the permissions of Identity count
	Masked   []int `msgpack:",omitempty"` // the numbers of the scans that read through masks
}

// query is one run of a statement.
type query struct {
	*Runner
	*sql.Statement
	exec, scans *exec.Executor // those of Runner, on the statement's transaction
	buffer      exec.Buffered  // of that transaction, or nil
	private     bool           // only this node has its rows as the transaction sees them

	whole     *wholeReads   // under scans; nil: the query reads no transactional table, or cannot have a snapshot
	quiet     *quietWatch   // that of whole, or nil
	taken     *txn.Snapshot // that it has to release, or nil
	neededPin atomic.Bool   // it has scanned, or read by an index
	unbounded bool          // see eval.Run

	// makeRoom returns how many more rows the client's page takes. If it is full, it waits until the client asks for the
	// next one. It is nil unless a cursor runs the query.
	makeRoom func() int

	onePage onePage
	paging  *paging // nil: its paging states have no positions
	clock   int64   // the timestamp to which its times of the past are relative; 0: it has none

	plan     *plan.Plan
	terms    terms
	rights   exec.Rights      // zero on a node that runs a task for another
	backend  settings.Backend // nil there too, and outside the PostgreSQL port
	tally    *activity.Tally  // nil on a node that runs a task for another
	warnings warnings
	failed   sync.Map // of the nodes that didn't answer a task: they get no more

	// What its goroutines compute once.
	lookups sync.Map // see eval.Run
	shared  struct {
		sync.Mutex
		header *request
		keys   map[*sql.Scan]*sql.Keys
		costs  map[string]float64 // what IndexCost has answered
		sizes  map[*schema.Table]float64
		late   map[int][]*eval.Expr // by the scan's number
	}

	explaining bool // the run is over or left out, so no subquery may begin
	sqlValues  bool // see exec.Params.SQLValues
	writing

	// Of the goroutine that drives it:
	reading  map[*sql.Scan]*reading
	moved    map[*sql.Join]*move // the last of each
	flows    map[operators.Node]*flow
	shuffles map[*sql.Shuffle]*shuffled
	locked   map[int]*lockedScan // by the scan's number
	bands    map[int]*sql.Keys   // likewise

	begun                                 time.Time
	known                                 atomic.Int64 // pages that are read or are to be
	pages, remote, repeated, rows, cached atomic.Int64
	sent, received                        atomic.Int64 // bytes of rows
	rolled                                atomic.Int64 // points that were aggregated from stored rollups
	origins                               originCounts
	compared                              Comparisons
}

func (r *Runner) newQuery(p *plan.Plan, t terms) *query {
	q := spareQueries.Get().(*query)
	*q = query{Runner: r, plan: p, Statement: p.Body.(*sql.Statement), terms: t, begun: time.Now(), exec: r.exec, scans: r.scans}
	return q
}

// put sets an entry of a map that may be nil. Most queries need none of their maps.
func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// header returns what all tasks of the query have in common.
func (q *query) header() (request, error) {
	q.shared.Lock()
	defer q.shared.Unlock()
	if q.shared.header == nil {
		header, err := q.newHeader()
		if err != nil {
			return request{}, err
		}
		q.shared.header = &header
	}
	return *q.shared.header, nil
}

// fixRights notes what the role may see, for all parts of the query.
func (q *query) fixRights() {
	q.rights = q.exec.RightsOf(q.terms.Identity, q.plan)
	q.terms.Enforced = q.rights.Enforced()
	for _, s := range q.Scans {
		if q.rights.SeesMasks(s.Table) {
			q.terms.Masked = append(q.terms.Masked, s.Number)
		}
	}
}

// within has the query run in a transaction, if there is one. Other nodes could not plan it under a draft.
func (q *query) within(b exec.Buffered, d exec.Draft) {
	q.buffer, q.exec, q.scans = b, q.exec.Drafting(d).Within(b), q.scans.Drafting(d).Within(b)
	q.private = d != nil || b != nil && slices.ContainsFunc(q.Scans, func(s *sql.Scan) bool { return b.Private(s.Table) })
}

func (q *query) newRun(ctx context.Context) *eval.Run {
	now := cmp.Or(q.terms.Micros, 1000*q.terms.Millis)
	x := spareRuns.Get().(*eval.Run)
	*x = eval.Run{
		Now: time.UnixMicro(now), Began: time.UnixMicro(cmp.Or(q.terms.Began, now)),
		Ctx: ctx, Pool: q.Pool, Params: q.terms.Values, Session: q.plan.Settings, Rules: q.plan.Rules, Lookups: &q.lookups,
		Backend: q.backend, Source: q, Host: q, Analyze: q.Analyze, Pace: paceOf(ctx), Unbounded: q.unbounded,
	}
	return x
}

// run gives the result, batch by batch, with its columns in their order.
func (q *query) run(ctx context.Context, give func(columns ...*eval.Vector)) {
	x, need := q.newRun(ctx), eval.ColumnsOf(q.Columns...)
	defer x.Close()
	defer x.Pace.End()
	catalog := q.Cluster.View().Catalog
	x.Alone = q.alone() && !catalog.AnyReservation() && !catalog.AnyPublishing() // Beside a large commit, claimLookup applies too.
	x.MaxCores, x.NewPace = q.workers.cores, func() eval.Pace { return newPace(sched.AsBulk(ctx)) }
	rows := func() {
		for b := range operators.RowsOf(x, q.Root, q.paging.withKeys(need)) {
			q.paging.enter(x, b)
			columns := make([]*eval.Vector, len(q.Columns))
			for i, c := range q.Columns {
				columns[i] = b.Cols[c.Index]
			}
			if !q.Explain {
				x.Pace.Wait(func() { give(q.forClient(columns)...) })
			}
		}
	}
	if w := q.Statement.Write; q.AllWrites != nil {
		if q.runWrite(ctx, x, rows); w != nil && !w.Returns {
			give(eval.Integer(q.affected).Value)
		}
	} else if !q.Explain || q.Analyze {
		rows()
	}
	if q.Explain {
		q.explaining = true
		lines := operators.Explain(x, q.Root, need)
		if q.Analyze {
			lines = append(lines, q.explainShuffles()...)
			lines = append(lines, fmt.Sprintf("Read at %s: %d rows in %d pages; %d of them on other nodes, "+
				"%d from the columnar cache, %d retried",
				q.terms.Level, q.rows.Load(), q.pages.Load(), q.remote.Load(), q.cached.Load(), q.repeated.Load()),
				fmt.Sprintf("Network: %d bytes of rows sent, %d received", q.sent.Load(), q.received.Load()))
			lines = append(lines, q.origins.load().explain()...)
			lines = append(lines, q.compared.explain()...)
			if n := q.rolled.Load(); n > 0 {
				lines = append(lines, fmt.Sprintf("Rollups: %d of the rows were not decoded", n))
			}
		}
		if q.JSON {
			lines = []string{operators.ExplainJSON(lines)}
		}
		give(&eval.Vector{Type: types.VarcharType, Null: make([]bool, len(lines)), S: lines})
	}
}
