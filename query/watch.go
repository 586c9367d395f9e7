package query

import (
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// mayTakeLong reports whether a statement builds, validates, rewrites or writes any number of rows.
func mayTakeLong(p *plan.Plan) bool {
	switch body := p.Body.(type) {
	case *sql.Statement:
		return body.Into != nil || body.Copy != nil && body.Copy.Insert != nil || body.Compound || body.Write != nil && body.Write.One == nil
	case *ddl.Statement:
		return p.Kind == "CREATE INDEX" || body.ReadsRows() || body.RunsQuery() || body.Discards()
	case *plan.Change:
		return body.Op == schema.CreateIndex && body.More.Txn != nil
	}
	return false
}

// runWatched times a statement that isn't brief, and lists it meanwhile if it is a query or may take long.
func (e *Engine) runWatched(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (res *Result, err error) {
	if body, isSQL := planned.Body.(*sql.Statement); isSQL && body.AllWrites != nil {
		defer func() {
			if res != nil {
				res.Committed = s.Transaction == nil || !s.Transaction.HasBuffer()
			}
		}()
	}
	if e.activity == nil || exec.Brief(planned) {
		return e.runAllowed(ctx, s, planned, p)
	}
	_, isSelect := planned.Body.(*plan.Select)
	_, isSQL := planned.Body.(*sql.Statement)
	if long := mayTakeLong(planned); isSelect || isSQL || long {
		listed := activity.RunningQuery{Statement: planned.Text, Keyspace: keyspaceIn(planned), Role: s.Identity, Client: s.Client}
		if long {
			ctx, listed.Plan = activity.WithProgress(ctx, new(activity.Progress)), planned
		}
		var end func()
		ctx, end = e.activity.Begin(ctx, listed)
		defer end()
	}
	begun := time.Now()
	res, err = e.runAllowed(ctx, s, planned, p)
	e.activity.Took(keyspaceIn(planned), planned.Text, time.Since(begun))
	if ctx.Err() == nil {
		return res, err
	}
	if dberr.Of(err).RowsWritten || err == nil && res.PageState == nil && exec.AgainOf(planned) != exec.AgainReads {
		return res, err // the client has to know what was written
	}
	if errors.Is(context.Cause(ctx), activity.ErrCancelled) { // also with a page in hand, or the client would ask for the next
		return nil, wire.Errorf(wire.CodeInvalid, "%v", activity.ErrCancelled) // a code that no driver tries again
	}
	return res, err
}

// keyspaceIn is that of a plan's first table.
func keyspaceIn(p *plan.Plan) string {
	if len(p.Tables) == 0 {
		return p.Session
	}
	return p.Tables[0].Keyspace
}
