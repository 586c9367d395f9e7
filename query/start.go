package query

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
)

// Panicked is the error of a started statement whose end panicked.
type Panicked = exec.Panicked

// Start begins a prepared statement that needs no goroutine to wait for it; it does not block. done is called once with
// what Execute would give, from any goroutine, maybe before Start returns. p is the engine's until then, and the result is
// its again when done returns. False: done is not called, ask Execute.
func (e *Engine) Start(ctx context.Context, s *Session, id [16]byte, p *Params, done func(*Result, error)) bool {
	planned, err := e.lookup(s, id)
	if err != nil {
		return false
	}
	p.FixedColumns = s.FixedColumns
	return e.start(ctx, s, planned, p, done)
}

func (e *Engine) start(ctx context.Context, s *Session, planned *plan.Plan, p *Params, done func(*Result, error)) bool {
	if p.Sampled, p.Drawn = e.draw(s, p), true; p.Sampled || len(planned.Timeouts) > 0 {
		return false
	}
	if e.audited(s) && e.audit.Wants(s, planned) {
		return false // it is told of when it has ended
	}
	p.Identity, p.Operation = s.Identity, operationOf(planned)
	p.Tally = e.tallyOf(s, planned, false)
	if answer := done; len(planned.Warnings) > 0 {
		done = func(res *Result, err error) {
			dropRepeatedWarnings(res, p, planned)
			answer(res, err)
		}
	}
	return e.allow(s, planned) == nil && e.exec.Start(e.WithLevelTimeout(ctx, s), planned, p, done)
}

// mayStart reports whether a request is a client's, and has nothing that only Engine.run looks at.
func (e *Engine) mayStart(s *Session, p *Params) bool {
	return (s.Direct || p.FromDriver) && !s.Internal && s.StandsAlone() && e.levelTimeout(s) == 0 &&
		p.Buffer == nil && p.Attempt == nil && p.Effects == nil && p.Filling == exec.NotFilling &&
		p.PageState == nil && p.Names == nil && p.Unset == nil
}

// awaited is a started statement for which a goroutine waits. It shares nothing with that goroutine, which may leave.
type awaited struct {
	params Params
	res    Result
	err    error
	ended  chan struct{}
}

func (a *awaited) end(res *Result, err error) {
	if a.err = err; err == nil {
		a.res = Result{
			Kind: res.Kind, Columns: res.Columns, Rows: slices.Clone(res.Rows), RowCount: res.RowCount,
			PageState: slices.Clone(res.PageState), Warnings: slices.Clone(res.Warnings), Bindings: res.Bindings,
		}
	}
	close(a.ended)
}

// startAndWait runs a plan with values as Start does, and takes the slice. It returns two nils if Start declines.
// REQUIRES: mayStart.
func (e *Engine) startAndWait(ctx context.Context, s *Session, planned *plan.Plan, p *Params, values [][]byte) (*Result, error) {
	if !exec.MayStart(planned) {
		return nil, nil
	}
	a := &awaited{params: *p, ended: make(chan struct{})}
	a.params.Values = values
	started := e.start(ctx, s, planned, &a.params, a.end)
	if p.Drawn, p.Sampled = true, a.params.Sampled; !started {
		return nil, nil
	}
	p.Operation = a.params.Operation
	select {
	case <-a.ended: // most reads have, and ctx.Done allocates
	default:
		select {
		case <-a.ended:
		case <-ctx.Done():
			return nil, exec.ClientError(context.Cause(ctx))
		}
	}
	if a.err == nil {
		return &a.res, nil
	}
	if panicked, ok := errors.AsType[*Panicked](a.err); ok {
		panic(fmt.Sprintf("%v\n%s", panicked.Value, panicked.Stack))
	}
	return nil, a.err
}
