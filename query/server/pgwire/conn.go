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
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// conn is one client. Its messages are answered one after the other; what they fail with unwinds by operators.Fail.
type conn struct {
	*pgproto3.Backend
	server      *Server
	socket      net.Conn
	key         string // 8 random bytes
	session     query.Session
	level       consistency.Level
	transaction bool // between BEGIN and its end
	statements  map[string]*statement
	portals     map[string]*portal
	cancel      atomic.Pointer[context.CancelCauseFunc] // of the message at hand
	broken      error                                   // of a write
}

func newConn(s *Server, socket net.Conn) *conn {
	var key [8]byte
	_, _ = rand.Read(key[:]) // it never fails
	c := &conn{server: s, key: string(key[:]), session: query.Session{Client: socket.RemoteAddr().String()}, level: consistency.LocalQuorum,
		statements: map[string]*statement{}, portals: map[string]*portal{}}
	c.speakOn(socket)
	return c
}

func (c *conn) speakOn(socket net.Conn) {
	c.socket, c.Backend = socket, pgproto3.NewBackend(socket, socket)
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
		m, err := c.Receive()
		if err != nil {
			return coded{err, "08P01"}
		}
		_, synced := m.(*pgproto3.Sync)
		_, simple := m.(*pgproto3.Query)
		if _, done := m.(*pgproto3.Terminate); done {
			return nil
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

func (c *conn) handle(m pgproto3.FrontendMessage) (err error) {
	ctx, cancel := context.WithCancelCause(c.server.ctx)
	defer cancel(nil)
	c.cancel.Store(&cancel)
	defer operators.Catch(&err)
	switch m := m.(type) {
	case *pgproto3.Sync, *pgproto3.Flush:
	case *pgproto3.Query:
		c.script(ctx, m.String)
	case *pgproto3.Parse:
		c.keep(m.Name, c.prepare(m.Query, m.ParameterOIDs))
		c.Send(&pgproto3.ParseComplete{})
	case *pgproto3.Bind:
		c.bind(find(c.statements, m.PreparedStatement), m)
		c.Send(&pgproto3.BindComplete{})
	case *pgproto3.Describe:
		if m.ObjectType == 'S' {
			st := find(c.statements, m.Name)
			c.Send(&pgproto3.ParameterDescription{ParameterOIDs: st.oids})
			c.describe(&portal{statement: st})
		} else {
			c.describe(find(c.portals, m.Name))
		}
	case *pgproto3.Execute:
		defer func() {
			if p := c.portals[m.Portal]; p != nil && !p.suspended {
				c.closePortal(m.Portal)
			}
		}()
		c.execute(ctx, find(c.portals, m.Portal), int(m.MaxRows))
	case *pgproto3.Close:
		if m.ObjectType == 'S' {
			delete(c.statements, m.Name)
		} else {
			c.closePortal(m.Name)
		}
		c.Send(&pgproto3.CloseComplete{})
	default:
		return errorf("0A000", "messages of the kind %T aren't supported", m)
	}
	return nil
}

func find[T any](all map[string]*T, name string) *T {
	if all[name] == nil {
		operators.Fail(errorf("26000", "there is no prepared statement or portal %q", name))
	}
	return all[name]
}

// script runs the statements of a simple query.
func (c *conn) script(ctx context.Context, text string) {
	defer c.closePortal("")
	split := cql.Split(text)
	if split.Rest.Text != "" || len(split.Statements) == 0 {
		split.Statements = append(split.Statements, split.Rest)
	}
	for _, piece := range split.Statements {
		p := c.bind(c.prepare(piece.Text, nil), &pgproto3.Bind{})
		if p.columns != nil {
			c.describe(p)
		}
		c.execute(ctx, p, 0)
		operators.Check(c.flush())
	}
}
