package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// levelTimeout returns the timeout of a session's service level, or 0. It is 0 for a SQL connection too, which has
// that timeout as the default of its statement_timeout.
func (e *Engine) levelTimeout(s *Session) time.Duration {
	if s.Identity == "" || s.Internal || s.Settings != nil {
		return 0
	}
	return e.exec.Catalog().Roles.EffectiveLevel(s.Identity).Timeout
}

// ScansForbiddenBy returns the name of the service level that forbids a session to scan tables, or "".
func (e *Engine) ScansForbiddenBy(s *Session) string {
	if s.Identity == "" || s.Internal {
		return ""
	}
	if level := e.exec.Catalog().Roles.EffectiveLevel(s.Identity); level.NoScans {
		return level.ScansFrom
	}
	return ""
}

// WithLevelTimeout returns a context in which each read and write has the timeout of a session's service level, if it
// has one. Protocols whose requests are not statements call it.
func (e *Engine) WithLevelTimeout(ctx context.Context, s *Session) context.Context {
	if timeout := e.levelTimeout(s); timeout != 0 {
		return coordinator.WithTimeout(ctx, timeout)
	}
	return ctx
}

// runTimed runs a statement within its USING TIMEOUT, or else within the timeout of its service level. The latter does
// not apply to schema changes.
func (e *Engine) runTimed(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (res *Result, err error) {
	limit := timeLimit{ofLevel: e.levelTimeout(s), level: p.Level}
	if limit.own, err = exec.UsingTimeout(planned, p.Values, p.Unset, p.Names); err != nil {
		return nil, err
	}
	switch {
	case limit.timeout() == 0:
		return e.runWatched(ctx, s, planned, p)
	case limit.own == 0 && sqlsession.IsDefinition(planned):
		return e.runWatched(coordinator.WithTimeout(ctx, 0), s, planned, p)
	}
	limit.writes = exec.AgainOf(planned) != exec.AgainReads
	err = limit.run(ctx, func(ctx context.Context) (err error) {
		res, err = e.runWatched(ctx, s, planned, p)
		return err
	})
	return res, err
}

// batchTimed is runTimed for a protocol-level batch, which has the shortest USING TIMEOUT of its statements.
func (e *Engine) batchTimed(
	ctx context.Context, s *Session, kind cql.BatchKind, items []exec.BatchItem, p *Params,
) (res *Result, err error) {
	limit := timeLimit{ofLevel: e.levelTimeout(s), level: p.Level, writes: true}
	for i := range items {
		own, err := exec.UsingTimeout(items[i].Plan, items[i].Values, items[i].Unset, nil)
		if err != nil {
			return nil, exec.InStatement(i, len(items), err)
		}
		limit.own = plan.ShorterTimeout(limit.own, own)
	}
	err = limit.run(ctx, func(ctx context.Context) (err error) {
		res, err = e.exec.Batch(ctx, kind, items, p)
		return err
	})
	return res, err
}

// timeLimit is how long a request may take. As an error, it says that the request took longer.
type timeLimit struct {
	own, ofLevel time.Duration // of USING TIMEOUT, and of the service level; 0: none
	level        consistency.Level
	writes       bool
}

func (l timeLimit) timeout() time.Duration { return cmp.Or(l.own, l.ofLevel) }

// run replaces the node's timeouts for a request, and gives all its reads and writes one deadline.
func (l timeLimit) run(ctx context.Context, request func(context.Context) error) error {
	if l.timeout() == 0 {
		return request(ctx)
	}
	ctx, cancel := context.WithTimeoutCause(coordinator.WithTimeout(ctx, l.timeout()), l.timeout(), l)
	defer cancel()
	err := request(ctx)
	if err == nil || !errors.Is(context.Cause(ctx), l) || dberr.Of(err).RowsWritten {
		return err
	}
	if code := exec.WireError(err).Code; code == wire.CodeServer || code == wire.CodeReadFailure { // it was interrupted
		return l.Unwrap()
	}
	return err
}

// Error names the timeout, and where it was set.
func (l timeLimit) Error() string {
	if l.own != 0 {
		return fmt.Sprintf("The request timed out after %v (USING TIMEOUT)", l.own)
	}
	return fmt.Sprintf("The request timed out after %v (the timeout of the role's service level)", l.ofLevel)
}

// Unwrap returns the error for the client. Drivers' default policies don't retry it.
func (l timeLimit) Unwrap() error {
	err := &wire.Error{Code: wire.CodeReadTimeout, Message: l.Error(), Consistency: uint16(l.level), BlockFor: 1}
	if l.writes {
		err.Code, err.WriteType = wire.CodeWriteTimeout, string(coordinator.WriteSimple)
	}
	return err
}
