package integration

import (
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/sql/eval"
)

func TestSessionsAreSentAwayBetweenTransactions(t *testing.T) {
	var cutOff atomic.Bool
	l := eval.Must(net.Listen("tcp", address+":0"))
	server := pgwire.Serve(l, pgwire.Options{
		Engine: nodetest.Start(t).Nodes[0].Engine(), Logger: slog.New(slog.DiscardHandler),
		Certified: func(net.Conn) *query.Login { return nil },
		CannotServe: func() error {
			if cutOff.Load() {
				return errors.New("it is cut off")
			}
			return nil
		},
	})
	t.Cleanup(server.Close)
	dial := func(more string) (*pgx.Conn, error) {
		return pgx.Connect(t.Context(), "postgres://admin@"+l.Addr().String()+"/postgres?sslmode=disable"+more)
	}
	want := func(state string, err error) {
		t.Helper()
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != state {
			t.Fatalf("got %v, want %s", err, state)
		}
	}
	const atOne = "&options=-cconsistency%3DONE"
	idle, busy, reader := eval.Must(dial("")), eval.Must(dial("")), eval.Must(dial(atOne))
	says(t, busy, "BEGIN", "BEGIN")

	cutOff.Store(true)
	want("57P01", idle.PgConn().WaitForNotification(t.Context()))
	_, err := dial("")
	want("57P03", err)
	eval.Check(reader.Ping(t.Context()))
	eval.Check(eval.Must(dial(atOne)).Ping(t.Context()))

	drained := make(chan error, 1)
	go func() { drained <- server.Drain(t.Context()) }()
	want("57P01", reader.PgConn().WaitForNotification(t.Context()))
	_, err = dial(atOne)
	want("57P03", err)
	says(t, busy, "COMMIT", "COMMIT")
	want("57P01", busy.PgConn().WaitForNotification(t.Context()))
	eval.Check(<-drained)
}
