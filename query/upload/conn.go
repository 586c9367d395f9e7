package upload

import (
	"context"
	"sync"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Engine is what a load requires of *query.Engine.
type Engine interface {
	Query(ctx context.Context, s *query.Session, cql string, p *query.Params) (*query.Result, error)
	Prepare(ctx context.Context, s *query.Session, cql, keyspace string) (*query.Prepared, error)
	Execute(ctx context.Context, s *query.Session, id [16]byte, p *query.Params) (*query.Result, error)
	Batch(ctx context.Context, s *query.Session, kind query.BatchKind, sts []query.BatchStatement, p *query.Params) (*query.Result, error)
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
	c.owned.Go(func() {
		res, err := c.run(req)
		done(responseOf(res), err)
	})
	return nil
}

func (c *engineConn) run(req wire.Request) (_ *query.Result, failed error) {
	defer func() {
		if p := recover(); p != nil {
			failed = wire.Errorf(wire.CodeServer, "%v", budget.Panicked(nil, p, "writing an upload's rows"))
		}
	}()
	switch m := req.(type) {
	case *wire.Execute:
		return c.engine.Execute(c.ctx, c.session, [16]byte(m.ID), paramsOf(&m.Params))
	case *wire.Batch:
		all := make([]query.BatchStatement, len(m.Statements))
		for i, st := range m.Statements {
			all[i] = query.BatchStatement{ID: (*[16]byte)(st.ID), Values: st.Values, Unset: st.Unset}
		}
		return c.engine.Batch(c.ctx, c.session, query.BatchKind(m.Kind), all, paramsOf(&m.Params))
	}
	return nil, wire.Errorf(wire.CodeProtocol, "unexpected request of type %T during a load", req)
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
	r := responseOf(res)
	return r.Result(nil)
}

// responseOf encodes the rows of a result, which may be nil. Other results have no body.
func responseOf(res *query.Result) wire.Response {
	r := wire.Response{Header: wire.Header{Op: wire.OpResult, Version: wire.V4}}
	if res != nil && res.Kind == query.ResultRows {
		r.Body = wire.EncodeMetadata(query.WireColumns(res.Columns), wire.V4).AppendRows(nil, wire.RowsOptions{}, res.RowCount, res.Rows)
	}
	return r
}

// Prepare implements load.Conn.
func (c *engineConn) Prepare(ctx context.Context, cql string) (*wire.Prepared, error) {
	p, err := c.engine.Prepare(ctx, c.session, cql, "")
	if err != nil {
		return nil, err
	}
	return &wire.Prepared{ID: p.ID[:], Markers: query.WireColumns(p.Markers)}, nil
}

// Done implements load.Conn.
func (c *engineConn) Done() <-chan struct{} { return c.done }

// Close implements load.Conn.
func (c *engineConn) Close() error {
	c.once.Do(func() { close(c.done) })
	c.owned.Wait()
	return nil
}
