package query

import (
	"context"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Watched is a request without a plan of the engine, which operators see like a statement. Its zero value watches nothing.
type Watched struct {
	Tally    *activity.Tally
	Returned int // rows, as the caller sets it before End

	ctx    context.Context
	begun  metrics.Instant
	unlist func()
}

// Watch lists and counts a request until End is called, and returns the context to run it in. The caller's text names
// the operation. t may be nil.
func (e *Engine) Watch(ctx context.Context, s *Session, operation string, t *schema.Table) (context.Context, Watched) {
	if t == nil {
		return e.watchText(ctx, s, "", operation)
	}
	return e.watchText(ctx, s, t.Keyspace, fmt.Sprintf("%s %q", operation, t.Name))
}

func (e *Engine) watchText(ctx context.Context, s *Session, keyspace, text string) (context.Context, Watched) {
	if e.activity == nil || s.Internal {
		return ctx, Watched{}
	}
	w := Watched{begun: metrics.Now()}
	w.Tally = e.activity.Tally(&activity.Source{Fingerprint: activity.Fingerprint(text), Text: text, Keyspace: keyspace, Role: s.Identity})
	listed := activity.RunningQuery{Statement: text, Keyspace: keyspace, Role: s.Identity, Client: s.Client}
	w.ctx, w.unlist = e.activity.Begin(ctx, listed, w.Tally)
	return w.ctx, w
}

// End ends the request with its error, which may be nil. If an operator has cancelled a request that failed, it returns
// an error that says so.
func (w *Watched) End(err error) error {
	if w.unlist == nil {
		return err
	}
	w.unlist()
	w.Tally.Record(activity.Outcome{Took: w.begun.Elapsed(), Rows: w.Returned, Failed: err != nil})
	if err != nil && errors.Is(context.Cause(w.ctx), activity.ErrCancelled) {
		return errCancelled()
	}
	return err
}

// WatchCommand implements sqlsession.Engine. The error stays the command's, which says whether a COMMIT may have taken effect.
func (e sessionEngine) WatchCommand(ctx context.Context, s *Session, verb string, run func(context.Context) error) (err error) {
	ctx, w := e.watchText(ctx, s, "", verb)
	defer func() { _ = w.End(err) }()
	return run(ctx)
}
