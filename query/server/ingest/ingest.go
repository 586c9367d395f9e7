// Package ingest takes the points of a request, in any protocol, to series tables. It checks permissions and limits,
// creates the keyspace, tables and columns that the points need, and sends each replica one message of many series.
// Start reading at Service.Begin.
package ingest

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/formats/lineproto"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Limits of what senders write and create. Statements are not bound by them.
const (
	MaxTags       = 128      // of one series
	MaxKeyBytes   = 16 << 10 // of one series' tags together
	MaxNameBytes  = 255      // of a field's name
	MaxPointBytes = 1 << 20  // of one point's strings together
	MaxColumns    = 1000     // a table with so many columns gets no more
	MaxTables     = 1000     // a keyspace with so many tables gets no more

	// maxReasons is how many rejections an answer explains.
	maxReasons = 10
	// maxAuditedTables is how many denied tables a request's audit event names.
	maxAuditedTables = 20
)

// The parts of a point.
type (
	Tag   = lineproto.Tag
	Field = lineproto.Field
	Kind  = lineproto.Kind
)

// The kinds of field.
const (
	Float    = lineproto.Float
	Integer  = lineproto.Integer
	Unsigned = lineproto.Unsigned
	Text     = lineproto.Text
	Boolean  = lineproto.Boolean
	Blob     = lineproto.Blob
)

// Options of New.
type Options struct {
	Engine *query.Engine
	// MaxSeries bounds the series that were written through this node in the last hour; 0: no limit.
	MaxSeries int
	Now       func() time.Time
	Metrics   *metrics.Registry // nil: none are kept
}

// Service is a node's entrance for points. It is safe for concurrent use.
type Service struct {
	engine   *query.Engine
	exec     *exec.Executor
	now      func() time.Time
	active   activeSeries
	changing chan struct{} // held while a request changes the schema
	buffers  sync.Pool     // of *collected
	sharers  sync.Map      // the first Target.Sharer that has written to each keyspace

	written, rejected atomic.Int64 // points
}

// New returns a service.
func New(o Options) *Service {
	s := &Service{engine: o.Engine, exec: o.Engine.Executor(), now: o.Now, changing: make(chan struct{}, 1)}
	s.active.limit, s.active.tables = o.MaxSeries, map[row.StorageID]*index{}
	if m := o.Metrics; m != nil {
		m.CounterFunc("nodedb_ingest_points_total", "Points written through this node by line protocol or remote write.",
			func() float64 { return float64(s.written.Load()) })
		m.CounterFunc("nodedb_ingest_rejected_points_total", "Points of line protocol or remote write that were malformed, "+
			"not permitted, or beyond a limit.", func() float64 { return float64(s.rejected.Load()) })
		m.GaugeFunc("nodedb_ingest_active_series", "Series written through this node in the last hour, which max_active_series limits.",
			func() float64 { return float64(s.active.count(s.now(), s.exec.Catalog())) })
	}
	return s
}

// Target says where a request writes, and how.
type Target struct {
	Keyspace string
	Source   Source // that the comments of new tables name; none: the keyspace is not its alone
	Sharer   Source // in place of Source, if no table of the keyspace names its source
	Table    string // the request's only table, if it is known beforehand
	Level    consistency.Level
	// Unit is that of the times given to Add. Tables that are created for a unit below a millisecond get time_nanos.
	Unit time.Duration
}

// Writer collects the points of one request, and writes them in Commit. It is not safe for concurrent use.
//
// An error of Table, Series or Add is about one point, unless it is Fatal. The caller passes it to Reject and goes on.
type Writer struct {
	*collected
	service *Service
	ctx     context.Context
	session *query.Session
	target  Target
	now     time.Time
	meter   *budget.Meter
	work    sched.Estimate
	byName  map[string]*Table
	tables  []*Table // in the order of their first points
	result  Result

	denied        []string // the first tables that lacked a permission, for one audit event
	denial        error    // of the first
	changeRefused bool     // a change of the schema was refused, and audited
}

// Result says what became of a request's points.
type Result struct {
	Written, Rejected int
	Reasons           []string // of the first rejections
	Warning           string   // about points that were written
	Denied            bool     // some points were rejected for a missing permission
}

// Begin checks that the session may write to the target at all. Call it before reading the request's body, and Close
// the writer.
func (s *Service) Begin(ctx context.Context, session *query.Session, target Target) (*Writer, error) {
	if err := s.engine.AllowPoints(session, target.Keyspace, target.Table); err != nil {
		s.engine.AuditRefusedPoints(session, target.Keyspace, []string{target.Table}, err)
		return nil, err
	}
	w := &Writer{service: s, ctx: ctx, session: session, target: target, now: s.now(), byName: map[string]*Table{}}
	w.meter = budget.NewMeter(ctx, s.engine.Memory())
	w.meter.Watch(ctx)
	if w.collected, _ = s.buffers.Get().(*collected); w.collected == nil {
		w.collected = new(collected)
	}
	return w, nil
}

// deny notes that the session lacks a permission for a table. A request may name any number of tables, so they share
// one audit event.
func (w *Writer) deny(table string, why error) {
	if w.denial == nil {
		w.denial = why
	}
	if len(w.denied) < maxAuditedTables {
		w.denied = append(w.denied, table)
	}
}

// Close audits the tables that were denied, and releases the writer's memory.
func (w *Writer) Close() {
	if w.denial != nil {
		w.service.engine.AuditRefusedPoints(w.session, w.target.Keyspace, w.denied, w.denial)
	}
	if w.meter.Used() <= maxPooledBytes {
		w.reset()
		w.service.buffers.Put(w.collected)
	}
	w.meter.Reset()
	w.collected = nil
}

// Reject counts points that are not written. A reason that has been given before is not repeated.
func (w *Writer) Reject(points int, why error) {
	r := &w.result
	r.Rejected += points
	if e, ok := errors.AsType[*wire.Error](why); ok && e.Code == wire.CodeUnauthorized {
		r.Denied = true
	}
	if !w.Explains() {
		return
	}
	reason := why.Error()
	if !slices.Contains(r.Reasons, reason) {
		r.Reasons = append(r.Reasons, reason)
	}
}

// Explains reports whether the next Reject may keep its reason.
func (w *Writer) Explains() bool { return len(w.result.Reasons) < maxReasons }

// fatalError ends a request.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

// Fatal reports whether an error of Table, Series or Add ends the request. Nothing has been written then.
func Fatal(err error) bool {
	_, ok := errors.AsType[fatalError](err)
	return ok
}

// charge reserves memory of the request's account. It also notices that the request was cancelled.
func (w *Writer) charge(bytes int) error {
	if err := w.meter.Charge(bytes); err != nil {
		return fatalError{MemoryError(err)}
	}
	return nil
}

// tooLargeError says that a request will never fit. Senders split such a batch.
type tooLargeError struct{ error }

func (e tooLargeError) Unwrap() error { return e.error }

// MemoryError returns the error of a request whose account refused a charge.
func MemoryError(err error) error {
	if errors.Is(err, budget.ErrLimit) {
		return tooLargeError{plan.MemoryError(err)}
	}
	return plan.MemoryError(err)
}

// Status is the HTTP status of an error of Begin or Commit, or of a Fatal one. Senders drop a batch after 4xx and
// repeat it after 5xx, so everything that may pass is 503.
func Status(err error) int {
	e, ok := errors.AsType[*wire.Error](err)
	if _, large := errors.AsType[tooLargeError](err); large {
		return http.StatusRequestEntityTooLarge
	}
	if !ok {
		return http.StatusServiceUnavailable
	}
	switch e.Code {
	case wire.CodeCredentials:
		return http.StatusUnauthorized
	case wire.CodeUnauthorized:
		return http.StatusForbidden
	case wire.CodeInvalid, wire.CodeSyntax, wire.CodeConfig:
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// lasting reports whether repeating the request would give the same error.
func lasting(err error) bool { return Status(err) < http.StatusInternalServerError }

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalid, format, args...)
}
