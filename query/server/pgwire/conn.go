package pgwire

import (
	"context"
	"crypto/rand"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/budget"
	"github.com/nodedb/nodedb/vnodes/metrics"
)

// conn is one client. Its messages are answered one after the other.
type conn struct {
	*pgproto3.Backend
	server      *Server
	socket      *watchedSocket
	key         string // 8 random bytes
	session     query.Session
	level       consistency.Level
	transaction bool // between BEGIN and its end
	statements  map[string]*statement
	portals     map[string]*portal
	cancel      atomic.Pointer[context.CancelCauseFunc] // of the message at hand
	broken      error                                   // of a write

	arrived   metrics.Instant   // when the current statement began
	operation metrics.Operation // of the current statement

	account *budget.Account // of the message at hand
	message budget.Meter    // of account: the message itself, and the rows that answer it
	kept    *budget.Account // of statements and portals
}

func newConn(s *Server, socket net.Conn) *conn {
	var key [8]byte
	_, _ = rand.Read(key[:]) // it never fails
	c := &conn{server: s, key: string(key[:]), session: query.Session{Client: socket.RemoteAddr().String()}, level: consistency.LocalQuorum,
		statements: map[string]*statement{}, portals: map[string]*portal{}}
	c.account, c.kept = s.Engine.Memory().Open(), s.Engine.Memory().Open()
	c.message.Open(budget.With(s.ctx, c.account), nil)
	c.arrived = metrics.Now()
	c.speakOn(socket)
	return c
}

func (c *conn) speakOn(socket net.Conn) {
	c.socket = &watchedSocket{Conn: socket}
	c.Backend = pgproto3.NewBackend(meteredReader{c.socket, &c.message}, socket)
	c.SetMaxBodyLen(maxLogin)
}

func (c *conn) interrupt() {
	if cancel := c.cancel.Load(); cancel != nil {
		(*cancel)(errCancelled)
	}
}

func (c *conn) flush() error {
	if c.broken == nil {
		_ = c.socket.SetWriteDeadline(time.Now().Add(writeTimeout)) // of a closed socket the write tells
		c.broken = c.Flush()
	}
	return c.broken
}

func (c *conn) ready() error {
	status := byte('T')
	if !c.transaction {
		status = 'I'
		c.closePortals()
	}
	c.Send(&pgproto3.ReadyForQuery{TxStatus: status})
	return c.flush()
}

func (c *conn) serve() error {
	defer c.closePortals()
	for failed := false; ; { // after an error, messages are skipped up to a Sync
		c.message.Reset()
		m, err := c.Receive()
		c.arrived = metrics.Now()
		if failed := c.message.Err(); failed != nil {
			return plan.MemoryError(failed)
		}
		if err != nil {
			return coded{err, "08P01"}
		}
		_, synced := m.(*pgproto3.Sync)
		_, simple := m.(*pgproto3.Query)
		if _, done := m.(*pgproto3.Terminate); done {
			return nil
		}
		if err := c.session.Login.Check(); err != nil {
			return coded{err, "28000"}
		}
		if failed && !synced {
			continue
		}
		if err := c.handle(m); err != nil {
			c.complain("ERROR", err)
			failed = true
		}
		if synced || simple {
			failed, err = false, c.ready()
		} else {
			err = c.flush()
		}
		if err != nil {
			return err
		}
	}
}

func (c *conn) handle(m pgproto3.FrontendMessage) (failed error) {
	defer func() {
		if p := recover(); p != nil {
			failed = coded{budget.Panicked(c.server.Logger, p, "answering a PostgreSQL message"), "XX000"}
		}
	}()
	ctx, cancel := context.WithCancelCause(budget.With(c.server.ctx, c.account))
	defer cancel(nil)
	c.cancel.Store(&cancel)
	defer c.socket.watch(cancel)()
	switch m := m.(type) {
	case *pgproto3.Sync, *pgproto3.Flush:
	case *pgproto3.Query:
		return c.script(ctx, m.String)
	case *pgproto3.Parse:
		return c.handleParse(ctx, m)
	case *pgproto3.Bind:
		return c.handleBind(ctx, m)
	case *pgproto3.Describe:
		return c.handleDescribe(m)
	case *pgproto3.Execute:
		return c.handleExecute(ctx, m)
	case *pgproto3.Close:
		if m.ObjectType == 'S' {
			c.forget(m.Name)
		} else {
			c.closePortal(m.Name)
		}
		c.Send(&pgproto3.CloseComplete{})
	default:
		return errorf("0A000", "messages of type %T aren't supported", m)
	}
	return nil
}

func (c *conn) handleParse(ctx context.Context, m *pgproto3.Parse) error {
	st, err := c.prepare(ctx, m.Query, m.ParameterOIDs)
	if err != nil {
		return err
	}
	if err := c.keep(m.Name, st); err != nil {
		return err
	}
	c.Send(&pgproto3.ParseComplete{})
	return nil
}

func (c *conn) handleBind(ctx context.Context, m *pgproto3.Bind) error {
	st, err := find(c.statements, m.PreparedStatement)
	if err != nil {
		return err
	}
	if _, err := c.bind(ctx, st, m); err != nil {
		return err
	}
	c.Send(&pgproto3.BindComplete{})
	return nil
}

func (c *conn) handleDescribe(m *pgproto3.Describe) error {
	if m.ObjectType == 'S' {
		st, err := find(c.statements, m.Name)
		if err != nil {
			return err
		}
		c.Send(&pgproto3.ParameterDescription{ParameterOIDs: st.oids})
		c.describe(&portal{statement: st})
		return nil
	}
	p, err := find(c.portals, m.Name)
	if err != nil {
		return err
	}
	c.describe(p)
	return nil
}

// handleExecute runs a portal, and closes it unless more rows are to come.
func (c *conn) handleExecute(ctx context.Context, m *pgproto3.Execute) error {
	p, err := find(c.portals, m.Portal)
	if err != nil {
		return err
	}
	defer func() {
		if !p.suspended {
			c.closePortal(m.Portal)
		}
	}()
	return c.execute(ctx, p, int(m.MaxRows))
}

func find[T any](all map[string]*T, name string) (*T, error) {
	if all[name] == nil {
		return nil, errorf("26000", "there is no prepared statement or portal %q", name)
	}
	return all[name], nil
}

// script runs the statements of a simple query.
func (c *conn) script(ctx context.Context, text string) error {
	defer c.closePortal("")
	for split, first := cql.NewSplitter(text), true; ; first = false {
		piece, open := split.Statement()
		if piece.Text == "" && !first {
			return nil
		}
		st, err := c.prepare(ctx, piece.Text, nil)
		if err != nil {
			return err
		}
		p, err := c.bind(ctx, st, &pgproto3.Bind{})
		if err != nil {
			return err
		}
		if p.columns != nil {
			c.describe(p)
		}
		if err := c.execute(ctx, p, 0); err != nil {
			return err
		}
		if err := c.flush(); err != nil || open != "" {
			return err
		}
	}
}
