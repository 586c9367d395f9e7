package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxUpload bounds a file, which may have to be kept in a temporary one: workbooks, Parquet, zip, and what a table is made from.
const maxUpload = 16 << 30

// uploadRequests of one upload run at a time: batches of rows.
const uploadRequests = 64

// Upload is what POST /v1/load/KEYSPACE/TABLE answers.
type Upload struct {
	load.Summary
	Rejected []load.Reject `json:"rejected" doc:"the rejected rows, with the reasons"`
}

// upload loads the body, a file as people have it, into a table: what `nodedb load` does, with its flags as parameters.
func (s *Server) upload(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	a := Upload{Rejected: []load.Reject{}}
	o := load.Options{
		Table: types.QuoteName(r.PathValue("keyspace")) + "." + types.QuoteName(r.PathValue("table")), Single: true, Name: "the body", Consistency: uint16(s.opts.Consistency),
		MaxRejects: load.DefaultMaxRejects, InFlight: uploadRequests, Rejected: func(j load.Reject) { a.Rejected = append(a.Rejected, j) },
		Input: bodyReader{http.MaxBytesReader(w, r.Body, maxUpload), control, s.opts.BodyTimeout},
		Dial: func(context.Context, string, wire.ClientOptions) (load.Conn, error) {
			return &engineConn{ctx: r.Context(), engine: s.opts.Engine, session: session(r, ""), done: make(chan struct{})}, nil
		},
	}
	for name, values := range r.URL.Query() {
		if err := o.Set(name, values[len(values)-1]); err != nil {
			refuse(w, problemf(http.StatusBadRequest, wire.CodeInvalid, "parameter %s: %v", name, err))
			return
		}
	}
	if o.MaxRejects <= 0 || o.MaxRejects > maxUploadRejects {
		refuse(w, problemf(http.StatusBadRequest, wire.CodeInvalid, "parameter max-rejects: expected 1 to %d", maxUploadRejects))
		return
	}
	err := s.opts.Engine.AllowLoad(session(r, ""), r.PathValue("keyspace"), r.PathValue("table"), o.Create)
	if err != nil {
		s.refuseUnread(w, problemOf(err))
		return
	}
	o.Spool = s.spool
	a.Summary, err = load.Run(r.Context(), o)
	if r.Header.Get("Origin") != "" {
		// A dry run or an error leaves the body unread. A browser reads no response until it has sent the whole body, so
		// it would report only a reset connection. The load's outcome stands even if this read fails.
		_, _ = io.Copy(io.Discard, o.Input)
	}
	_ = control.SetReadDeadline(time.Time{}) // a test's recorder has none
	if err != nil {
		refuse(w, uploadProblem(err, a.Rows))
		return
	}
	answerJSON(w, a)
}

// maxUploadRejects are kept in memory until the answer.
const maxUploadRejects = 10_000

// uploadProblem says how much was written before the load ended.
func uploadProblem(err error, rows int64) *Problem {
	var e *wire.Error
	p := problemOf(err)
	switch {
	case errors.As(err, &e), errors.Is(err, budget.ErrPanic):
	case errors.Is(err, budget.ErrBusy):
		p = newProblem(http.StatusServiceUnavailable, wire.CodeOverloaded, err.Error())
	default:
		p = newProblem(http.StatusBadRequest, wire.CodeInvalid, err.Error())
	}
	if rows > 0 {
		p.Detail = fmt.Sprintf("%d rows were written. %s", rows, p.Detail)
	}
	return p
}

// bodyReader gives the client its time anew for each read: a large file may take long, a stuck one not.
type bodyReader struct {
	io.Reader
	control *http.ResponseController
	timeout time.Duration
}

func (b bodyReader) Read(p []byte) (int, error) {
	_ = b.control.SetReadDeadline(time.Now().Add(b.timeout)) // a test's recorder has none
	return b.Reader.Read(p)
}

// engineConn is a connection to the node itself, without a socket.
type engineConn struct {
	ctx     context.Context
	engine  Engine
	session *query.Session
	done    chan struct{}
	once    sync.Once
	owned   sync.WaitGroup
}

// Send implements load.Conn.
func (c *engineConn) Send(req wire.Request, done func(wire.Response, error)) error {
	c.owned.Go(func() { done(wire.Response{Header: wire.Header{Op: wire.OpResult}}, c.run(req)) })
	return nil
}

func (c *engineConn) run(req wire.Request) (failed error) {
	defer func() {
		if p := recover(); p != nil {
			failed = wire.Errorf(wire.CodeServer, "%v", budget.Panicked(nil, p, "writing an upload's rows"))
		}
	}()
	switch m := req.(type) {
	case *wire.Execute:
		_, err := c.engine.Execute(c.ctx, c.session, [16]byte(m.ID), paramsOf(&m.Params))
		return err
	case *wire.Batch:
		all := make([]query.BatchStatement, len(m.Statements))
		for i, st := range m.Statements {
			all[i] = query.BatchStatement{ID: (*[16]byte)(st.ID), Values: st.Values, Unset: st.Unset}
		}
		_, err := c.engine.Batch(c.ctx, c.session, query.BatchKind(m.Kind), all, paramsOf(&m.Params))
		return err
	}
	return wire.Errorf(wire.CodeProtocol, "unexpected request of type %T during a load", req)
}

func paramsOf(p *wire.Params) *query.Params {
	return &query.Params{Values: p.Values, Unset: p.Unset, Level: consistency.Level(p.Consistency), Timestamp: query.NoTimestamp}
}

// Query implements load.Conn.
func (c *engineConn) Query(ctx context.Context, cql string, p *wire.Params) (*wire.Result, error) {
	res, err := c.engine.Query(ctx, c.session, cql, paramsOf(p))
	if err != nil {
		return nil, err
	}
	if res.Kind != query.ResultRows {
		return &wire.Result{}, nil
	}
	r := wire.Response{Header: wire.Header{Op: wire.OpResult, Version: wire.V4},
		Body: wire.EncodeMetadata(columnsOf(res.Columns), wire.V4).AppendRows(nil, wire.RowsOptions{}, res.RowCount, res.Rows)}
	return r.Result(nil)
}

func columnsOf(specs []query.ColumnSpec) []wire.Column {
	columns := make([]wire.Column, len(specs))
	for i, c := range specs {
		columns[i] = wire.Column{Keyspace: c.Keyspace, Table: c.Table, Name: c.Name, Type: c.Type}
	}
	return columns
}

// Prepare implements load.Conn.
func (c *engineConn) Prepare(ctx context.Context, cql string) (*wire.Prepared, error) {
	p, err := c.engine.Prepare(ctx, c.session, cql, "")
	if err != nil {
		return nil, err
	}
	return &wire.Prepared{ID: p.ID[:], Markers: columnsOf(p.Markers)}, nil
}

// Done implements load.Conn.
func (c *engineConn) Done() <-chan struct{} { return c.done }

// Close implements load.Conn.
func (c *engineConn) Close() error {
	c.once.Do(func() { close(c.done) })
	c.owned.Wait()
	return nil
}

// describeUpload says what reflection can't: the body is a file, and the parameters are the options of a load.
func describeUpload(op *huma.Operation) {
	op.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{
		"application/octet-stream": {Schema: &huma.Schema{Description: "the file's bytes"}}}}
	for _, name := range slices.Sorted(slices.Values(load.OptionNames)) {
		op.Parameters = append(op.Parameters, &huma.Param{Name: name, In: "query", Description: "--" + name + " of nodedb load", Schema: &huma.Schema{Type: huma.TypeString}})
	}
}
