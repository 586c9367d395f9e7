// Package pgwire is the door for PostgreSQL's clients: version 3.0 of its protocol, whose messages pgproto3 reads and writes. It may import query and its
// packages but other doors, and lower floors. Start reading at Server, then conn.serve.
package pgwire

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/budget"
	"github.com/nodedb/nodedb/vnodes/limits"
	"github.com/nodedb/nodedb/vnodes/metrics"
)

// Limits of the door, and of one connection.
const (
	MaxConnections = 512
	MaxStatements  = 1024
	MaxPortals     = 16
	maxMessage     = limits.Statement + limits.Overhead // bytes
	maxLogin       = 4 << 10                            // bytes of a message before the login
	maxPrepared    = 2 * limits.Statement               // bytes of all its statements' texts
	loginTimeout   = 10 * time.Second
	writeTimeout   = 30 * time.Second
)

// Options of Serve.
type Options struct {
	Engine   *query.Engine
	Logger   *slog.Logger
	Requests *metrics.Requests // nil: requests are not recorded
	// Authenticate checks a password; nil: nobody is asked.
	Authenticate func(ctx context.Context, from, user, password string) (*query.Login, error)
	Certified    func(net.Conn) *query.Login // the login of a client by its certificate; nil: none
	TLS          *tls.Config                 // nil: none
	RequireTLS   bool
}

// Server answers clients.
type Server struct {
	Options
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	places  chan struct{}
	conns   sync.Map // *conn, by the key that cancels its statement
}

// Serve answers on a listener, until Close.
func Serve(l net.Listener, o Options) *Server {
	s := &Server{Options: o, places: make(chan struct{}, MaxConnections)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.running.Go(func() {
		<-s.ctx.Done()
		_ = l.Close() // it takes nobody either way
	})
	s.running.Go(func() {
		for s.ctx.Err() == nil {
			switch socket, err := l.Accept(); {
			case errors.Is(err, net.ErrClosed):
				return
			case err != nil:
				s.Logger.Warn("cannot accept a connection on the PostgreSQL port", "why", err)
				time.Sleep(time.Second)
			default:
				s.running.Go(func() { s.answer(socket) })
			}
		}
	})
	return s
}

// Close hangs up on all, and waits for their statements to end.
func (s *Server) Close() {
	s.cancel()
	s.running.Wait()
}

func (s *Server) answer(socket net.Conn) {
	hangUp := func() { _ = socket.Close() } // all that was to be said is sent
	defer hangUp()
	defer context.AfterFunc(s.ctx, hangUp)()
	defer func() {
		if p := recover(); p != nil {
			_ = budget.Panicked(s.Logger, p, "serving a PostgreSQL connection") // the connection just ends
		}
	}()
	c := newConn(s, socket)
	defer c.kept.Close()
	defer c.account.Close()
	defer s.conns.Delete(c.key)
	err := errorf("53300", "too many connections: this node accepts at most %d on the PostgreSQL port", MaxConnections)
	select {
	case s.places <- struct{}{}:
		defer func() { <-s.places }()
		if err = c.login(); err == nil {
			err = c.serve()
		}
	default:
	}
	if err != nil && !errors.Is(err, errDone) {
		c.complain("FATAL", err)
		_ = c.flush() // who went away isn't told
	}
}
