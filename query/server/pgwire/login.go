package pgwire

import (
	"cmp"
	"errors"
	"net"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// identify returns the client's login, or nil if the node requires none.
func (c *conn) identify(user string) (*query.Login, error) {
	if login := c.server.Certified(c.socket.Conn); login != nil || c.server.Authenticate == nil {
		return login, nil
	}
	login, err := c.authenticate(user)
	if auth.MayRetry(err) {
		return nil, errorf(cannotConnectNow, "%v", err)
	}
	return login, err
}

// login opens c.state for an identified client. The caller must close it.
func (c *conn) login(client *query.Session, parameters map[string]string) error {
	c.role = client.Identity
	c.server.register(c)
	c.Send(&pgproto3.AuthenticationOk{})
	c.openState(client, parameters)
	c.ctx = c.server.Engine.Scheduler().ForClient(c.ctx, client.Identity, client.Client)
	c.ctx = sched.WithLocks(c.ctx, c.state.Session().Locks.HoldsAny)
	if err := c.server.Engine.AllowPlan(c.state.Session(),
		&plan.Plan{Kind: "CONNECT", Body: &plan.Nothing{}}); err != nil {
		c.state.Close()
		return err
	}
	return nil
}

// greet sends what follows a login, up to the first ReadyForQuery.
func (c *conn) greet() error {
	c.report()
	c.Send(&pgproto3.BackendKeyData{ProcessID: uint32(c.pid), SecretKey: c.secret[:]})
	c.SetMaxBodyLen(maxMessage)
	if err := c.socket.SetDeadline(time.Time{}); err != nil {
		return err
	}
	return c.ready()
}

// authenticate uses SCRAM, or asks for the password of a role that has no SCRAM verifier.
func (c *conn) authenticate(user string) (*query.Login, error) {
	from, _, _ := net.SplitHostPort(c.socket.RemoteAddr().String()) // guesses are slowed by the machine that they come from
	if s := c.server.BeginSCRAM(user); s != nil {
		return c.scram(c.server.ctx, s, from, user)
	}
	given, err := ask[*pgproto3.PasswordMessage](c, &pgproto3.AuthenticationCleartextPassword{}, pgproto3.AuthTypeCleartextPassword)
	if err != nil {
		return nil, err
	}
	return c.server.Authenticate(c.server.ctx, from, user, given.Password)
}

// ask sends an authentication request of a kind, and returns the client's response.
func ask[Response pgproto3.FrontendMessage](c *conn, request pgproto3.BackendMessage, kind uint32) (r Response, err error) {
	c.Send(request)
	if err := cmp.Or(c.SetAuthType(kind), c.flush()); err != nil {
		return r, err
	}
	m, err := c.Receive()
	if errors.Is(err, os.ErrDeadlineExceeded) { // a busy node may have used up the time itself
		return r, errorf(cannotConnectNow, "the login did not complete within %v; try again", loginTimeout)
	}
	r, ok := m.(Response)
	if err != nil || !ok {
		return r, errorf(sqlstate.InvalidPassword, "a password is required")
	}
	return r, nil
}
