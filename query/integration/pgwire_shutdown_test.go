package integration

import (
	"errors"
	"log/slog"
	"net"
	"runtime"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/sql/eval"
)

func TestShutdownTellsEachClient(t *testing.T) {
	engine := nodetest.Start(t).Nodes[0].Engine()
	serve := func() (*pgwire.Server, func(database string) *pgx.Conn) {
		l := eval.Must(net.Listen("tcp", address+":0"))
		server := pgwire.Serve(l, pgwire.Options{
			Engine: engine, Logger: slog.New(slog.DiscardHandler), Certified: func(net.Conn) *query.Login { return nil },
		})
		t.Cleanup(server.Close)
		return server, func(database string) *pgx.Conn {
			return eval.Must(pgx.Connect(t.Context(), "postgres://admin@"+l.Addr().String()+"/"+database+"?sslmode=disable"))
		}
	}
	_, dial := serve() // this server stays, and with it the lock
	says(t, dial("postgres"), "CREATE DATABASE shop", "CREATE DATABASE")
	holder := dial("shop")
	says(t, holder, "CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0)", "INSERT 0 1")
	says(t, holder, "BEGIN; UPDATE t SET v = 1 WHERE k = 1", "UPDATE 1")

	server, dial := serve()
	answers := map[string]func() error{}
	for _, text := range []string{"UPDATE t SET v = v + 1 WHERE k = 1", "UPDATE t SET v = v + 1"} {
		answers[text] = dial("shop").PgConn().Exec(t.Context(), text).Close
	}
	for engine.SQL().Waiting() < int64(len(answers)) {
		runtime.Gosched()
	}
	idle := dial("shop").PgConn()
	answers["an idle connection"] = func() error { return idle.WaitForNotification(t.Context()) }
	server.Close()
	for what, answer := range answers {
		err := answer()
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Severity != "FATAL" || e.Code != "57P01" {
			t.Errorf("%s: got %v, want FATAL 57P01", what, err)
		}
	}
	says(t, holder, "ROLLBACK; SELECT * FROM t WHERE v = 0", "SELECT 1")
}

// A shutdown cancels a statement in the same way. The rows exceed the socket's buffers.
func TestACommittedWriteIsNotCancelledBetweenItsPages(t *testing.T) {
	other, writer := open(t), eval.Must(connectPostgreSQL(t, "")).PgConn()
	says(t, other, "CREATE SCHEMA sq", "CREATE SCHEMA")
	says(t, other, "CREATE TABLE sq.t (k int PRIMARY KEY)", "CREATE TABLE")
	const insert = "INSERT INTO sq.t SELECT generate_series(1, 30) RETURNING repeat('x', 1000000)"
	rows := writer.ExecParams(t.Context(), insert, nil, nil, nil, nil)
	rows.NextRow()
	says(t, other, "SELECT * FROM sq.t", "SELECT 30")
	says(t, other, "SELECT pg_cancel_backend($1)", "SELECT 1", int32(writer.PID()))
	if tag, err := rows.Close(); err != nil || tag.RowsAffected() != 30 {
		t.Errorf("got %s, %v; want INSERT 0 30", tag, err)
	}
}
