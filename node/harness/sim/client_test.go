package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

// client runs statements through one machine's node, in process: from its query engine down it is the product's code, asked as query/server/native asks it.
type client struct {
	m *machine
	// prepares: it prepares each text once and executes it from then on, as drivers do: plain writes and reads of one row then go on by callbacks
	// (query.Engine.Start). Else every statement is a QUERY.
	prepares bool
	// told gets each statement's begin and outcome; nil: nobody.
	told func(begun time.Time, s *history.Statement, outcome history.Outcome)
	mu   struct {
		sync.Mutex
		ids map[string][16]byte // of prepared statements, by text: of an earlier incarnation, too
	}
}

var (
	errRefused = errors.New("connection refused")
	errBroken  = errors.New("connection lost")
)

// Run implements history.Client.
func (c *client) Run(ctx context.Context, s *history.Statement) history.Result {
	begun := time.Now()
	r := c.run(ctx, s)
	if c.told != nil {
		c.told(begun, s, r.Outcome)
	}
	text := fmt.Sprintf("client via %d: %s %v %d rows", c.m.i, s.CQL, r.Outcome, len(r.Rows))
	if r.Err != nil {
		text += ": " + r.Err.Error()
	}
	c.m.w.history.say("%s", text)
	return r
}

func (c *client) run(ctx context.Context, s *history.Statement) history.Result {
	c.m.awake()
	c.m.slow.await(statementCost)
	l := c.m.alive()
	if l == nil || l.running() == nil || l.running().Engine() == nil {
		return history.Result{Outcome: history.Refused, Err: errRefused}
	}
	engine, done := l.running().Engine(), make(chan history.Result, 1)
	p := query.Params{Level: s.Level, PageSize: s.PageSize, PageState: s.PageState, Timestamp: query.NoTimestamp}
	if s.Timestamp != 0 {
		p.Timestamp = s.Timestamp
	}
	l.requests.Add(1)
	go c.ask(ctx, engine, s.CQL, &p, func(r *query.Result, err error) {
		done <- resultOf(r, err) // r is the engine's again when this returns
		l.requests.Done()
	})
	out := history.Result{Outcome: history.Unknown, Err: errBroken}
	select {
	case out = <-done:
	case <-l.gone:
	case <-ctx.Done():
	}
	c.m.awake()
	c.m.slow.await(messageCost)
	if l.deadBy() != nil {
		return history.Result{Outcome: history.Unknown, Err: errBroken}
	}
	return out
}

// chooseSQL, in front of a statement, is sent first in the same session.
const chooseSQL = "SET language = 'sql'; "

// ask gives done a statement's answer, once, maybe from another goroutine.
func (c *client) ask(ctx context.Context, e *query.Engine, cql string, p *query.Params, done func(*query.Result, error)) {
	if script, ok := strings.CutPrefix(cql, beginSQL); ok {
		done(askInTransaction(ctx, e, script, p))
		return
	}
	s := &query.Session{}
	if strings.HasPrefix(cql, chooseSQL) {
		if _, err := e.Query(ctx, s, chooseSQL, &query.Params{}); err != nil {
			done(nil, err)
			return
		}
	}
	if !c.prepares {
		done(e.Query(ctx, s, strings.TrimPrefix(cql, chooseSQL), p))
		return
	}
	for anew := false; ; anew = true {
		id, err := c.prepare(ctx, e, s, cql, anew)
		if err != nil {
			done(nil, err)
			return
		}
		if e.Start(ctx, s, id, p, done) {
			return
		}
		r, err := e.Execute(ctx, s, id, p)
		if anew || !unprepared(err) { // else the node was started again
			done(r, err)
			return
		}
	}
}

// prepare gives a text's id, which it asks for only once unless it shall anew.
func (c *client) prepare(ctx context.Context, e *query.Engine, s *query.Session, cql string, anew bool) ([16]byte, error) {
	c.mu.Lock()
	id, known := c.mu.ids[cql]
	c.mu.Unlock()
	if known && !anew {
		return id, nil
	}
	p, err := e.Prepare(ctx, s, strings.TrimPrefix(cql, chooseSQL), "")
	if err != nil {
		return id, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.ids[cql] = p.ID
	return p.ID, nil
}

func unprepared(err error) bool {
	var e *wire.Error
	return errors.As(err, &e) && e.Code == wire.CodeUnprepared
}

func resultOf(r *query.Result, err error) history.Result {
	if err != nil {
		return history.Failed(err)
	}
	return history.Result{Rows: rowsOf(r), PageState: slices.Clone(r.PageState)}
}

// rowsOf gives a result's rows as text: values as cqlsh prints them, joined by |.
func rowsOf(r *query.Result) []string {
	rows := make([]string, 0, r.RowCount)
	in := wire.NewDecoder(r.Rows)
	for range r.RowCount {
		var line []byte
		for i := range r.Columns {
			if i > 0 {
				line = append(line, '|')
			}
			line = r.Columns[i].Type.AppendText(line, in.Bytes())
		}
		rows = append(rows, string(line))
	}
	return rows
}
