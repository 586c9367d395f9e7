package pgwire

import (
	"context"
	"encoding/binary"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/query"
)

// login leads to the first ReadyForQuery.
func (c *conn) login() error {
	if err := c.socket.SetDeadline(time.Now().Add(loginTimeout)); err != nil {
		return err
	}
	for encrypted := false; ; {
		m, err := c.ReceiveStartupMessage()
		if err != nil {
			return err
		}
		switch m := m.(type) {
		case *pgproto3.CancelRequest:
			if other, ok := c.server.conns.Load(string(append(binary.BigEndian.AppendUint32(nil, m.ProcessID), m.SecretKey...))); ok {
				other.(*conn).interrupt()
			}
			return errDone
		case *pgproto3.StartupMessage:
			if c.server.RequireTLS && !encrypted {
				return errorf("28000", "this port requires TLS (client_encryption: required)")
			}
			return c.welcome(m)
		}
		if _, ssl := m.(*pgproto3.SSLRequest); !ssl || encrypted || c.server.TLS == nil {
			_, err = c.socket.Write([]byte{'N'})
		} else {
			_, err = c.socket.Write([]byte{'S'})
			c.speakOn((&certs.Door{Config: c.server.TLS}).Wrap(c.socket.Conn)) // what was read ahead in the clear is dropped
			encrypted = true
		}
		if err != nil {
			return err
		}
	}
}

func (c *conn) welcome(m *pgproto3.StartupMessage) error {
	if m.ProtocolVersion != pgproto3.ProtocolVersion30 {
		c.Send(&pgproto3.NegotiateProtocolVersion{NewestMinorProtocol: pgproto3.ProtocolVersion30})
	}
	c.session = *query.NewSession(c.session.Client, c.server.Certified(c.socket.Conn))
	if c.session.Login == nil && c.server.Authenticate != nil {
		if err := c.password(m.Parameters["user"]); err != nil {
			return err
		}
	}
	c.session.Keyspace = m.Parameters["database"]
	c.session.Language = query.LanguageSQL
	c.session.Settings = c.session.Settings.Clone()
	c.session.Settings.Postgres = true
	c.Send(&pgproto3.AuthenticationOk{})
	for _, s := range fixed {
		c.Send(&pgproto3.ParameterStatus{Name: s[0], Value: s[1]})
	}
	c.Send(&pgproto3.BackendKeyData{ProcessID: binary.BigEndian.Uint32([]byte(c.key)), SecretKey: []byte(c.key[4:])})
	c.server.conns.Store(c.key, c)
	c.SetMaxBodyLen(maxMessage)
	if err := c.socket.SetDeadline(time.Time{}); err != nil {
		return err
	}
	return c.ready()
}

// password asks for it as it is, as CQL's door does: roles keep bcrypt's hashes, of which SCRAM can make nothing.
func (c *conn) password(user string) error {
	c.Send(&pgproto3.AuthenticationCleartextPassword{})
	if err := c.flush(); err != nil {
		return err
	}
	m, err := c.Receive()
	given, ok := m.(*pgproto3.PasswordMessage)
	if err != nil || !ok {
		return errorf("28P01", "a password is required")
	}
	ctx, cancel := context.WithTimeout(c.server.ctx, loginTimeout)
	defer cancel()
	from, _, _ := net.SplitHostPort(c.session.Client) // guesses are slowed by the machine that they come from
	login, err := c.server.Authenticate(ctx, from, user, given.Password)
	if err != nil {
		return coded{err, "28P01"}
	}
	c.session = *query.NewSession(c.session.Client, login)
	return nil
}
