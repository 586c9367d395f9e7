// Package pgwire is the listener for PostgreSQL's clients: version 3.0 of its protocol, whose messages pgproto3 reads and writes. It may import query and its
// packages but other listeners, and lower layers. Start reading at Server, then conn.serve.
package pgwire

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	mathrand "math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// Limits of the listener, and of one connection.
const (
	MaxConnections = settings.MaxConnections
	MaxStatements  = 1024
	MaxPortals     = 16
	maxSockets     = 4 * MaxConnections                 // with those that have not logged in yet
	maxStartup     = 10_000                             // bytes of that packet
	maxMessage     = limits.Statement + limits.Overhead // bytes
	maxLogin       = 4 << 10                            // bytes of a message before the login
	maxPrepared    = 2 * limits.Statement               // bytes of all its statements' texts
	loginTimeout   = 10 * time.Second                   // until the client has sent its password
	writeTimeout   = 30 * time.Second
	closeTimeout   = time.Second // for the last messages of a connection, after Close
)

// Options of Serve.
type Options struct {
	Engine   *query.Engine
	Logger   *slog.Logger
	Requests *metrics.Requests // nil: requests are not recorded
	// Consistency is the level with which sessions begin; zero: the setting's default.
	Consistency consistency.Level
	// Authenticate checks a password; nil: nobody is asked.
	Authenticate func(ctx context.Context, from, user, password string) (*query.Login, error)
	Certified    func(net.Conn) *query.Login // the login of a client by its certificate; nil: none
	TLS          *tls.Config                 // nil: none
	RequireTLS   bool
	// CannotServe returns why clients should use another node for now; nil (the function or the error): they need not.
	CannotServe func() error

	// Authenticate requires these two. See auth.SCRAM.
	BeginSCRAM  func(user string) *auth.SCRAM
	VerifySCRAM func(ctx context.Context, s *auth.SCRAM, from, user, final string) (*query.Login, string, error)
}

// Server answers clients.
type Server struct {
	Options
	ctx     context.Context
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
	sockets chan struct{}
	places  sched.RoleLimiter // of sessions
	conns   sync.Map          // *conn, by pid

	draining atomic.Bool // see Drain
	unable   atomic.Bool // CannotServe has last returned an error
}

// Serve answers on a listener, until Close.
func Serve(l net.Listener, o Options) *Server {
	s := &Server{Options: o, sockets: make(chan struct{}, maxSockets)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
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
	if o.CannotServe != nil {
		s.running.Go(s.watchServing)
	}
	return s
}

// Close cancels all statements, ends each connection with errShutdown, and waits for them.
func (s *Server) Close() {
	s.cancel(errShutdown)
	s.running.Wait()
}

func (s *Server) answer(socket net.Conn) {
	defer func() { _ = socket.Close() }() // all that was to be said is sent
	ended := make(chan struct{})
	defer close(ended)
	defer context.AfterFunc(s.ctx, func() { dismiss(socket, ended) })()
	defer func() {
		if p := recover(); p != nil {
			_ = budget.Panicked(s.Logger, p, "serving a PostgreSQL connection") // the connection just ends
		}
	}()
	c := newConn(s)
	c.useSocket(withRawCalls(socket))
	defer func() { _ = c.socket.Close() }() // with TLS, it sends the closing alert that libpq waits for after a CancelRequest
	defer c.kept.Close()
	defer c.account.Close()
	defer c.client.Done()
	defer func() { s.conns.Delete(c.pid) }()
	if err := s.admit(c); err != nil && !errors.Is(err, errDone) {
		c.complain("FATAL", interrupted(s.ctx, err))
		_ = c.flush() // who went away isn't told
	}
}

// dismiss ends a connection's wait for its next request, and hangs up unless the connection ends in time.
func dismiss(socket net.Conn, ended <-chan struct{}) {
	_ = socket.SetReadDeadline(time.Now()) // the read of a closed socket has ended too
	select {
	case <-ended:
	case <-time.After(closeTimeout):
		_ = socket.Close() // the connection's goroutine then fails to write
	}
}

var errTooMany = errorf("53300", "too many connections: this node accepts at most %d on the PostgreSQL port", MaxConnections)

// admit serves a connection if there is room. A CancelRequest needs no place among the sessions.
func (s *Server) admit(c *conn) error {
	select {
	case s.sockets <- struct{}{}:
		defer func() { <-s.sockets }()
	default:
		return errTooMany
	}
	parameters, err := c.startup()
	if err != nil {
		return err
	}
	if err := s.refusal(parameters); err != nil {
		return err
	}
	login, err := c.identify(parameters["user"])
	if err != nil {
		return err
	}
	if s.draining.Load() { // the drain has begun while the login waited
		return errDraining
	}
	client := query.NewSession(c.socket.RemoteAddr().String(), login)
	if !s.places.Take(client.Identity, MaxConnections) {
		return errTooMany
	}
	defer s.places.Leave(client.Identity)
	if err := c.login(client, parameters); err != nil {
		return err
	}
	defer c.state.Close()
	if err := c.greet(); err != nil {
		return err
	}
	return c.serve()
}

// register gives a connection its secret and its pid. The pid is random, so that it is unlikely to be one of another node.
func (s *Server) register(c *conn) {
	_, _ = rand.Read(c.secret[:]) // it never fails
	for taken := true; taken; {
		c.pid = 1 + mathrand.Int32N(math.MaxInt32)
		_, taken = s.conns.LoadOrStore(c.pid, c)
	}
}

// find returns the connection with a pid, or nil.
func (s *Server) find(pid int32) *conn {
	found, _ := s.conns.Load(pid)
	c, _ := found.(*conn)
	return c
}

// cancelOther implements sqlsession.Options.Cancel.
func (c *conn) cancelOther(pid int32) (found bool, err error) {
	other := c.server.find(pid)
	if other == nil {
		return false, nil
	}
	if other.role != c.role && !c.server.Engine.IsSuperuser(c.role) {
		return false, errorf(sqlstate.InsufficientPrivilege, "only a superuser may cancel the statement of another role")
	}
	other.interrupt()
	return true, nil
}
