// Package sqlsession keeps what a SQL client has between its statements, whichever protocol it speaks: its database,
// settings, transaction, savepoints, locks and temporary tables. It decides which statements get a buffer (package
// transaction) or a draft of the schema (package draft), and repeats those that conflict outside a transaction block.
//
// Start reading at Connection, the type that servers use. Session.Run is where the engine hands a statement to its
// Transaction. The engine is an argument there, because a transaction that changes the schema has its own catalog.
package sqlsession

import (
	"cmp"
	"context"
	"errors"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Engine plans, authorizes and runs statements under one catalog: the cluster's, or that of a transaction's draft.
// Package query implements it, and documents the methods that have no comment here.
type Engine interface {
	// Under returns the engine with a draft's catalog, or for nil with the cluster's. Draft returns that draft.
	Under(d *draft.Draft) Engine
	Draft() *draft.Draft
	Drafts() *draft.Keeper
	Executor() *exec.Executor
	Catalog() *schema.Catalog

	// Schema returns the newest schema with a session's settings, for planning that is charged to m.
	Schema(m *budget.Meter, in *settings.Session) *plan.Schema
	PlanSQL(ctx context.Context, s *Session, text string, hints []*types.Type) (*plan.Plan, error)
	Renew(ctx context.Context, p *plan.Plan) (*plan.Plan, error)

	IsSuperuser(role string) bool
	CheckPlan(s *Session, p *plan.Plan) error
	AllowPlan(s *Session, p *plan.Plan) error
	AuditPlan(s *Session, p *plan.Plan, err error)

	Query(ctx context.Context, s *Session, text string, p *exec.Params) (*exec.Result, error)
	Run(ctx context.Context, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error)
	// RunStep authorizes and runs a step of a statement. Unlike Run, it does not trace, list or audit the plan.
	RunStep(ctx context.Context, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error)
	// RunBody runs an authorized plan on p.Buffer, or without a buffer on the cluster.
	RunBody(ctx context.Context, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error)
	Abandon(pageState []byte)
	// WatchCommand lists and counts a command that has no plan and may wait, such as COMMIT.
	WatchCommand(ctx context.Context, s *Session, verb string, run func(context.Context) error) error
}

// Session is what the engine knows of a statement's client. A Connection has one, and so has a client without SQL's
// state, such as a CQL driver. It is not safe for concurrent use, unless Keyspace does not change.
type Session struct {
	Keyspace string      // after USE
	Identity string      // the role that is asking; "" where nobody is asked for one
	Login    *auth.Login // how Identity was established; it is checked for each request. nil: there is nothing to check
	Internal bool        // the node itself asks, and may do everything
	Client   string      // remote address

	Language dialect.Language // which engine answers a SELECT
	Direct   bool             // a client without a Connection is dialect.Direct, and no driver
	// FixedColumns says that the client decodes rows by the columns that PREPARE returned, whatever a result says.
	FixedColumns bool

	Settings    *settings.Session // of a Connection; nil: the defaults
	Transaction *Transaction      // likewise; nil: each statement stands alone
	Locks       *locks.Owner      // likewise; nil: each statement has its own

	defining *Transaction // whose schema change this session runs the steps of, or nil
	beside   *Transaction // that this session's statement belongs to and runs outside of, or nil
}

// StandsAlone reports whether the session's statements belong to no connection of SQL, and to no transaction.
func (s *Session) StandsAlone() bool {
	return s.Settings == nil && cmp.Or(s.Transaction, s.defining, s.beside) == nil
}

// Run runs a plan that the engine has authorized: in the session's transaction, in a transaction of its own if the
// plan requires one, or else directly.
func (s *Session) Run(ctx context.Context, e Engine, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	if t := cmp.Or(s.defining, s.beside); t != nil {
		t.noteCopied(e, planned)
	}
	switch {
	case p.Buffer != nil || len(p.PageState) > 0:
	case s.defining != nil:
		return s.defining.runStep(ctx, e, s, planned, p)
	case s.Transaction != nil:
		return s.Transaction.run(ctx, e, s, planned, p)
	case writtenBySQL(planned) != nil && writtenBySQL(planned).Transactional():
		return s.runAlone(ctx, e, planned, p)
	}
	res, err := e.RunBody(ctx, s, planned, p)
	if errors.Is(err, ddl.ErrNeedsDraft) {
		return s.defineAlone(ctx, e, planned, p)
	}
	return res, err
}
