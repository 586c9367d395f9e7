package integration

import (
	"log/slog"
	"net"
	"reflect"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/sql/eval"
)

// unwritableListener accepts sockets on which every write fails, as if the client had gone.
type unwritableListener struct{ net.Listener }

type unwritableSocket struct{ net.Conn }

func (l unwritableListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	return unwritableSocket{socket}, err
}

func (unwritableSocket) Write([]byte) (int, error) { return 0, net.ErrClosed }

func TestAbandonedLoginReleasesItsTemporaryKeyspace(t *testing.T) {
	engine, l := nodetest.Start(t).Nodes[0].Engine(), eval.Must(net.Listen("tcp", "127.0.0.1:0"))
	server := pgwire.Serve(unwritableListener{l}, pgwire.Options{
		Engine: engine, Logger: slog.New(slog.DiscardHandler), Certified: func(net.Conn) *query.Login { return nil },
	})
	if _, err := pgconn.Connect(t.Context(), "postgres://admin@"+l.Addr().String()+"?sslmode=disable"); err == nil {
		t.Error("the login has succeeded without an answer")
	}
	server.Close()
	if reserved := reflect.ValueOf(engine.Drafts()).Elem().FieldByName("open").Len(); reserved != 0 {
		t.Errorf("%d names of temporary keyspaces are still reserved", reserved)
	}
}
