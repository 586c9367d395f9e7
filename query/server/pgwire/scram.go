package pgwire

import (
	"context"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

const scramMechanism = "SCRAM-SHA-256"

// scram carries the four messages of a SCRAM login.
func (c *conn) scram(ctx context.Context, s *auth.SCRAM, from, user string) (*query.Login, error) {
	offer := &pgproto3.AuthenticationSASL{AuthMechanisms: []string{scramMechanism}}
	first, err := ask[*pgproto3.SASLInitialResponse](c, offer, pgproto3.AuthTypeSASL)
	if err != nil {
		return nil, err
	}
	if first.AuthMechanism != scramMechanism {
		return nil, errorf(sqlstate.ProtocolViolation, "the only SASL mechanism is %s", scramMechanism)
	}
	challenge, err := s.Challenge(string(first.Data))
	if err != nil {
		return nil, err
	}
	request := &pgproto3.AuthenticationSASLContinue{Data: []byte(challenge)}
	final, err := ask[*pgproto3.SASLResponse](c, request, pgproto3.AuthTypeSASLContinue)
	if err != nil {
		return nil, err
	}
	login, signature, err := c.server.VerifySCRAM(ctx, s, from, user, string(final.Data))
	if err == nil {
		c.Send(&pgproto3.AuthenticationSASLFinal{Data: []byte(signature)})
	}
	return login, err
}
