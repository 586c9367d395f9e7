package faults

import (
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestHangUpEndsTheQuery closes the connection while a query computes, and while it sends its first page.
func TestHangUpEndsTheQuery(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const (
		computes = "SELECT count(*) FROM generate_series(1, 1000000000000)"
		sends    = "SELECT repeat('a', 12000000 + i) FROM generate_series(1, 2) i"
	)
	postgres := func(text string) []byte {
		startup := pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "u"}}
		request, _ := startup.Encode(nil)
		request, _ = (&pgproto3.Query{String: text}).Encode(request)
		request, _ = (&pgproto3.Terminate{}).Encode(request)
		return request
	}
	stream := func(text string) []byte {
		body := fmt.Sprintf(`{"cql": %q}`, text)
		return fmt.Appendf(nil, "POST /v1/query HTTP/1.1\r\nHost: localhost\r\nAccept: application/x-ndjson\r\nContent-Length: %d\r\n\r\n%s",
			len(body), body)
	}
	cql := cqlFrame(nil, 1, &wire.Startup{Options: map[string]string{"CQL_VERSION": "3.0.0"}})
	cql = cqlFrame(cql, 3, &wire.Query{CQL: computes, Params: wire.Params{Consistency: 1, Serial: wire.NoSerial}})

	c := e2e.NewCluster(t, 1, map[string]string{"postgres-port": "5432"})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	awaitQueries := func(t *testing.T, want int) {
		t.Helper()
		e2e.Eventually(t, func() string {
			got := e2e.Ask(t, n, 1, "SELECT * FROM system_views.sql_queries")
			return e2e.Not(len(got) == want, fmt.Sprintf("want %d queries, got %q", want, got))
		})
	}
	for _, client := range []struct {
		name, port string
		request    []byte
		reads      int64
	}{
		{"cql computes", "9042", cql, 0},
		{"http computes", "8181", stream(computes), 0},
		{"http sends", "8181", stream(sends), 4096},
		{"postgres computes", "5432", postgres(computes), 0},
		{"postgres sends", "5432", postgres(sends), 4096},
	} {
		t.Run(client.name, func(t *testing.T) {
			conn, err := net.Dial("tcp", net.JoinHostPort(n.Address, client.port))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := conn.Write(client.request); err != nil {
				t.Fatal(err)
			}
			if _, err := io.CopyN(io.Discard, conn, client.reads); err != nil {
				t.Fatal(err)
			}
			awaitQueries(t, 1)
			_ = conn.Close()
			awaitQueries(t, 0)
			awaitNoRequestMemory(t, n)
		})
	}
}
