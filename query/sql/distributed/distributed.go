// Package distributed runs SQL queries on a cluster. It splits scans and joins into tasks for the replicas that store
// the rows, and keeps results in cursors until the client requests the next page. It may import query/sql and its
// packages, the packages of query/cql, query/wire and lower layers. Start reading at Runner, then scan.go, broadcast_join.go and
// shuffle.go.
package distributed

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Options of New.
type Options struct {
	Self       vnodes.HostID
	DC         string
	Release    string // tasks go only between nodes of one release: each plans the statement itself
	Cluster    view.Cluster
	Transport  rpc.Transport
	Logger     *slog.Logger
	Now        func() time.Time
	Pool       *eval.Pool
	Timeout    time.Duration // of one page of a result
	BlockBytes int64         // memory of column blocks; 0: none are kept
	Moves      JoinPolicy
	Disk       colcache.DiskOptions

	// ExemptsLongWork lifts Timeout for the statements that report their progress, and for their steps.
	ExemptsLongWork bool
	// Statements lists what runs on this node. It may be nil.
	Statements *activity.Board

	ShuffleRows int // an operator that has so many rows left to read is shuffled; 0: none is

	// Jobs lists the upkeep of the columnar cache, and has the scheduler. It may be nil.
	Jobs *background.Runner
	// Garbage is called ten times a second while queries scan tables, and by ExpectGarbage.
	Garbage func(besideRequests bool)

	// Store has this node's replica.
	Store Store
	// Changed tells what was written to it (storage.Engine.Changed).
	Changed func(table row.StorageID, since uint64, in rowkey.Interval) (list []rowkey.Interval, now uint64, known bool)
	// PinnedVersion returns the version for Changed at which this replica has pinned a snapshot, or 0.
	PinnedVersion func(message.SnapshotID, row.StorageID) uint64
	// Written lets a sole node read without a snapshot. It may be nil.
	Written WriteCounter
	// Waiting returns how many statements wait for a lock. They don't count towards MaxQueries. It may be nil.
	Waiting func() int64
	// OpenSeries scans a series table of this node's replica. SeriesPageRows is the size of its pages; 0: the default.
	OpenSeries     func(context.Context, *storeapi.SeriesSpec) (storeapi.SeriesReader, error)
	SeriesPageRows int
	// Stored returns the catalog that the store follows, which may be newer than the view's. It may be nil.
	Stored func() *schema.Catalog
	// Version changes with every change to a range of this node's replica (storage.Engine.Version).
	Version func(row.StorageID, vnodes.Range) (uint64, error)
	// Readable returns the error with which this node's replica would refuse a read under a ring.
	Readable func(ring uint64, spec *storeapi.ReadSpec) error
}

// Runner runs the statements of package sql. Safe for concurrent use.
type Runner struct {
	Options
	ShuffleStats ShuffleStats

	unpublished transaction.Unpublished

	exec    *exec.Executor // as clients have it
	scans   *exec.Executor // without the guardrails of clients' pages
	workers *workerSlots
	guests  sched.RoleLimiter // a place for each request of another node
	blocks  colcache.Memory[block]
	disk    *colcache.Disk
	habits  sync.Map      // *tableHabits by tableKey
	scanned chan struct{} // wakes followChanges; capacity 1
	hosted  hosted
	leases  leases
	stats   Stats
	stamps  *stamps
	// avoided is when a replica was last late with its sums, or failed: a time.Time by vnodes.HostID.
	avoided    sync.Map
	small      [smallTables]atomic.Uint32              // their storage ids
	large      [smallTables]atomic.Uint32              // the storage ids of tables that gathered leaves alone
	seriesBits [smallTables][seriesKinds]atomic.Uint32 // see sliceBitsOf
	boot       [bootBytes]byte                         // random; the ids of cursors begin with it
	life       context.Context
	end        context.CancelCauseFunc
	running    sync.WaitGroup // cursors and guests

	mu struct {
		sync.Mutex
		cursors map[cursorID]*cursor
		ended   endedCursors
		writes  map[*query]bool // that run without a cursor
		spare   []*coroutine
		plans   map[uint64]*guestPlan // of other nodes' statements, by their fingerprints
	}
}

var errClosed = wire.Errorf(wire.CodeOverloaded, "the node is shutting down")

// New makes a runner.
func New(x *exec.Executor, o Options) *Runner {
	none := &guardrails.Settings{}
	o.Jobs = o.Jobs.Child() // only Close ends queries
	r := &Runner{Options: o, exec: x, scans: x.WithGuardrails(none), workers: newWorkers(runtime.GOMAXPROCS(0), &o)}
	r.stamps = newStamps()
	_, _ = rand.Read(r.boot[:]) // it never fails
	r.life, r.end = context.WithCancelCause(o.Jobs.Context())
	r.mu.cursors, r.mu.plans = map[cursorID]*cursor{}, map[uint64]*guestPlan{}
	r.blocks.Limit, r.disk = o.BlockBytes, colcache.NewDisk(o.Disk, o.Logger)
	o.Disk.Metrics.GaugeFunc("nodedb_sql_columnar_cache_memory_bytes", "Memory used by the columnar cache.",
		func() float64 { return float64(r.blocks.Bytes()) })
	o.Disk.Metrics.GaugeFunc("nodedb_sql_results_memory_bytes", "Memory of SQL results that wait for a client to fetch a page.",
		func() float64 { return float64(r.waitingBytes()) })
	r.blocks.Shrink, r.scanned = (*block).shrunk, make(chan struct{}, 1)
	if o.BlockBytes > 0 {
		r.running.Go(r.followChanges)
	}
	if o.Disk.Bytes > 0 {
		r.running.Go(r.tendBlockFiles)
	}
	return r
}

// Close ends all queries, and waits for them.
func (r *Runner) Close() {
	r.mu.Lock()
	r.end(errClosed)
	r.mu.Unlock()
	r.running.Wait()
	r.stopCoroutines()
	r.blocks.Clear()
	r.hosted.clear()
	r.leases.clear()
}

// Run gives a page of a statement's result. REQUIRES: params.Identity may run it. Errors are *wire.Error.
func (r *Runner) Run(ctx context.Context, p *plan.Plan, params *exec.Params) (res *exec.Result, err error) {
	if len(params.PageState) > 0 {
		res, err = r.resume(ctx, p, params)
	} else if res, err = r.readRow(ctx, p, params); res == nil && err == nil {
		res, err = r.start(ctx, p, params, nil)
		if errors.Is(err, errNeedsPositions) {
			res, err = r.start(ctx, p, params, &position{})
		}
	}
	if err != nil {
		return nil, wireError(err)
	}
	res.Kind = exec.ResultRows
	if len(params.PageState) == 0 || res.Columns == nil { // a later page keeps the columns of the first
		res.Columns = p.Columns
	}
	return res, nil
}

// start gives the first page after a position. Without a position, it runs the statement as it was planned.
func (r *Runner) start(ctx context.Context, p *plan.Plan, params *exec.Params, from *position) (*exec.Result, error) {
	// A second attempt would repeat a write. And a result with several pages requires a snapshot.
	pins := pinning{tables: p.Body.(*sql.Statement).ReadsLate || from != nil}
	res, err := r.begin(ctx, p, params, from, &pins)
	for try := 0; try < maxAvoided+3 && errors.Is(err, errNeedsSnapshot); try++ { // see nextPinning
		res, err = r.begin(ctx, p, params, from, &pins)
	}
	return res, err
}

// begin makes one attempt. With errNeedsSnapshot, it sets pins for the next.
func (r *Runner) begin(
	ctx context.Context, p *plan.Plan, params *exec.Params, from *position, pins *pinning,
) (*exec.Result, error) {
	values, seconds, err := r.bind(p, params)
	if err != nil {
		return nil, err
	}
	if params.Buffer != nil && !params.HasNow {
		seconds = params.Buffer.Seconds()
	}
	q := r.newQuery(p, terms{Level: params.Level, Identity: params.Identity, Seconds: seconds, Millis: r.Now().UnixMilli()})
	q.terms.ID, q.sqlValues, q.tally = randomID(), params.SQLValues, params.Tally
	if p.Rules.Has(dialect.TransactionTime) {
		if q.terms.Micros = r.Now().UnixMicro(); !params.Began.IsZero() {
			q.terms.Began = params.Began.UnixMicro()
		}
	}
	q.params = exec.Params{
		Filling: params.Filling,
		Level:   params.Level, Serial: params.Serial, Timestamp: params.Timestamp, Identity: params.Identity, Effects: params.Effects,
	}
	q.within(params.Buffer, params.Draft)
	q.backend = settings.BackendOf(ctx)
	q.fixRights()
	warnings, err := r.exec.GuardReadLevel(params.Level)
	if err != nil {
		return nil, err
	}
	q.warnings.add(warnings)
	q.warnings.add(q.Cautions)
	q.terms.Values = buffers.CloneAll(values) // the query outlives its request
	if q.Groups && !r.exec.Guardrails().GroupBy {
		return nil, errors.New("guardrail group_by violated: GROUP BY is not allowed (group_by_enabled)")
	}
	if key, ok := q.isOneWrite(params); ok {
		return q.writeOne(ctx, key)
	}
	if from == nil {
		q.onePage = newOnePage(params, q)
	} else {
		q.paging = &paging{q: q, at: *from, pageRows: params.PageSize}
		if err := q.guard(func() { q.paging.begin(ctx) }); err != nil {
			return nil, err
		}
	}
	if err := q.fixPeriods(ctx); err != nil {
		return nil, err
	}
	if err := q.readWhole(ctx, *pins); err != nil {
		return nil, err
	}
	if q.whole != nil && from.isAfterRow() {
		q.warnings.add([]string{newSnapshot})
	}
	c, err := r.open(q, sched.From(ctx), activity.ProgressOf(ctx))
	if err != nil {
		q.releaseSnapshot()
		return nil, err
	}
	res, err := c.page(ctx, 0, params.PageSize)
	if err != nil && q.whole != nil && q.whole.failed.Load() {
		if q.quiet != nil {
			q.Cautious.Store(cautiousRuns)
		}
		*pins = q.nextPinning(*pins)
		return nil, errNeedsSnapshot
	}
	return res, err
}

// guard calls f, and gives what it fails with. A bug ends the query, not the node.
func (r *Runner) guard(f func()) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = wire.Errorf(wire.CodeServer, "%v", budget.Panicked(r.Logger, p, "running a SQL query"))
		}
	}()
	defer eval.Catch(&err)
	f()
	return nil
}

func wireError(err error) *wire.Error {
	switch e, ok := errors.AsType[*wire.Error](err); {
	case ok:
		return e
	case errors.Is(err, eval.ErrBusy):
		return wire.Errorf(wire.CodeOverloaded, "%v", err)
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return wire.Errorf(wire.CodeServer, "The request was cancelled or timed out before it completed: %v", err)
	}
	return wire.From(wire.CodeInvalid, sqlstate.Default(sqlstate.DataException, err))
}
