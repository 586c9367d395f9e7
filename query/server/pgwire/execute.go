package pgwire

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// execute runs a portal, and sends at most so many rows; 0: all.
func (c *conn) execute(ctx context.Context, p *portal, most int64) error {
	err := c.dispatch(ctx, p, most)
	if c.operation = cmp.Or(p.params.Operation, c.operation); err == nil { // complain records the errors
		c.observe()
	}
	return err
}

func (c *conn) dispatch(ctx context.Context, p *portal, most int64) error {
	if p.source.text == "" {
		c.Send(&pgproto3.EmptyQueryResponse{})
		return nil
	}
	if err := c.state.Admit(p.command); err != nil {
		return err
	}
	switch {
	case p.columns == nil && p.finished:
		return errCannotRun
	case p.command == nil && p.columns != nil:
		n, err := c.advance(ctx, p, cmp.Or(most, math.MaxInt64), p)
		if err == nil {
			c.completeOrSuspend(p, countedTag(p.plan, n))
		}
		return err
	case p.command != nil && p.command.Verb == "SHOW":
		return c.show(p, most)
	case p.command != nil && (p.command.Verb == "FETCH" || p.command.Verb == "MOVE"):
		return c.fetch(ctx, p, most)
	}
	run := c.runWithoutRows
	if p.command != nil {
		run = c.runCommand
	}
	tag, err := run(ctx, p)
	if p.finished = true; err == nil {
		c.complete(tag)
	}
	return err
}

var errCannotRun = errorf(sqlstate.NotInPrerequisiteState, "the portal cannot be run again")

// runWithoutRows runs a write or a schema change, and returns its command tag.
func (c *conn) runWithoutRows(ctx context.Context, p *portal) (string, error) {
	if err := c.start(ctx, p); err != nil {
		return "", err
	}
	if isCopy(p.plan) {
		return c.copy(ctx, p)
	}
	p.params.PageSize = eval.BatchRows
	res, err := c.run(ctx, p)
	if err != nil {
		return "", err
	}
	return tagOf(p.plan, res), nil
}

// advance takes at most so many rows of a query, and returns how many there were. It sends them in the formats of the
// portal to, or skips them if that is nil.
func (c *conn) advance(ctx context.Context, p *portal, most int64, to *portal) (n int64, err error) {
	if p.failed {
		return 0, errCannotRun
	}
	defer func() { p.failed = err != nil }()
	if !p.started {
		if err := c.start(ctx, p); err != nil {
			return 0, err
		}
	}
	for n < most && !p.drained {
		p.params.PageSize = int(min(most-n, int64(eval.BatchRows)))
		res, err := c.nextPage(ctx, p)
		if err != nil {
			return n, err
		}
		first := p.params.PageState == nil
		// Closing the portal now ends the query, also if the rows can't be sent.
		p.params.PageState, p.drained = res.PageState, res.PageState == nil
		if !p.drained && first && !p.declared {
			p.sees = c.state.Session().Transaction.Hold()
		}
		n, p.position = n+int64(res.RowCount), p.position+int64(res.RowCount)
		if to == nil {
			continue
		}
		if err := c.sendRows(to, res); err != nil {
			return n, res.Undelivered(err)
		}
		if n < most && !p.drained {
			if err := c.flush(); err != nil {
				return n, err
			}
		}
	}
	p.finished = p.finished || n < most
	return n, nil
}

func (c *conn) complete(tag string) {
	c.completion.CommandTag = append(c.completion.CommandTag[:0], tag...)
	c.Send(&c.completion)
}

// completeOrSuspend ends the rows of a portal. As in PostgreSQL, a portal that has sent as many rows as were asked for
// is suspended, even if they were its last.
func (c *conn) completeOrSuspend(p *portal, tag string) {
	if p.finished {
		c.complete(tag)
	} else {
		c.Send(&pgproto3.PortalSuspended{})
	}
}

// countedTag returns the command tag of a statement that has read or written n rows.
func countedTag(p *plan.Plan, n int64) string {
	count := strconv.FormatInt(n, 10)
	switch p.Kind {
	case "INSERT":
		return "INSERT 0 " + count
	case "UPDATE", "DELETE", "BATCH", "COPY":
		return p.Kind + " " + count
	}
	if body, ok := p.Body.(*sql.Statement); ok && body.Explain {
		return "EXPLAIN"
	}
	return "SELECT " + count
}

// tagOf counts a write of CQL as one row, and as none where its condition didn't hold.
func tagOf(p *plan.Plan, res *query.Result) string {
	if res.Tag != "" {
		return res.Tag
	}
	switch p.Body.(type) {
	case *plan.Write, *plan.Batch, plan.SQL:
	default:
		return p.Kind
	}
	if res.Kind == query.ResultSchemaChange || !slices.Contains([]string{"INSERT", "UPDATE", "DELETE", "BATCH"}, p.Kind) {
		return p.Kind
	}
	if res.RowCount == 0 {
		return countedTag(p, 1)
	}
	// The first value is [applied], or the number of rows that SQL has written.
	return countedTag(p, types.Integer(res.Rows[4:][:types.Int32(res.Rows[:4])]))
}
