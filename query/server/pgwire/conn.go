package pgwire

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// conn is one client. Its messages are answered one after the other.
type conn struct {
	ctx     context.Context // of the connection
	current context.Context // of its messages, until one is cancelled; nil before the first

	*pgproto3.Backend
	server  *Server
	socket  *watchedSocket
	pid     int32                                   // its key in Server.conns; 0 before the login
	secret  [4]byte                                 // a CancelRequest must have it
	role    string                                  // of the login; other connections read it
	cancel  atomic.Pointer[context.CancelCauseFunc] // ends current
	broken  error                                   // of a write
	unsent  int                                     // about the bytes that wait for a flush
	between bool                                    // it is receiving its next request
	reply   *reply                                  // of a Session, which has no socket and no Backend; nil on the PostgreSQL port

	// rest is set while the session waits between transactions. Another goroutine ends the session by clearing it.
	rest atomic.Uint32

	state    *sqlsession.Connection // nil before the login
	reported *settings.Session      // the settings as the client knows them

	statements map[string]*statement
	portals    portals

	received pgproto3.FrontendMessage // the last one; see Receive

	// unseen is the newest statement, until the client gets a description, a result or ReadyForQuery.
	unseen *statement
	// undescribed is nil, or the portal whose description precedes the next response.
	undescribed *portal

	// Send encodes a message at once, so these are used again.
	readiness  pgproto3.ReadyForQuery
	completion pgproto3.CommandComplete

	arrived   metrics.Instant   // when the current statement began
	warned    metrics.Instant   // arrived of the last statement that warnOfNanoseconds has warned
	operation metrics.Operation // of the current statement

	account *budget.Account // of the message at hand
	message budget.Meter    // of account: the message itself, and the rows that answer it
	kept    *budget.Account // of statements and portals
	client  budget.Client   // holds account
}

// newConn returns a connection without a socket.
func newConn(s *Server) *conn {
	c := &conn{server: s, statements: map[string]*statement{}}
	c.account, c.kept = s.Engine.Memory().Open(), s.Engine.Memory().Open()
	c.portals = portals{engine: s.Engine, memory: c.kept, byName: map[string]*portal{}}
	c.client.Pool, c.client.Holds = s.Engine.Memory(), c.account.Held
	c.ctx = budget.With(s.ctx, c.account)
	c.message.Open(c.ctx, nil)
	c.arrived = metrics.Now()
	return c
}

func (c *conn) useSocket(socket net.Conn) {
	c.socket = &watchedSocket{Conn: socket}
	if c.client.HangUp == nil { // TLS brings a second socket
		c.client.HangUp = func() { _ = socket.Close() } // the connection's goroutine then fails to read or write
	}
	c.Backend = pgproto3.NewBackend(meteredReader{flushingReader{c.socket, c}, &c.message}, socket)
	c.SetMaxBodyLen(maxLogin)
}

func (c *conn) interrupt() {
	if cancel := c.cancel.Load(); cancel != nil {
		(*cancel)(errCancelled)
	}
}

// flushingReader sends the answers so far before it waits for a client's next request.
type flushingReader struct {
	net.Conn
	c *conn
}

func (r flushingReader) Read(p []byte) (int, error) {
	if r.c.between && r.c.unsent > 0 {
		if err := r.c.flush(); err != nil {
			return 0, err
		}
	}
	if err := r.c.server.ctx.Err(); err != nil { // the deadline of dismiss may have been replaced
		return 0, err
	}
	return r.c.client.Read(r.Conn, p)
}

// The answers to requests that have arrived together are sent together, up to sendBytes.
var sendBytes = sizes.Vary("pgwire.sendBytes", 8<<10, 64)

// messageBytes is what an answer counts towards sendBytes, beside its values.
const messageBytes = 64

// Send queues a message for the client.
func (c *conn) Send(m pgproto3.BackendMessage) {
	if c.reply != nil {
		c.reply.take(m)
		return
	}
	c.sendDescription()
	c.Backend.Send(m)
	c.unsent += messageBytes
	switch m := m.(type) {
	case *pgproto3.DataRow:
		for _, value := range m.Values {
			c.unsent += len(value)
		}
	case *pgproto3.NoticeResponse:
		c.unsent += sendBytes
	}
}

func (c *conn) flush() error {
	if c.broken == nil && c.reply == nil {
		_ = c.socket.SetWriteDeadline(time.Now().Add(writeTimeout)) // of a closed socket the write tells
		if c.client.WaitIfLarge() {
			defer c.client.Resume()
		}
		c.broken, c.unsent = c.Flush(), 0
	}
	return c.broken
}

// ready sends ReadyForQuery.
func (c *conn) ready() error {
	c.unseen = nil
	c.report()
	c.readiness.TxStatus = c.status()
	c.Send(&c.readiness)
	return c.flush()
}

// status returns the transaction's status as ReadyForQuery has it.
func (c *conn) status() byte {
	switch {
	case c.state.Failed():
		return 'E'
	case c.state.InBlock():
		return 'T'
	}
	return 'I'
}

// Receive reads the client's next message. Its byte slices are in the connection's buffer, and valid until the next call.
func (c *conn) Receive() (_ pgproto3.FrontendMessage, err error) {
	if buffers.Spoiling() {
		spoilMessage(c.received)
	}
	c.received, err = c.Backend.Receive()
	return c.received, err
}

func spoilMessage(m pgproto3.FrontendMessage) {
	var lent [][]byte
	switch m := m.(type) {
	case *pgproto3.Bind:
		lent = m.Parameters
	case *pgproto3.CopyData:
		lent = [][]byte{m.Data}
	case *pgproto3.SASLInitialResponse:
		lent = [][]byte{m.Data}
	case *pgproto3.SASLResponse:
		lent = [][]byte{m.Data}
	}
	for _, b := range lent {
		buffers.Spoil(slices.Clip(b))
	}
}

// idleStates has the SQLSTATEs of the timeouts of an idle connection.
var idleStates = map[string]string{settings.IdleSessionTimeout: "57P05", settings.IdleInTransaction: "25P03"}

// receive reads the next message. If the connection is idle, the session's timeout for that applies.
func (c *conn) receive(idle bool) (pgproto3.FrontendMessage, error) {
	var r rest
	if idle {
		r = c.restAfterReady()
	}
	if c.server.dismisses(r) {
		return nil, c.server.dismissal()
	}
	timeout, setting := c.state.IdleTimeout()
	if idle = idle && timeout > 0; idle {
		_ = c.socket.SetReadDeadline(time.Now().Add(timeout)) // Receive reports a closed socket
		defer func() { _ = c.socket.SetReadDeadline(time.Time{}) }()
	}
	c.message.Reset()
	c.between = true
	c.rest.Store(r)
	m, err := c.Receive()
	c.between = false
	c.arrived = metrics.Now()
	if c.rest.Swap(0) != r {
		return nil, c.server.dismissal()
	}
	if failed := c.message.Err(); failed != nil {
		return nil, plan.MemoryError(failed)
	}
	if idle && errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, errorf(idleStates[setting], "terminating the connection because it was idle for longer than %s", setting)
	}
	return m, sqlstate.With(sqlstate.ProtocolViolation, err)
}

func (c *conn) serve() error {
	defer c.interrupt() // the server's context refers to current until then
	var ahead pgproto3.FrontendMessage
	for failed, idle := false, true; ; { // after an error, messages are skipped up to a Sync
		m, err := ahead, error(nil)
		if ahead = nil; m == nil {
			m, err = c.receive(idle)
		}
		if err == nil && !failed {
			m, ahead, err = c.lookAhead(m)
		}
		if err != nil {
			return err
		}
		_, synced := m.(*pgproto3.Sync)
		switch m.(type) {
		case *pgproto3.Terminate:
			return nil
		case *pgproto3.Sync, *pgproto3.Query, *pgproto3.FunctionCall:
			idle = synced || !failed
		default:
			idle = false
		}
		if err := c.state.Session().Login.Check(); err != nil {
			return sqlstate.With(sqlstate.InvalidAuthorization, err)
		}
		if failed && !synced {
			continue
		}
		if !synced && c.server.ctx.Err() != nil {
			return errShutdown
		}
		if err := c.handle(m); errors.Is(err, errShutdown) {
			return err
		} else if err != nil {
			c.complain("ERROR", c.state.Fail(err))
			failed = true
		}
		if _, asked := m.(*pgproto3.Flush); idle {
			failed, err = false, c.ready()
		} else if asked || failed || c.unsent >= sendBytes {
			err = c.flush()
		}
		if err != nil {
			return err
		}
	}
}

// lookAhead sets c.state.Last. For the Execute of a write, a schema change, FOR UPDATE or a query of a plain table outside a
// transaction block, it reads the next message: if that is Sync, the statement is a transaction of its own, which the node
// can repeat before it answers.
func (c *conn) lookAhead(m pgproto3.FrontendMessage) (same, next pgproto3.FrontendMessage, err error) {
	_, c.state.Last = m.(*pgproto3.Query)
	execute, ok := m.(*pgproto3.Execute)
	if !ok || c.state.InBlock() {
		return m, nil, nil
	}
	p := c.portals.byName[execute.Portal]
	if p == nil || p.plan == nil || p.started || isCopy(p.plan) || !sqlsession.DependsOnAlone(p.plan) {
		return m, nil, nil
	}
	same = new(*execute) // Receive uses its messages again
	next, err = c.receive(false)
	_, c.state.Last = next.(*pgproto3.Sync)
	return same, next, err
}

func (c *conn) handle(m pgproto3.FrontendMessage) (failed error) {
	defer func() {
		if p := recover(); p != nil {
			failed = sqlstate.With(sqlstate.InternalError, budget.Panicked(c.server.Logger, p, "answering a PostgreSQL message"))
		}
	}()
	defer c.portals.recycle()
	ctx := c.messageContext()
	if c.mayWait(m) {
		c.socket.watch(*c.cancel.Load())
		defer c.socket.unwatch()
	}
	switch m.(type) {
	case *pgproto3.Query, *pgproto3.Parse, *pgproto3.Execute:
		sched.Admit(ctx, sched.StatementSize)
	}
	return c.answer(ctx, m)
}

// messageContext returns a context that no cancellation before this call has ended.
func (c *conn) messageContext() context.Context {
	if c.current == nil || c.current.Err() != nil {
		ctx, cancel := context.WithCancelCause(c.ctx)
		c.current = ctx
		c.cancel.Store(&cancel)
	}
	return c.current
}

// mayWait reports whether answering a message can take long.
func (c *conn) mayWait(m pgproto3.FrontendMessage) bool {
	switch m.(type) {
	case *pgproto3.Bind, *pgproto3.Describe:
		return false
	case *pgproto3.Sync:
		return !c.state.InBlock() && c.state.Session().Transaction.HasBuffer()
	}
	return true
}
