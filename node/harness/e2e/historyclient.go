package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
)

// HistoryClient is a history.Client of one node. It connects when it is first needed, and again after a failure. It
// prepares its statements on every second node, as drivers do, and sends their text to the others. It is safe for
// concurrent use.
type HistoryClient struct {
	Node *localcluster.Node
	mu   struct {
		sync.Mutex
		client *wire.Client
		closed bool
	}
}

var errClosed = errors.New("closed")

// HistoryClients returns a client of each node, and a function that closes them.
func HistoryClients(c *localcluster.Cluster) (clients []history.Client, closeAll func()) {
	var all []*HistoryClient
	for _, m := range c.Nodes {
		t := &HistoryClient{Node: m}
		all, clients = append(all, t), append(clients, t)
	}
	return clients, func() {
		for _, t := range all {
			t.Close()
		}
	}
}

// Close ends the connection; requests under way are Unknown.
func (t *HistoryClient) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.closed = true
	if t.mu.client != nil {
		_ = t.mu.client.Close()
	}
}

// connection gives a live connection. Others wait while one dials: they need the same.
func (t *HistoryClient) connection(ctx context.Context) (*wire.Client, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.mu.closed:
		return nil, errClosed
	case t.mu.client != nil && t.mu.client.Err() == nil:
		return t.mu.client, nil
	case t.mu.client != nil:
		_ = t.mu.client.Close()
		t.mu.client = nil
	}
	c, err := t.Node.Dial(ctx)
	if err == nil {
		t.mu.client = c
	}
	return c, err
}

// Run is history.Client's. Without a connection nothing was sent: Refused.
func (t *HistoryClient) Run(ctx context.Context, s *history.Statement) history.Result {
	if statements, ok := strings.CutPrefix(s.CQL, history.BeginSQL); ok {
		return t.transact(ctx, statements, s.Level)
	}
	c, err := t.connection(ctx)
	if err != nil {
		return history.Result{Outcome: history.Refused, Err: err}
	}
	p := wire.Params{Consistency: uint16(s.Level), PageSize: int32(s.PageSize), PageState: s.PageState, HasTimestamp: s.Timestamp != 0, Timestamp: s.Timestamp}
	res, err := t.ask(ctx, c, s.CQL, &p)
	if err != nil {
		return history.Failed(err)
	}
	out := history.Result{PageState: append([]byte(nil), res.PageState...)}
	for res.Next() {
		out.Rows = append(out.Rows, localcluster.RowText(res.Columns, res.Row()))
	}
	if err := res.Err(); err != nil {
		return history.Failed(err)
	}
	return out
}

func (t *HistoryClient) ask(ctx context.Context, c *wire.Client, cql string, p *wire.Params) (*wire.Result, error) {
	if t.Node.Index%2 == 1 {
		return c.Query(ctx, cql, p)
	}
	st, err := c.Prepare(ctx, cql)
	if err != nil {
		return nil, err
	}
	return c.Execute(ctx, st, p)
}

// transact runs a SQL transaction on a connection of its own. The cluster needs a postgres_port for that.
func (t *HistoryClient) transact(ctx context.Context, statements string, level consistency.Level) history.Result {
	c, err := pgconn.Connect(ctx, "postgres://check@"+t.Node.Endpoint("postgres_port")+"/?sslmode=disable")
	if err != nil {
		return history.Result{Outcome: history.Refused, Err: err}
	}
	defer func() { _ = c.Close(ctx) }()
	script := fmt.Sprintf("SET consistency = '%s'; BEGIN ISOLATION LEVEL SERIALIZABLE; %s", level, statements)
	results, err := c.Exec(ctx, script).ReadAll()
	if err != nil { // COMMIT was never sent
		return history.Result{Outcome: history.Refused, Err: err}
	}
	if _, err := c.Exec(ctx, "COMMIT").ReadAll(); err != nil {
		return history.Result{Outcome: commitOutcome(err), Err: err}
	}
	var out history.Result
	for _, row := range results[len(results)-1].Rows {
		out.Rows = append(out.Rows, string(bytes.Join(row, []byte("|"))))
	}
	return out
}

// commitOutcome returns what the manual promises for an error of COMMIT.
func commitOutcome(err error) history.Outcome {
	e, reported := errors.AsType[*pgconn.PgError](err)
	if !reported || e.Code == "40003" || strings.HasPrefix(e.Code, "08") || strings.HasPrefix(e.Code, "57P") {
		return history.Unknown
	}
	return history.Refused
}
