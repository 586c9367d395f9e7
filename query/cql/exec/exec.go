package exec

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/turnqueue"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of a request. Each has an error that names it, or makes a page shorter.
const (
	// MaxResult bounds the rows of a SELECT that isn't paged, in bytes.
	MaxResult = limits.Result
	// MaxPage bounds the rows of one page, in bytes: a page that reaches it ends early.
	MaxPage = 8 << 20
	// wholeRead is what a read gives at most, in bytes.
	wholeRead = 1 << 20
	// maxPageTime ends a page that has taken so long, even an empty one. The Java driver waits for 2 seconds by default.
	maxPageTime = 1500 * time.Millisecond
	// maxSearchTime fails a page that is still empty, with Params.NeedsRow. The Python driver waits for 10 seconds by default.
	maxSearchTime = 8 * time.Second
	// MaxAhead is how far ahead of this node's clock a client's own timestamp may lie.
	MaxAhead = 24 * time.Hour
	// MaxMutation bounds one statement's mutation of one partition, in bytes.
	MaxMutation = plan.MaxBatchSize
)

// NoTimestamp in Params says that the client gave none.
const NoTimestamp int64 = -1 << 63

// Params are a request's options.
type Params struct {
	Values     [][]byte // positional (in marker order), or by Names; nil is null
	Unset      []bool   // nil, or for each value: UNSET
	Names      []string // named values: as long as Values
	Level      consistency.Level
	Serial     consistency.Level // of conditions; zero: SERIAL
	PageSize   int               // rows; 0: not paged
	PageState  []byte
	Timestamp  int64  // µs; NoTimestamp: ours
	Keyspace   string // v5: overrides the session's
	HasNow     bool   // v5: the client says the time
	NowSeconds int64
	Trace      bool
	TraceID    [16]byte // of a traced request; zero: a random one
	Filling    Filling
	// Drawn says that the engine has decided whether to trace it unasked, and Sampled how: a request that Start declines must not have two chances.
	Drawn, Sampled bool
	Attempt        *Attempt // nil: the request is made once
	Effects        *Effects // nil: nobody asks whether a failed request wrote something
	Identity       string   // the role that asks, as the engine sets it; "": nobody is asked for one, or the node itself asks

	Operation metrics.Operation // set by the engine, for the protocol server's metrics
	// Tally counts the rows that the request reads. The engine sets it, and records the request, except for Start. It may be nil.
	Tally *activity.Tally

	// NeedsRow says that the client could take an empty page for the end of the result.
	NeedsRow bool
	// FromDriver says that a CQL driver has encoded the values, which may send milliseconds for any timestamp.
	FromDriver bool
	// FixedColumns is that of the client's session. The engine sets it.
	FixedColumns bool
	// Warned belongs to the client's connection. If it is nil, each execution gives all warnings.
	Warned *plan.Warned
	// Keys lets a SELECT that is part of an SQL query skip the series that the query has no use for.
	Keys *keyfilter.Filter
	// Waits is coordinator.ReadRequest.Waits for such a SELECT.
	Waits bool
	// Terms, unless it is nil, are the only rows that such a SELECT returns.
	Terms *plan.Terms
	// Period, unless it is zero, replaces the times of a SELECT that reads the past as a part of an SQL query.
	Period plan.Period
	// Buffer is the transaction that the statement runs in, or nil. The caller passes it to Executor.Within.
	Buffer Buffered
	// Draft is that transaction's schema changes, or nil. The caller passes it to Executor.Drafting.
	Draft Draft
	// CountRows has an UPDATE or DELETE without IF return the number of its rows: see sendCounted.
	CountRows bool
	// RowBytes, if it is known, is the size of the values that a SELECT of one row reads. A large row then gets reused memory.
	RowBytes int
	// Began is when the statement's SQL transaction began; zero: now.
	Began time.Time
	// Rows returns the values of the next row of COPY FROM, or io.EOF.
	Rows func() ([][]byte, error)

	FutureTimestamps bool // the client asks to write beyond MaxAhead: see keepsFuture
	SQLValues        bool // parameters and results have SQL-only types, not their stored ones: see eval.SQLType
}

// ValueBytes returns the total size of the bound values.
func (p *Params) ValueBytes() (size int) {
	for _, v := range p.Values {
		size += len(v)
	}
	return size
}

// ResultKind as numbered in the binary protocol.
type ResultKind int32

// The kinds of result.
const (
	ResultVoid         ResultKind = 1
	ResultRows         ResultKind = 2
	ResultSetKeyspace  ResultKind = 3
	ResultSchemaChange ResultKind = 5
)

// Change is what a SCHEMA_CHANGE result and event carry: CREATED|UPDATED|DROPPED, KEYSPACE|TABLE|TYPE, names.
type Change struct{ Kind, Object, Keyspace, Name, Args string }

// Result of a statement.
type Result struct {
	Kind      ResultKind
	Columns   []plan.ColumnSpec
	Rows      []byte // RowCount × len(Columns) values, each a CQL [bytes] (int32 length, -1 null)
	RowCount  int
	PageState []byte // nil: no more
	Warnings  []string
	Keyspace  string // SetKeyspace
	Change    Change // SchemaChange
	TraceID   [16]byte
	Bindings  []byte // plan.Select.Bindings; read-only

	SQL         bool // the SQL engine produced the result
	SetLanguage bool // the statement changed the session's language
	Text        bool // Rows has each value in PostgreSQL's text format
	Committed   bool // it is the result of a SQL write that no rollback can undo

	Tag     string   // PostgreSQL's command tag, where the plan's Kind is not it
	Remarks []string // those of Warnings that PostgreSQL sends as a NOTICE: what IF EXISTS skipped and CASCADE dropped

	home *sync.Pool // where the memory of Rows goes
	lent *[]byte    // where it came from; nil: nowhere
}

// Release gives the memory of Rows back, for another result. Nobody has to call it; who does looks at Rows no more.
func (r *Result) Release() {
	if r.home == nil || cap(r.Rows) > maxReleased {
		return
	}
	if r.lent == nil {
		r.lent = new([]byte)
	}
	buffers.Spoil(slices.Clip(r.Rows))
	*r.lent = r.Rows[:0]
	r.home.Put(r.lent)
	r.Rows, r.home, r.lent = nil, nil, nil
}

// maxReleased is the largest memory of a result's rows that is used again, in bytes. A full page is a little over 1 MiB.
var maxReleased = sizes.Vary("exec.maxReleased", 2<<20, 512)

// Executor runs plans. Safe for concurrent use.
type Executor struct {
	*common
	cluster Cluster
	now     nowReader // cluster, when it is one
	direct  bool      // no transaction or snapshot stands between the executor and the coordinator
	guards  atomic.Pointer[guards]

	passwords Passwords
	readCDC   CDCReader
}

// common is what an executor shares with those that Around makes of it, once or twice for each statement.
type common struct {
	*reused
	node    Cluster // the one that cluster may wrap, for system tables
	draft   Draft   // nil: schema changes take effect at once
	system  map[string]*schema.Keyspace
	sources plan.Sources
	traces  *trace.Recorder // nil: none are kept
	rooms   *rooms
	bulk    chan struct{} // has a value for each round of a bulk write

	bulkLines *turnqueue.Queues // of bulk writes to one partition
	memory    *budget.Pool
	temporary func() (sorter.File, error)

	sequences   sequence.Sequences
	constraints *constraints.Node

	authorizes       bool
	certificateRoles bool
	compileFormula   plan.FormulaCompiler
}

// reused is what all executors of a node share.
type reused struct {
	waiters sync.Pool
	results sync.Pool // of *[]byte: memory of results' rows
	started starts
}

// Options of New.
type Options struct {
	Guardrails *guardrails.Settings // required
	Now        func() time.Time     // default time.Now: what now() and currentTimestamp() show
	UUID       func() [16]byte      // random ids; default crypto/rand
	Authorizes bool                 // permissions count
	Passwords  Passwords            // nil: no role gets one
	Memory     *budget.Pool         // of all requests; nil: they have no limit
	ReadCDC    CDCReader            // nil: CDC tables can't be read

	// Temporary creates a file in which a bulk write sorts its rows. nil: it sorts only in memory.
	Temporary func() (sorter.File, error)

	CertificateRoles bool                 // a client certificate logs in as the role that it names
	CompileFormula   plan.FormulaCompiler // nil: writes to tables with SQL expressions fail
}

// New makes an executor.
func New(c Cluster, o Options) *Executor {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.UUID == nil {
		o.UUID = randomUUID
	}
	id := o.UUID()
	generator, err := types.NewTimeuuidGenerator(o.Now, &seedReader{seed: id[:]})
	if err != nil { // the reader above never fails
		panic(err)
	}
	x := &Executor{cluster: c, passwords: o.Passwords, readCDC: o.ReadCDC}
	x.common = &common{
		node: c, system: systables.Keyspaces(), memory: o.Memory, temporary: o.Temporary, rooms: new(rooms),
		reused: new(reused), authorizes: o.Authorizes, compileFormula: o.CompileFormula, certificateRoles: o.CertificateRoles,
		sources: plan.Sources{Now: o.Now, UUID: o.UUID, Timeuuid: generator.Next, Log: new(plan.LogCounter)},
	}
	x.bulk, x.bulkLines = make(chan struct{}, maxBulkRounds), new(turnqueue.Queues)
	x.SetGuardrails(o.Guardrails)
	x.now, _ = c.(nowReader)
	x.direct = true
	if t, ok := c.(systables.Tracer); ok {
		x.traces = t.Traces()
	}
	x.constraints = &constraints.Node{Temporary: o.Temporary}
	x.sequences = sequence.New(c, x.With(c, &guardrails.Settings{}).firstRow)
	x.sources.Next = x.sequences.NextValue
	return x
}

// seedReader gives the bytes of a seed over and over.
type seedReader struct{ seed []byte }

func (r *seedReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = r.seed[i%len(r.seed)]
	}
	return len(p), nil
}

func randomUUID() (id [16]byte) {
	if _, err := rand.Read(id[:]); err != nil {
		panic(err) // crypto/rand does not fail: it ends the process itself
	}
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}

// Schema is what names mean now.
func (x *Executor) Schema() *plan.Schema {
	// A call of SchemaOf would keep this from being inlined, and cost each request an allocation.
	return &plan.Schema{Catalog: x.Catalog(), System: x.system, CompileFormula: x.compileFormula}
}

// SchemaOf is what names mean in a catalog.
func (x *Executor) SchemaOf(c *schema.Catalog) *plan.Schema {
	return &plan.Schema{Catalog: c, System: x.system, CompileFormula: x.compileFormula}
}

// Cluster is what plans run on.
func (x *Executor) Cluster() Cluster { return x.cluster }

// Catalog is the newest schema, as the executor's client sees it.
func (x *Executor) Catalog() *schema.Catalog {
	if x.draft != nil {
		return x.draft.Catalog()
	}
	return x.cluster.Catalog().Public()
}

// Run runs a plan. Errors are *wire.Error.
func (x *Executor) Run(ctx context.Context, p *plan.Plan, params *Params) (*Result, error) {
	r := x.newRequest(ctx, p, params)
	if sel, ok := p.Body.(*plan.Select); ok && sel.OneRow() { // it reads nothing ahead
		defer r.release()
	} else {
		defer r.closeMemory()
	}
	if err := r.bind(p, params.Values, params.Unset, params.Names); err != nil {
		return nil, err
	}
	span := r.traced()
	if span != nil {
		span.Addf("Parsed and planned: %s", p.Kind)
	}
	res, err := r.run()
	if err != nil {
		return nil, ClientError(r.memoryFirst(err))
	}
	if span != nil && res.Kind == ResultRows {
		span.Addf("Made a page of %d row(s), %d bytes", res.RowCount, len(res.Rows))
	}
	res.TraceID = r.trace
	res.Warnings = p.AppendWarnings(append(r.warnings, res.Warnings...), plan.WarnAlone)
	return res, nil
}

// request is one run of a plan.
type request struct {
	x      *Executor
	ctx    context.Context
	plan   *plan.Plan
	bound  *plan.Plan // whose values env has: plan, or a statement of a batch
	params *Params
	env    plan.Env
	trace  [16]byte
	stamp  int64       // of the request's writes; 0: not taken yet
	rows   []row.Entry // room of the rows of its first mutation

	generated []txn.Read // of the rows that must not exist: see noteGeneratedKey

	increments uint64 // of counters; each has a number
	attempts   *attempts
	move       *constraints.Move // that its last evaluation has decided on; nil: none
	evaluation *evaluation       // nil outside a round on a transactional table

	warnings []string // of guardrails

	scratch, retained budget.Meter // of env
}

var requests = sync.Pool{New: func() any { return new(request) }}

// newRequest returns a request. The caller ends it with releaseRequest or closeMemory.
func (x *Executor) newRequest(ctx context.Context, p *plan.Plan, params *Params) *request {
	r := requests.Get().(*request)
	r.x, r.ctx, r.plan, r.params = x, ctx, p, params
	return r
}

// release is closeMemory for a request that nothing refers to any more.
func (r *request) release() {
	r.closeMemory()
	*r = request{}
	requests.Put(r)
}

// traced gives a request that wants it a trace's id, and the span for the engine's own steps.
func (r *request) traced() *trace.Span {
	if !r.params.Trace {
		return nil
	}
	if r.trace = r.params.TraceID; r.trace == [16]byte{} {
		r.trace = r.x.sources.UUID()
	}
	return r.x.traces.Span(r.trace, "query")
}

func (r *request) run() (*Result, error) {
	switch body := r.plan.Body.(type) {
	case *plan.Select:
		if r.plan.Masked != nil {
			return r.selectMasked(body, r.plan.Masked)
		}
		return r.selectRows(body)
	case *plan.Write:
		return r.write(body)
	case *plan.Batch:
		return r.batchStatement(body)
	case *plan.Transaction:
		return r.transaction(body)
	case *plan.Change:
		if body.AdvanceSequences {
			return r.advanceSequences(body)
		}
		return r.change(body)
	case *plan.Use:
		return &Result{Kind: ResultSetKeyspace, Keyspace: body.Keyspace}, nil
	case *plan.Describe:
		return r.describe(body)
	case *plan.Access:
		return r.access(body)
	case *plan.Nothing:
		return &Result{Kind: ResultVoid}, nil
	}
	return nil, wire.Errorf(wire.CodeServer, "cannot run a %s", r.plan.Kind)
}

// bind takes a statement's values: checked against the markers' types, and canonical.
func (r *request) bind(p *plan.Plan, values [][]byte, unset []bool, names []string) error {
	r.openMemory()
	r.env.Sources = r.sources()
	if p.Calls {
		r.env.Ended = r.ctx.Done()
	}
	switch {
	case r.params.HasNow:
		r.env.Now = r.params.NowSeconds
	case r.params.Attempt != nil:
		r.env.Now = time.UnixMicro(r.params.Attempt.Stamp).Unix()
	default:
		r.env.Now = r.x.cluster.Seconds()
	}
	values, unset, err := inMarkerOrder(p, values, unset, names)
	if err != nil {
		return err
	}
	if values, err = r.bindDocuments(p, values); err != nil {
		return err
	}
	copied := false
	for i, v := range values {
		m := &p.Markers[i]
		if len(names) > 0 { // one value may stand for thousands of markers
			if err := r.env.Retain(len(v)); err != nil {
				return err
			}
		}
		if err := m.Type.Validate(v); err != nil {
			return p.Places[i].Errorf("Invalid value of type %s: %v", m.Type, err)
		}
		if err := r.checkMicros(m, v); err != nil {
			return err
		}
		if len(v) == 0 || len(m.Type.Elems) == 0 {
			continue
		}
		c, err := r.env.Canonical(m.Type, v)
		if err != nil {
			return err
		}
		if len(c) == 0 || &c[0] != &v[0] {
			if err := r.env.Retain(len(c)); err != nil {
				return err
			}
			if !copied {
				values, copied = append([][]byte(nil), values...), true
			}
			values[i] = c
		}
	}
	r.env.Values, r.env.Unset = values, unset
	if r.bound = p; p.Written {
		r.cautionBound()
	}
	return r.findExactFloats()
}

// inMarkerOrder returns one value for each marker of a statement.
func inMarkerOrder(p *plan.Plan, values [][]byte, unset []bool, names []string) ([][]byte, []bool, error) {
	if len(names) > 0 {
		return byName(p, values, unset, names)
	}
	if len(values) != len(p.Markers) {
		return nil, nil, wire.Errorf(wire.CodeInvalid, "there were %d markers(?) in CQL but %d bound variables%s",
			len(p.Markers), len(values), wanted(p.Markers))
	}
	if unset != nil && len(unset) != len(values) {
		return nil, nil, wire.Errorf(wire.CodeProtocol, "%d values but %d unset flags", len(values), len(unset))
	}
	return values, unset, nil
}

// maxWanted is how many markers an error lists.
const maxWanted = 12

// wanted lists the markers of a statement.
func wanted(markers []plan.ColumnSpec) string {
	var list []string
	for i, m := range markers {
		if i == maxWanted {
			list = append(list, "…")
			break
		}
		list = append(list, m.Name+" "+m.Type.String())
	}
	if len(list) == 0 {
		return ""
	}
	return "; bind a value for each of " + strings.Join(list, ", ")
}

// byName puts named values into the markers' order.
func byName(p *plan.Plan, values [][]byte, unset []bool, names []string) ([][]byte, []bool, error) {
	if len(names) != len(values) {
		return nil, nil, wire.Errorf(wire.CodeProtocol, "The request has %d bind variable "+
			"names but %d values", len(names), len(values))
	}
	index := make(map[string]int, len(names))
	for i, n := range names {
		index[n] = i
	}
	markers := p.Markers
	out, flags := make([][]byte, len(markers)), []bool(nil)
	if unset != nil {
		flags = make([]bool, len(markers))
	}
	for i, m := range markers {
		j, ok := index[m.Name]
		if !ok {
			return nil, nil, p.Places[i].Errorf("No value for the bind variable :%s", m.Name)
		}
		out[i] = values[j]
		if flags != nil && j < len(unset) {
			flags[i] = unset[j]
		}
	}
	return out, flags, nil
}

// timestamp stamps the request's writes: the client's time, or the cluster's clock once a request.
func (r *request) timestamp() int64 {
	if r.params.Timestamp != NoTimestamp {
		return r.params.Timestamp
	}
	if r.params.Attempt != nil {
		return r.params.Attempt.Stamp
	}
	if r.stamp == 0 {
		r.stamp = r.x.cluster.Timestamp()
	}
	return r.stamp
}

// Brief reports whether a plan is as a rule one request to the coordinator: a plain write, or a page of one partition.
func Brief(p *plan.Plan) bool {
	switch body := p.Body.(type) {
	case *plan.Write:
		return body.Plain()
	case *plan.Select:
		for i := range body.Where.Keys {
			if body.Where.Keys[i].Op != cql.Eq {
				return false
			}
		}
		return body.Where.Keys != nil && body.Table.View == nil && body.AsOf == nil && body.CDC == nil && !body.Grouped && !body.Filtering && !p.Calls
	}
	return false
}
