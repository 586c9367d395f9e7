package pgwire

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file serves a client whose Session ends with its request, as over HTTP.

// Statement is one statement of a request.
type Statement struct {
	Piece   syntax.Piece
	Message string // the text that has Piece; errors name positions in it
	// Bind returns the values of the bind parameters, in text format. They may be written as $1, ? or :name.
	Bind func(parameters []query.ColumnSpec) ([][]byte, error)
}

// RunRequest runs statements as one transaction, unless they have their own BEGIN or COMMIT. It passes each result to
// emit, with the values in text format, and returns the warnings of the commit.
//
// Only a single query without effects is paged, and any Session can continue it. All other results are complete.
// REQUIRES: the session has a database.
func (s *Session) RunRequest(
	ctx context.Context, client *query.Session, statements []Statement, params *query.Params, emit func(*query.Result) error,
) (warnings []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.login(client); err != nil {
		return nil, asWireError(err, "")
	}
	c := s.c
	ctx = budget.With(ctx, c.account)
	c.state.Script = len(statements) > 1
	wrapped := c.state.Script && !slices.ContainsFunc(statements, controlsTransaction)
	if err = c.state.UseLevel(params.Level); err == nil && wrapped {
		_, err = c.state.Command(ctx, &syntax.Command{Verb: "BEGIN"})
	}
	if err != nil {
		return nil, asWireError(err, "")
	}
	for i, st := range statements {
		c.state.Last = i == len(statements)-1
		if err := s.runStatement(ctx, st, params, emit); err != nil {
			failure := asWireError(c.state.Fail(err), st.Message)
			if c.state.Script {
				failure.Message = fmt.Sprintf("statements[%d]: %s", i, failure.Message)
			}
			return nil, failure
		}
	}
	switch c.reply = (&reply{}); {
	case wrapped:
		_, err = c.state.Command(ctx, &syntax.Command{Verb: "COMMIT"})
	case c.state.InBlock():
		err = errorf(sqlstate.ActiveTransaction, "the transaction is rolled back, because the request has ended before "+
			"COMMIT: send all statements of a transaction in one request")
	default:
		err = c.state.Finish(ctx)
	}
	if err != nil {
		return nil, asWireError(c.state.Fail(err), "")
	}
	return c.reply.Warnings, nil
}

// controlsTransaction reports whether a statement begins or ends a transaction.
func controlsTransaction(st Statement) bool {
	cmd, _ := syntax.ParseCommand(st.Piece.Text) // a syntax error is reported when the statement runs
	return cmd != nil && cmd.Name == "" && slices.Contains([]string{"BEGIN", "START TRANSACTION", "COMMIT", "ROLLBACK"}, cmd.Verb)
}

func (s *Session) runStatement(ctx context.Context, in Statement, params *query.Params, emit func(*query.Result) error) error {
	c := s.c
	ctx, cancel := c.timed(ctx)
	defer cancel()
	defer c.message.Reset()
	defer c.portals.close("")
	c.reply = &reply{}
	p, err := c.bindStatement(ctx, in)
	if err != nil {
		return err
	}
	if p.plan != nil && isCopy(p.plan) {
		return errorf(sqlstate.FeatureNotSupported, "COPY is not available over HTTP: load with /v1/load, and export with SELECT")
	}
	most, paged := eval.BatchRows, !c.state.Script && params.PageSize > 0 && onlyReads(p.plan)
	if paged {
		most = params.PageSize
	} else if len(params.PageState) > 0 {
		return errorf(sqlstate.InvalidCursorName, "the paging state belongs to another request: this result has no pages")
	}
	p.params.Serial, p.params.Effects, p.params.PageState = params.Serial, params.Effects, params.PageState
	for more := true; more; {
		before := len(c.reply.Rows)
		more, err = s.runPortal(ctx, p, most)
		if err == nil && p.plan != nil && !onlyReads(p.plan) {
			params.Effects.Note(nil) // a commit does not record its own outcome
		}
		params.Operation = cmp.Or(params.Operation, p.params.Operation)
		if err := cmp.Or(err, c.charge(2*(len(c.reply.Rows)-before))); err != nil {
			return err
		}
		more = more && !paged
	}
	c.reply.PageState = p.params.PageState
	if err := c.useText(); err != nil {
		return err
	}
	if err := emit(&c.reply.Result); err != nil {
		return err
	}
	p.params.PageState = nil // the query outlives its portal
	return nil
}

// onlyReads reports whether a plan, which may be nil, is a query that needs neither its session nor its transaction.
func onlyReads(p *plan.Plan) bool {
	if p == nil {
		return false
	}
	body, isSQL := p.Body.(*sql.Statement)
	return exec.AgainOf(p) == exec.AgainReads && (!isSQL || !body.Locks && !body.Effects && !body.Draws)
}

func (c *conn) prepareStatement(ctx context.Context, in Statement) (*statement, error) {
	src := sourceOf(in.Message, in.Piece)
	src.unnumbered = syntax.NameMarkers(src.text) == src.text
	return c.prepare(ctx, src, nil)
}

// bindStatement binds a statement to the unnamed portal.
func (c *conn) bindStatement(ctx context.Context, in Statement) (*portal, error) {
	st, err := c.prepareStatement(ctx, in)
	if err == nil {
		st, err = c.awaitSchemaChanges(ctx, st)
	}
	if err != nil {
		return nil, err
	}
	parameters := slices.Repeat([]query.ColumnSpec{{Type: types.VarcharType}}, len(st.oids))
	planned := cmp.Or(st.query, st)
	for i, at := range planned.places {
		parameters[at] = planned.plan.Markers[i]
	}
	values, err := in.Bind(parameters)
	if err == nil {
		st, err = c.keepJSONTypes(ctx, st, in, parameters)
	}
	if err != nil {
		return nil, err
	}
	return c.bind(ctx, st, &pgproto3.Bind{Parameters: values})
}

// keepJSONTypes plans a statement again if it leaves the type of a parameter open, and so would turn a JSON value of
// the request into a text. It overwrites the types of the parameters.
func (c *conn) keepJSONTypes(ctx context.Context, st *statement, in Statement, parameters []query.ColumnSpec) (*statement, error) {
	if st.plan == nil || !sql.HasUntyped(st.plan) {
		return st, nil
	}
	for i := range parameters {
		parameters[i].Type = hintOf(pgtype.JSONBOID)
	}
	documents, err := in.Bind(parameters)
	if err != nil {
		return nil, err
	}
	values := make([][]byte, len(st.places))
	for marker, at := range st.places {
		values[marker] = documents[at]
	}
	typed := st
	_, err = sql.PlanForJSON(st.plan, values, func(hints []*types.Type) (_ *plan.Plan, err error) {
		oids := make([]uint32, len(parameters))
		for marker, t := range hints {
			if t != nil {
				oids[st.places[marker]] = oidOf(t)
			}
		}
		if typed, err = c.prepare(ctx, st.source, oids); err != nil {
			return nil, err
		}
		return typed.plan, nil
	})
	return typed, err
}

// Check plans statements without running them. It returns what a second attempt at them would do, and the first reason
// why the client could not run one of them by itself now.
func (s *Session) Check(ctx context.Context, client *query.Session, statements []Statement) (again exec.Again, refused error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.login(client); err != nil {
		return exec.AgainMore, asWireError(err, "")
	}
	for _, in := range statements {
		st, err := s.c.prepareStatement(ctx, in)
		if err != nil || !onlyReads(st.plan) {
			again = max(again, exec.AgainMore)
		}
		if err == nil && cmp.Or(st.query, st).plan != nil {
			p := cmp.Or(st.query, st).plan
			again, err = max(again, exec.AgainOf(p)), s.c.server.Engine.CheckPlan(s.c.state.Session(), p)
		}
		if err != nil && refused == nil {
			refused = asWireError(err, in.Message)
		}
	}
	return again, refused
}
