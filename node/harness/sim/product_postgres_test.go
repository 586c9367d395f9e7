package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	postgresPort = 5432
	// answerBound is how long a PostgreSQL client waits for an answer before it closes its connection.
	answerBound = time.Minute

	// All roles have one password. Its hash is a constant with bcrypt's lowest cost, so that seeds repeat and are cheap.
	testPassword = "only-for-tests"
	testHash     = "$2a$04$abcdefghijklmnopqrstuuSOASZ5gFdIXxQU/MI4albXfVKBHc6R2"
)

// pgConn is a connection to a node's PostgreSQL port. Unlike a driver, it can leave a COPY open between calls, and none
// of its goroutines outlives it.
type pgConn struct {
	life     *life
	socket   net.Conn
	frontend *pgproto3.Frontend
	answers  chan pgAnswer // closed when the connection has ended
}

// pgAnswer is what a node has sent until it waited for the client again.
type pgAnswer struct {
	rows          []string // values joined by |
	tag           string   // of the last statement
	err           error
	wantsPassword bool
	noSnapshot    bool // the node has warned of that
}

// pgError is an error that the node has reported.
type pgError struct{ state, message string }

func (e *pgError) Error() string { return e.state + " " + e.message }

// stateOf returns the SQLSTATE of an error, or "" if the node has reported none.
func stateOf(err error) string {
	if e, ok := errors.AsType[*pgError](err); ok {
		return e.state
	}
	return ""
}

// connectPostgres logs in. A node without authentication accepts any role.
func connectPostgres(m *machine, database, role, password string) (*pgConn, error) {
	l := m.alive()
	if l == nil || l.running() == nil {
		return nil, errRefused
	}
	socket, err := m.w.ports.dial(context.Background(), "tcp", fmt.Sprintf("%s:%d", ip(m.i), postgresPort))
	if err != nil {
		return nil, err
	}
	c := &pgConn{life: l, socket: socket, frontend: pgproto3.NewFrontend(socket, socket), answers: make(chan pgAnswer, 2)}
	go c.receive()
	answer := c.exchange(&pgproto3.StartupMessage{
		ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": role, "database": database},
	})
	if answer.wantsPassword {
		answer = c.exchange(&pgproto3.PasswordMessage{Password: password})
	}
	if answer.err != nil {
		c.close()
		return nil, answer.err
	}
	return c, nil
}

// receive reads all the time, because the connection has no buffer, and a node may report an error during a COPY.
func (c *pgConn) receive() {
	defer close(c.answers)
	var answer pgAnswer
	for {
		message, err := c.frontend.Receive()
		if err != nil {
			c.answers <- pgAnswer{err: cmp.Or(answer.err, errBroken)}
			return
		}
		switch m := message.(type) {
		case *pgproto3.DataRow:
			values := make([]string, len(m.Values))
			for i, value := range m.Values {
				if values[i] = string(value); value == nil {
					values[i] = "null"
				}
			}
			answer.rows = append(answer.rows, strings.Join(values, "|"))
		case *pgproto3.CopyData:
			answer.rows = append(answer.rows, string(m.Data))
		case *pgproto3.CommandComplete:
			answer.tag = string(m.CommandTag)
		case *pgproto3.ErrorResponse:
			answer.err = &pgError{m.Code, strings.TrimSpace(m.Message + " " + m.Detail)}
		case *pgproto3.NoticeResponse:
			answer.noSnapshot = answer.noSnapshot || strings.Contains(m.Message, "snapshot")
		case *pgproto3.AuthenticationCleartextPassword:
			c.answers <- pgAnswer{wantsPassword: true}
		case *pgproto3.ReadyForQuery, *pgproto3.CopyInResponse:
			c.answers <- answer
			answer = pgAnswer{}
		}
	}
}

// send sends a message that has no answer. The next exchange reports a failure.
func (c *pgConn) send(message pgproto3.FrontendMessage) {
	c.frontend.Send(message)
	if c.socket.SetWriteDeadline(time.Now().Add(answerBound)) != nil || c.frontend.Flush() != nil {
		_ = c.socket.Close() // closing a pipe does not fail
	}
}

// exchange sends a message, and waits for the answer.
func (c *pgConn) exchange(message pgproto3.FrontendMessage) pgAnswer {
	c.send(message)
	select {
	case answer, open := <-c.answers:
		if open && c.life.deadBy() == nil {
			return answer
		}
	case <-time.After(answerBound):
	}
	c.close()
	return pgAnswer{err: errBroken}
}

func (c *pgConn) query(text string) pgAnswer {
	c.life.m.slow.await(statementCost)
	answer := c.exchange(&pgproto3.Query{String: text})
	c.life.m.slow.await(messageCost)
	c.life.m.w.history.say("SQL via %d: %s: %s %.200q %v", c.life.m.i, text, answer.tag, answer.rows, answer.err)
	return answer
}

// close ends the connection without a word, as a client that is killed does.
func (c *pgConn) close() {
	_ = c.socket.Close() // closing a pipe does not fail
	for range c.answers {
	}
}
