package query

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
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

// endsSoon reports whether a statement waits for no lock, and ends within the node's timeouts of a few requests. Such a
// statement is not listed, because that takes a lock and allocates.
func endsSoon(s *Session, p *plan.Plan) bool {
	if len(p.Timeouts) > 0 || s.Transaction != nil && !exec.Brief(p) {
		return false
	}
	switch p.Body.(type) {
	case *plan.Write, *plan.Batch, *plan.Transaction, *plan.Use:
		return true
	}
	return exec.Brief(p)
}

// withFingerprint computes the fingerprint of a new plan that may be run many times.
func withFingerprint(p *plan.Plan, err error) (*plan.Plan, error) {
	if err == nil && p.Fingerprint == 0 {
		p.Fingerprint = activity.Fingerprint(p.Text)
	}
	return p, err
}

// tallyOf returns where a session's runs of a plan are counted, or of a batch that begins with it. It may return nil.
func (e *Engine) tallyOf(s *Session, p *plan.Plan, batch bool) *activity.Tally {
	if e.activity == nil || s.Internal {
		return nil
	}
	source := activity.Source{Fingerprint: p.Fingerprint, Text: p.Text, Keyspace: keyspaceIn(p), Role: s.Identity, Batch: batch}
	if source.Fingerprint == 0 {
		source.Fingerprint = activity.Fingerprint(p.Text)
	}
	return e.activity.Tally(&source)
}

// outcomeOf describes a request that has ended.
func outcomeOf(begun metrics.Instant, laterPage bool, res *Result, err error) activity.Outcome {
	o := activity.Outcome{Took: begun.Elapsed(), LaterPage: laterPage, Failed: err != nil}
	if err == nil && res != nil {
		o.Rows = res.RowCount
	}
	return o
}

// returnsCount reports whether a statement's only row is the number of rows that it has written.
func returnsCount(p *plan.Plan) bool {
	body, isSQL := p.Body.(*sql.Statement)
	return isSQL && !body.Explain && (body.Write != nil && !body.Write.Returns || body.Copy != nil && body.Copy.Insert != nil)
}

// errCancelled has a code that no driver retries.
func errCancelled() error { return wire.Errorf(wire.CodeInvalid, "%v", activity.ErrCancelled) }

// runWatched lists a statement while it runs, unless it ends soon.
func (e *Engine) runWatched(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (res *Result, err error) {
	if body, isSQL := planned.Body.(*sql.Statement); isSQL && body.AllWrites != nil {
		defer func() {
			if res != nil {
				res.Committed = s.Transaction == nil || !s.Transaction.HasBuffer()
			}
		}()
	}
	if e.activity == nil || endsSoon(s, planned) {
		return e.runAllowed(ctx, s, planned, p)
	}
	listed := activity.RunningQuery{Statement: planned.Text, Keyspace: keyspaceIn(planned), Role: s.Identity, Client: s.Client}
	if mayTakeLong(planned) {
		ctx, listed.Plan = activity.WithProgress(ctx, new(activity.Progress)), planned
	}
	ctx, end := e.activity.Begin(ctx, listed, p.Tally)
	defer end()
	res, err = e.runAllowed(ctx, s, planned, p)
	if ctx.Err() == nil {
		return res, err
	}
	if dberr.Of(err).RowsWritten || err == nil && res.PageState == nil && exec.AgainOf(planned) != exec.AgainReads {
		return res, err // the client has to know what was written
	}
	if errors.Is(context.Cause(ctx), activity.ErrCancelled) { // also with a page in hand, or the client would ask for the next
		return nil, errCancelled()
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
