package session

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/query/wire"
)

// Enter opens a SQL session inside a database: see wire.OptionDatabase. The caller must close it. Unlike a Session, it
// stays on one node and repeats no request.
func Enter(ctx context.Context, addr, database string, o wire.ClientOptions) (*wire.Client, error) {
	o.SQLSession, o.Database = true, database
	client, err := wire.Dial(ctx, addr, o)
	if err != nil {
		return nil, err
	}
	res, err := client.Query(ctx, "SELECT 1 FROM system.local", &wire.Params{Consistency: 1})
	if err == nil && string(res.Payload[wire.PayloadDatabase]) != database {
		err = wire.Errorf(wire.CodeInvalid, "the server at %s is not nodedb, or has SQL disabled", addr)
	}
	if err != nil {
		_ = client.Close() // it is of no use
		return nil, fmt.Errorf("cannot enter the database: %w", err)
	}
	return client, nil
}

// Enter is the function Enter for the node that the session has connected to first.
func (s *Session) Enter(ctx context.Context, database string) (*wire.Client, error) {
	return Enter(ctx, s.nodes[0].addr, database, s.o.Connect)
}
