// Package query is the engine that strings parser, planner and executor together, with prepared statements and the
// system tables. Doors call it. It may import everything of lower ranks and its own subpackages but the doors. Start
// reading at Engine.
package query

import (
	"context"
	"crypto/md5"
	"errors"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/planner"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Session is one client's state: see sqlsession.Session.
type Session = sqlsession.Session

// Params are a request's options: see exec.Params.
type Params = exec.Params

// Warned has the warnings that a connection has received: see plan.Warned.
type Warned = plan.Warned

// NoTimestamp in Params says that the client gave none.
const NoTimestamp = exec.NoTimestamp

// ResultKind as numbered in the binary protocol.
type ResultKind = exec.ResultKind

// The kinds of result.
const (
	ResultVoid         = exec.ResultVoid
	ResultRows         = exec.ResultRows
	ResultSetKeyspace  = exec.ResultSetKeyspace
	ResultSchemaChange = exec.ResultSchemaChange
)

// ColumnSpec describes a result column or a bind marker.
type ColumnSpec = plan.ColumnSpec

// WireColumns describes columns as the CQL protocol does.
func WireColumns(specs []ColumnSpec) []wire.Column {
	columns := make([]wire.Column, len(specs))
	for i, s := range specs {
		columns[i] = wire.Column{Keyspace: s.Keyspace, Table: s.Table, Name: s.Name, Type: s.Type}
	}
	return columns
}

// Result of a statement: see exec.Result.
type Result = exec.Result

// Change is what a SCHEMA_CHANGE result and event carry: CREATED|UPDATED|DROPPED, KEYSPACE|TABLE|TYPE, names.
type Change = exec.Change

// Prepared statement's description.
type Prepared struct {
	ID           [16]byte
	Markers      []ColumnSpec
	PartitionKey []uint16     // marker indexes that make up the routing key, when all are markers
	Columns      []ColumnSpec // of the result; nil when there are no rows
}

// BatchKind as numbered in the binary protocol.
type BatchKind uint8

// The kinds of batch.
const (
	BatchLogged BatchKind = iota
	BatchUnlogged
	BatchCounter
)

// BatchStatement is one statement of a protocol-level batch: text, or a prepared id.
type BatchStatement struct {
	Query  string
	ID     *[16]byte
	Values [][]byte
	Unset  []bool
}

// Engine answers CQL. Safe for concurrent use. Errors are *wire.Error.
type Engine struct {
	*shared
	exec  *exec.Executor
	draft *draft.Draft // nil, except in an engine that In has returned
}

// shared is the part of an engine that does not depend on a transaction's catalog.
type shared struct {
	prepared *cache
	kept     *cache // see kept.go
	missed   missed
	secured  bool   // permissions count
	readOnly string // see Options.ReadOnly
	version  string // see Options.Release
	audit    Auditor
	activity *activity.Board
	traces   *trace.Recorder
	tracing  atomic.Uint64       // the bits of the probability
	sql      *distributed.Runner // nil: CQL alone

	scheduler *sched.Scheduler
	peers     *PreparedPeers // nil: no other node is asked for a statement
	drafts    *draft.Keeper
	base      *Engine // the engine without a draft
	states    stateSeal
}

// Auditor hears what was run. err says how it ended; several plans are a batch, and none is a text that is no statement. Who isn't wanted needn't be told of.
type Auditor interface {
	Wants(s *Session, p *plan.Plan) bool
	Ran(s *Session, err error, plans ...*plan.Plan)
}

// Options of NewEngine.
type Options struct {
	MaxPrepared     int    // statements kept, the least recently used go first; default 10,000
	MaxPreparedCost int64  // bytes of memory that those are taken to cost together (costOf), by the same rule; default 256 MiB
	Release         string // nodedb's own version
	Exec            exec.Options
	Audit           Auditor              // nil: nobody hears
	Activity        *activity.Board      // nil: nobody watches
	Traces          *trace.Recorder      // of statements that are traced unasked
	SQL             *distributed.Options // nil: CQL alone
	Scheduler       *sched.Scheduler     // nil: no request waits
	PrepareFiles    draft.PrepareFiles   // nil: large transactions publish all rows by writes
	ReadOnly        string               // why clients may change nothing; "": they may
	PagingSecrets   func() [][]byte      // the same on all nodes, and never empty; nil: no paging state is sealed
}

// DefaultMaxPrepared is how many prepared statements are kept where Options don't say.
const DefaultMaxPrepared = 10_000

// DefaultMaxPreparedCost, in bytes: room for DefaultMaxPrepared statements of 300 characters, or for 4 of the longest that are parsed.
const DefaultMaxPreparedCost = 256 << 20

// NewEngine wires an engine.
func NewEngine(c exec.Cluster, o Options) *Engine {
	o.Exec.CompileFormula = sql.CompileFormula
	if o.MaxPrepared <= 0 {
		o.MaxPrepared = DefaultMaxPrepared
	}
	if o.MaxPreparedCost <= 0 {
		o.MaxPreparedCost = DefaultMaxPreparedCost
	}
	if o.Exec.ReadCDC = cdcReader(c); o.SQL != nil && o.SQL.Pool != nil {
		o.Exec.Temporary = o.SQL.Pool.CreateOptional
	}
	e := &Engine{exec: exec.New(c, o.Exec), shared: &shared{prepared: newCache(o.MaxPrepared, o.MaxPreparedCost), secured: o.Exec.Authorizes, audit: o.Audit, activity: o.Activity, traces: o.Traces}}
	e.readOnly, e.drafts, e.base = o.ReadOnly, draft.NewKeeper(e.exec), e
	e.drafts.PrepareFiles = o.PrepareFiles
	e.kept = newCache(maxKept, maxKeptBytes)
	e.scheduler, e.version, e.states = o.Scheduler, o.Release, o.PagingSecrets
	if o.SQL != nil {
		e.sql = distributed.New(e.exec, *o.SQL)
	}
	return e
}

// SetGuardrails holds requests to other guardrails from now on.
func (e *Engine) SetGuardrails(g *guardrails.Settings) { e.exec.SetGuardrails(g) }

// audited says whether somebody hears of a statement.
func (e *Engine) audited(s *Session) bool { return e.audit != nil && !s.Internal }

// keyspaceOf is the keyspace that a request's names are looked up in.
func keyspaceOf(s *Session, override string) string {
	if override != "" {
		return override
	}
	return s.Keyspace
}

// Again says what a second attempt at a statement would do, which has come over HTTP.
func (e *Engine) Again(ctx context.Context, language Language, text, keyspace string) (exec.Again, error) {
	st := e.statement(e.meter(ctx), nil, clientOf(&Session{Direct: true, Language: language}), text, keyspace)
	defer st.Memory.Reset()
	planned, err := st.Plan()
	if err != nil {
		return 0, err
	}
	return exec.AgainOf(planned), nil
}

// Query parses, plans and runs one statement.
func (e *Engine) Query(ctx context.Context, s *Session, cql string, p *Params) (*Result, error) {
	e = e.In(s.Transaction)
	keyspace := keyspaceOf(s, p.Keyspace)
	if res, err := e.runByShape(ctx, s, cql, keyspace, p); res != nil || err != nil {
		return res, err
	}
	m := e.meter(ctx)
	defer m.Reset()
	task := planningTask(ctx, len(cql) >= longText)
	planned, err := e.planFor(m, s, cql, keyspace)
	task.End()
	ctx = m.Share(ctx)
	if err != nil {
		if e.audited(s) {
			e.audit.Ran(s, err)
		}
		return nil, err
	}
	return e.runText(ctx, s, planned, p)
}

func (e *Engine) run(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	if p.Operation == metrics.OpOther { // the steps of a statement keep its operation
		p.Operation = operationOf(planned)
	}
	if e.draw(s, p) {
		return e.sample(s, planned.Text, p, func() (*Result, error) { return e.run(ctx, s, planned, p) })
	}
	tally, laterPage, begun := e.tallyOf(s, planned, false), len(p.PageState) > 0, metrics.Now()
	p.Tally = tally
	res, err := e.runTimed(ctx, s, planned, p)
	outcome := outcomeOf(begun, laterPage, res, err)
	if returnsCount(planned) {
		outcome.Rows = 0
	}
	tally.Record(outcome)
	if err != nil && !sqlsession.IsDefinition(planned) {
		e.ConstraintCounts().Count(err)
	}
	if e.audited(s) {
		e.audit.Ran(s, err, planned)
	}
	return res, err
}

func (e *Engine) runAllowed(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	planned, err := e.personalize(ctx, s, planned)
	if err != nil {
		return nil, err
	}
	if err := e.allow(s, planned); err != nil {
		return nil, err
	}
	p.Identity, p.ScansForbiddenBy = s.Identity, ""
	if !p.OwnRead {
		p.ScansForbiddenBy = e.ScansForbiddenBy(s)
	}
	if _, ok := planned.Body.(planner.SetLanguage); ok { // it is no part of a transaction
		return e.runBody(ctx, s, planned, p)
	}
	return e.runSealed(ctx, s, planned, p)
}

// runBody hands a plan to the part of the engine that runs it.
func (e *Engine) runBody(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	switch body := planned.Body.(type) {
	case *sql.Statement:
		if p.Draft = nil; e.draft != nil {
			p.Draft = e.draft
		}
		res, err := e.runSQL(ctx, s, planned, body, p)
		if err == nil {
			res.SQL = true
			res.Warnings = planned.AppendWarnings(res.Warnings, plan.WarnAlways)
		}
		return res, err
	case *ddl.Statement:
		res, err := e.runDDL(ctx, s, body, p)
		if err == nil {
			res.Warnings = planned.AppendWarnings(res.Warnings, plan.WarnAlways)
		}
		return res, err
	case planner.SetLanguage:
		return setLanguage(s, body.Language), nil
	}
	var warnings []string
	if change, ok := planned.Body.(*plan.Change); ok {
		if planned.Written && change.Op == schema.DropKeyspace {
			if err := ddl.CheckDropKeyspace(&change.Change, e.exec.Schema()); err != nil {
				return nil, err
			}
		}
		var err error
		if warnings, err = e.keepViews(ctx, &change.Change, p); err != nil {
			return nil, err
		}
	}
	res, err := e.exec.Within(p.Buffer).Run(ctx, planned, p)
	if err == nil && len(warnings) > 0 {
		res.Warnings = append(res.Warnings, warnings...)
	}
	if err == nil && res.Kind == ResultSetKeyspace {
		s.Keyspace = res.Keyspace
	}
	return res, err
}

// statementID names a prepared statement as Cassandra does: MD5 of the session's keyspace and the text.
func statementID(keyspace, text string) [16]byte { return md5.Sum([]byte(keyspace + text)) }

// Prepare plans a statement for Execute.
func (e *Engine) Prepare(ctx context.Context, s *Session, cql, keyspace string) (*Prepared, error) {
	if err := ctx.Err(); err != nil {
		return nil, wire.Errorf(wire.CodeServer, "The request was cancelled or timed out before it completed: %v", err)
	}
	if err := s.Login.Check(); err != nil { // plans and their errors reveal the schema
		return nil, err
	}
	m := e.meter(ctx)
	defer m.Reset()
	keyspace = keyspaceOf(s, keyspace)
	given := e.statement(m, s.Settings, clientOf(s), cql, keyspace)
	planned, err := withFingerprint(given.Plan())
	if err != nil {
		return nil, err
	}
	st := newStatement(given.Text, keyspace, planned)
	st.language = preparedLanguage(given.Client.Language, planned)
	if st.bytes > e.prepared.maxBytes {
		return nil, wire.Errorf(wire.CodeInvalid, "A prepared statement of %d bytes would use %d bytes of memory, "+
			"the limit is %d (prepared_statements_cache_size); "+
			"use bind parameters for its values", len(cql), st.bytes, e.prepared.maxBytes)
	}
	id := e.identify(s, st)
	e.prepared.put(keyOf(id), st)
	return describePrepared(id, planned), nil
}

func describePrepared(id [16]byte, p *plan.Plan) *Prepared {
	return &Prepared{ID: id, Markers: p.Markers, PartitionKey: p.PartitionKey, Columns: p.Columns}
}

// Execute runs a prepared statement; an id that the peers don't know either gives an UNPREPARED error. A statement
// whose table changed is planned anew.
func (e *Engine) Execute(ctx context.Context, s *Session, id [16]byte, p *Params) (*Result, error) {
	planned, err := e.lookupFor(s, id)
	if err != nil {
		return nil, err
	}
	p.FixedColumns = s.FixedColumns
	res, err := e.runForClient(ctx, s, planned, p)
	if err == nil && s.FixedColumns && !decodes(planned, res) {
		e.Abandon(res.PageState)
		return nil, exec.ErrColumnsChanged
	}
	return res, err
}

// runForClient runs a statement, and leaves out the warnings that the client's connection has had.
func (e *Engine) runForClient(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	res, err := e.run(ctx, s, planned, p)
	dropRepeatedWarnings(res, p, planned)
	return res, err
}

// dropRepeatedWarnings applies Params.Warned to a result, which may be nil.
func dropRepeatedWarnings(res *Result, p *Params, plans ...*plan.Plan) {
	if res != nil && len(res.Warnings) > 0 { // results without warnings may be shared
		res.Warnings = p.Warned.Filter(res.Warnings, plans...)
	}
}

// lookupFor is lookup for a client, which prepares the statement again after UNPREPARED. That is also how gocql learns
// new columns and types. A driver that then repeats the old id gets an error, or it would never stop.
func (e *Engine) lookupFor(s *Session, id [16]byte) (*plan.Plan, error) {
	p, err := e.lookup(s, id)
	if err != nil && e.peers != nil && s.Login.Check() == nil {
		if err := e.peers.adopt(keyOf(id)); err != nil {
			return nil, err
		}
		p, err = e.lookup(s, id)
	}
	answered, ok := errors.AsType[*wire.Error](err)
	if retyped := answered == wire.ErrRetyped; retyped || ok && answered.Code == wire.CodeUnprepared {
		if insists := e.missed.add(s, id, retyped); retyped && !insists {
			return nil, &wire.Error{Code: wire.CodeUnprepared, Message: answered.Message, ID: id}
		}
		if retyped && s.FixedColumns {
			return nil, errOtherColumns
		}
	}
	return p, err
}

// lookup finds a prepared statement's plan. It returns wire.ErrRetyped if the id is for other types or columns.
func (e *Engine) lookup(s *Session, id [16]byte) (*plan.Plan, error) {
	st, ok := e.prepared.get(keyOf(id))
	if !ok || st.textOnly {
		err := wire.Errorf(wire.CodeUnprepared, "Prepared query with ID %x not found (either the query was not prepared on this host, "+
			"the host has been restarted, or you have prepared too many queries and it has been evicted)", id)
		err.ID = id
		return nil, err
	}
	planned, err := e.currentPlan(st)
	if err != nil {
		return nil, err
	}
	if !e.fits(s, id, st, planned) {
		return nil, wire.ErrRetyped
	}
	return planned.Plan, nil
}

// currentPlan returns a statement's plan, made anew if its table changed.
func (e *Engine) currentPlan(st *statement) (*signedPlan, error) {
	planned := st.plan.Load()
	if planned.Catalog == e.exec.Catalog() {
		return planned, nil
	}
	now := e.exec.Schema()
	if planned.Valid(now) {
		fresh := *planned.Plan
		fresh.Catalog = now.Catalog
		planned = &signedPlan{&fresh, planned.signature, planned.columns}
		st.plan.Store(planned)
		return planned, nil
	}
	fresh, err := withFingerprint(e.planAlone(context.Background(), nil, st.language, st.text, st.keyspace)) // for all its clients
	if err != nil {
		return nil, err
	}
	planned = sign(fresh)
	st.plan.Store(planned)
	return planned, nil
}

// Describe gives a prepared statement's description as it is now: after its table changed, another one than Prepare
// gave.
func (e *Engine) Describe(id [16]byte) (*Prepared, error) {
	planned, err := e.lookup(&Session{}, id)
	if err != nil {
		return nil, err
	}
	return describePrepared(id, planned), nil
}

// Batch runs a protocol-level batch.
func (e *Engine) Batch(ctx context.Context, s *Session, kind BatchKind, sts []BatchStatement, p *Params) (*Result, error) {
	if e.draw(s, p) {
		return e.sample(s, "BATCH", p, func() (*Result, error) { return e.Batch(ctx, s, kind, sts, p) })
	}
	if len(sts) > exec.MaxBatchStatements {
		return nil, wire.Errorf(wire.CodeInvalid, "A batch may have at most %d statements, "+
			"but this one has %d", exec.MaxBatchStatements, len(sts))
	}
	kinds := map[BatchKind]cql.BatchKind{BatchLogged: cql.Logged, BatchUnlogged: cql.Unlogged, BatchCounter: cql.CounterBatch}
	k, ok := kinds[kind]
	if !ok {
		return nil, wire.Errorf(wire.CodeProtocol, "Unknown batch type %d", kind)
	}
	m := e.meter(ctx)
	defer m.Reset()
	task := planningTask(ctx, len(sts) >= longBatch && sts[0].ID == nil)
	items, err := e.batchItems(&task, m, s, sts, p)
	task.End()
	p.Operation = operationOfBatch(items)
	ctx = m.Share(ctx)
	var res *Result
	if err == nil {
		p.Identity, p.Tally = s.Identity, nil
		if len(items) > 0 {
			p.Tally = e.tallyOf(s, items[0].Plan, true)
		}
		begun := metrics.Now()
		res, err = e.batchTimed(ctx, s, k, items, p)
		p.Tally.Record(outcomeOf(begun, false, res, err))
		e.ConstraintCounts().Count(err)
	}
	if e.audited(s) || res != nil && len(res.Warnings) > 0 {
		plans := make([]*plan.Plan, 0, len(items))
		for i := range items {
			plans = append(plans, items[i].Plan)
		}
		dropRepeatedWarnings(res, p, plans...)
		if e.audited(s) {
			e.audit.Ran(s, err, plans...)
		}
	}
	return res, err
}

// batchItems gives the plans of a batch's statements: with an error, those before it, and the one that isn't allowed.
func (e *Engine) batchItems(
	task *sched.Task, m *budget.Meter, s *Session, sts []BatchStatement, p *Params,
) ([]exec.BatchItem, error) {
	items := make([]exec.BatchItem, len(sts))
	for i := range sts {
		items[i].Values, items[i].Unset = sts[i].Values, sts[i].Unset
		repeats := i > 0 && sts[i].ID != nil && sts[i-1].ID != nil && *sts[i].ID == *sts[i-1].ID
		if repeats && fault.RepeatedInserts.Allowed() {
			items[i].Plan = items[i-1].Plan // it was found and allowed a moment ago
			continue
		}
		var err error
		if sts[i].ID != nil {
			if sts[0].ID == nil && !e.prepared.hasPlan(keyOf(*sts[i].ID)) { // no slice is held while peers are asked
				task.End()
				*task = sched.Task{}
			}
			items[i].Plan, err = e.lookupFor(s, *sts[i].ID)
		} else {
			task.Checkpoint()
			items[i].Plan, err = e.planFor(m, s, sts[i].Query, keyspaceOf(s, p.Keyspace))
		}
		if err != nil {
			return items[:i], exec.InStatement(i, len(sts), err)
		}
		if err := e.allow(s, items[i].Plan); err != nil {
			return items[:i+1], exec.InStatement(i, len(sts), err)
		}
	}
	return items, nil
}
