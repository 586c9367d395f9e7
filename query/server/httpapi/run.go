package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// streamPageRows is the default of Options.StreamPage.
var streamPageRows = sizes.Vary("httpapi.streamPageRows", 1000, 1)

// flushSize is how many bytes of a stream are collected before they are sent.
var flushSize = sizes.Vary("httpapi.flushSize", 64<<10, 32)

// engineHeader names the engine that answered, for streams, which have no place for it in the body.
const engineHeader = "Nodedb-Engine"

// warningHeader carries each warning, for the same reason. It is a trailer if the warning comes after the first page.
const warningHeader = "Nodedb-Warning"

// query answers POST /v1/query.
func (s *Server) query(w http.ResponseWriter, r *http.Request) {
	var q QueryRequest
	if p := s.read(w, r, &q); p != nil {
		refuse(w, p)
		return
	}
	asker := session(r, q.Keyspace)
	asker.Direct = true
	var err error
	if asker.Language, err = dialect.ParseLanguage(cmp.Or(q.Language, "auto")); err != nil {
		refuse(w, problemOf(err))
		return
	}
	if q.Database != "" {
		s.queryInDatabase(w, r, &q)
		return
	}
	statements := plainStatements{s.opts.Engine, asker, []string{q.CQL}}
	s.repeatable(w, r, &q, statements, func(w http.ResponseWriter, a try) { s.runQuery(w, r, asker, &q, a) })
}

func (s *Server) runQuery(w http.ResponseWriter, r *http.Request, asker *query.Session, q *QueryRequest, a try) {
	format := q.format(r)
	params, p := s.params(q, format.streams())
	if p != nil {
		refuse(w, p)
		return
	}
	params.Attempt, params.Effects = a.common, a.effects
	run, p := s.runner(r, asker, q, params)
	if p != nil {
		refuse(w, p)
		return
	}
	res, err := run(r.Context(), params)
	outcomeOf(w).operation = params.Operation
	switch {
	case err != nil:
		refuse(w, problemOf(err))
	case format.streams():
		s.stream(w, r, format, run, params, res)
	default:
		s.answerResult(w, r, format, res)
	}
}

// runner gives a function that runs the statement, page after page. Its values are read as their markers' types.
func (s *Server) runner(r *http.Request, session *query.Session, q *QueryRequest, params *query.Params) (pageRunner, *Problem) {
	if !given(q.Params) {
		return func(ctx context.Context, p *query.Params) (*query.Result, error) {
			return s.opts.Engine.Query(ctx, session, q.CQL, p)
		}, nil
	}
	texts := func(markers []query.ColumnSpec) ([][]byte, error) {
		return binder{meterOf(r), unconverted}.bindOrFail(markers, q.Params)
	}
	typed, err := s.opts.Engine.Type(r.Context(), meterOf(r), session, q.CQL, texts)
	if err != nil {
		return nil, problemOf(err)
	}
	var p *Problem
	params.Values, p = binder{meterOf(r), valueFromJSON}.bind(typed.Markers, q.Params)
	return typed.Run, p
}

// answerResult answers one page as a JSON object.
func (s *Server) answerResult(w http.ResponseWriter, r *http.Request, format rowFormat, res *query.Result) {
	if res.Kind == query.ResultSetKeyspace {
		res.Warnings = append(res.Warnings, `USE has no lasting effect over HTTP; send "keyspace" with each request`)
	}
	if res.SetLanguage {
		res.Warnings = []string{`SET language has no effect over HTTP: send "language" with each request`}
	}
	w.Header().Set(engineHeader, query.EngineOf(res))
	m := meterOf(r)
	if err := m.Charge(len(res.Rows)); err != nil {
		refuse(w, problemOf(res.Undelivered(plan.MemoryError(err))))
		return
	}
	body, err := appendAnswer(r.Context(), m, format, make([]byte, 0, 256+2*min(len(res.Rows), 1<<20)), res)
	if err != nil {
		refuse(w, problemOf(res.Undelivered(err)))
		return
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(s.opts.WriteTimeout)) // a test's recorder has none
	answer(w, http.StatusOK, jsonType, body)
}

// pageRunner runs a statement, or returns its next page.
type pageRunner func(context.Context, *query.Params) (*query.Result, error)

// stream answers all pages as NDJSON or CSV; memory holds one page. After the first byte an error has no status.
func (s *Server) stream(
	w http.ResponseWriter, r *http.Request, format rowFormat, run pageRunner, params *query.Params, res *query.Result,
) {
	h := w.Header()
	if h.Set("Content-Type", ndjsonType); format.mediaType == csvType {
		h.Set("Content-Type", csvType+"; charset=utf-8; header=present")
	}
	h.Set(engineHeader, query.EngineOf(res))
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	switch p := s.streamPages(w, r, format, run, params, res); {
	case p == nil:
	case format.mediaType == csvType:
		s.abortCSV(w, p)
	default:
		s.lastLine(w, http.NewResponseController(w), nil, p)
	}
}

// streamPages sends a page and all that follow it. What it has sent ends with a whole row, also if it fails.
func (s *Server) streamPages(
	w http.ResponseWriter, r *http.Request, format rowFormat, run pageRunner, params *query.Params, res *query.Result,
) *Problem {
	buf := make([]byte, 0, flushSize+flushSize/4)
	m := meterOf(r)
	first, isCSV := newRowWriter(m, format, res), format.mediaType == csvType
	if isCSV {
		buf = newCSVRows(first).appendHeader(buf)
	}
	var rest []byte // nobody else has this paging state, so a query that is left unfinished would only wait
	defer func() { s.opts.Engine.Abandon(rest) }()
	var warned []string
	var bindings wire.Bindings
	for field := warningHeader; ; field = http.TrailerPrefix + warningHeader {
		for _, warning := range res.Warnings {
			if len(warned) < plan.MaxCautions && !slices.Contains(warned, warning) {
				warned = append(warned, warning)
				w.Header().Add(field, fmt.Sprintf("%.500s", strings.Join(strings.FieldsFunc(warning, unicode.IsControl), " ")))
			}
		}
		var err error
		rest = res.PageState
		rw := newRowWriter(m, format, res)
		if !bindings.Agree(bindingsOf(res)) || isCSV && !slices.Equal(rw.columns, first.columns) {
			return invalidf("the table's columns changed while its rows were read: run the query again")
		}
		if buf, err = s.streamPage(r.Context(), w, rw, buf, res); err != nil {
			return problemOf(res.Undelivered(err))
		}
		if len(res.PageState) == 0 {
			return nil
		}
		select {
		case <-r.Context().Done(): // a client that has closed only its sending side still reads
			return problemOf(r.Context().Err())
		case <-s.closing:
			return problemf(http.StatusServiceUnavailable, wire.CodeBootstrapping, "the node is shutting down")
		default:
		}
		params.PageState = res.PageState
		if res, err = run(r.Context(), params); err != nil {
			return problemOf(err)
		}
	}
}

// bindingsOf returns the columns that are meant by the names in a page's statement, and in the rows of SELECT *.
func bindingsOf(res *query.Result) []byte {
	bindings := slices.Clip(res.Bindings)
	for _, c := range res.Columns {
		if c.ID != 0 {
			bindings = wire.AppendBinding(bindings, c.Name, c.ID)
		}
	}
	return bindings
}

// streamPage writes a page's rows and sends them.
func (s *Server) streamPage(
	ctx context.Context, w http.ResponseWriter, rw *rowWriter, buf []byte, res *query.Result,
) ([]byte, error) {
	m, control := rw.memory, http.NewResponseController(w)
	defer m.Reset()
	if err := m.Charge(len(res.Rows)); err != nil {
		return buf[:0], plan.MemoryError(err)
	}
	appendLine := rw.appendLine
	if rw.format.mediaType == csvType {
		appendLine = newCSVRows(rw).appendLine
	}
	rows := res.Rows
	var err error
	var work sched.Estimate
	cost := sched.FormatCost(res.RowCount, len(res.Rows))
	for range res.RowCount {
		work.Add(ctx, cost)
		if buf, rows, err = appendLine(buf, rows); err != nil {
			return buf[:0], err
		}
		if len(buf) >= flushSize {
			if err := s.send(w, control, buf); err != nil {
				return buf[:0], err
			}
			buf = buf[:0]
		}
	}
	if len(res.PageState) == 0 { // without a flush, a short stream is one packet, and is not compressed
		return buf[:0], s.write(w, control, buf)
	}
	return buf[:0], s.send(w, control, buf)
}

func (s *Server) write(w http.ResponseWriter, control *http.ResponseController, b []byte) error {
	_ = control.SetWriteDeadline(time.Now().Add(s.opts.WriteTimeout)) // a test's recorder has none
	_, err := w.Write(b)
	return err
}

func (s *Server) send(w http.ResponseWriter, control *http.ResponseController, b []byte) error {
	if err := s.write(w, control, b); err != nil {
		return err
	}
	return control.Flush()
}

// lastLine ends a stream with {"error": problem}.
func (s *Server) lastLine(w http.ResponseWriter, control *http.ResponseController, buf []byte, p *Problem) {
	outcomeOf(w).fail(p)
	line, err := marshal(StreamError{p})
	if err != nil {
		panic(err) // strings and numbers only
	}
	_ = s.send(w, control, append(append(buf, line...), '\n')) // who went away isn't told
}

// StreamError is the last line of a stream that failed.
type StreamError struct {
	Error *Problem `json:"error" nullable:"false"`
}

// batch answers POST /v1/batch.
func (s *Server) batch(w http.ResponseWriter, r *http.Request) {
	var q BatchRequest
	if p := s.read(w, r, &q); p != nil {
		refuse(w, p)
		return
	}
	if q.Database != "" {
		s.batchInDatabase(w, r, &q)
		return
	}
	texts := make([]string, len(q.Statements))
	for i := range texts {
		texts[i] = q.Statements[i].CQL
	}
	s.repeatable(w, r, &q, plainStatements{s.opts.Engine, session(r, q.Keyspace), texts}, func(w http.ResponseWriter, a try) {
		res, p := s.runBatch(r, &q, a, outcomeOf(w))
		if p != nil {
			refuse(w, p)
			return
		}
		s.answerResult(w, r, q.format(), res)
	})
}

var batchKinds = map[string]query.BatchKind{
	"": query.BatchLogged, "logged": query.BatchLogged, "unlogged": query.BatchUnlogged, "counter": query.BatchCounter,
}

func (s *Server) runBatch(r *http.Request, q *BatchRequest, a try, o *outcome) (*query.Result, *Problem) {
	kind, ok := batchKinds[q.Type]
	if !ok {
		return nil, invalidf("type: expected logged, unlogged or counter, got %q", q.Type)
	}
	if len(q.Statements) == 0 || len(q.Statements) > maxStatements {
		return nil, invalidf("statements: expected 1 to %d, got %d", maxStatements, len(q.Statements))
	}
	level, serial, p := s.levels(q.Consistency, q.Serial)
	if p != nil {
		return nil, p
	}
	params := &query.Params{Level: level, Serial: serial, Timestamp: query.NoTimestamp, Attempt: a.common, Effects: a.effects}
	if q.Timestamp != nil {
		params.Timestamp = *q.Timestamp
	}
	session := session(r, q.Keyspace)
	sts := make([]query.BatchStatement, len(q.Statements))
	known, m := map[string][]query.ColumnSpec{}, meterOf(r)
	for i := range q.Statements {
		if p := s.batchStatement(r.Context(), m, session, &q.Statements[i], &sts[i], known); p != nil {
			p.Detail = fmt.Sprintf("statements[%d]: %s", i, p.Detail)
			return nil, p
		}
	}
	res, err := s.opts.Engine.Batch(r.Context(), session, kind, sts, params)
	o.operation = params.Operation
	if err != nil {
		return nil, problemOf(err)
	}
	return res, nil
}

// batchStatement binds a statement's values; statements with one text are planned once.
func (s *Server) batchStatement(ctx context.Context, m *budget.Meter, session *query.Session, in *BatchStatement, out *query.BatchStatement,
	known map[string][]query.ColumnSpec) *Problem {
	out.Query = in.CQL
	if in.CQL == "" {
		return invalidf(`"cql" is missing`)
	}
	if !given(in.Params) {
		return nil
	}
	markers, ok := known[in.CQL]
	if !ok {
		planning := budget.NewMeter(ctx, nil)
		defer planning.Reset()
		typed, err := s.opts.Engine.Type(ctx, planning, session, in.CQL, nil)
		if err != nil {
			return problemOf(err)
		}
		markers, known[in.CQL] = typed.Markers, typed.Markers
	}
	var p *Problem
	out.Values, p = binder{m, valueFromJSON}.bind(markers, in.Params)
	return p
}
