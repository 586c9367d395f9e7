package integration

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/harness/transcript"
	"github.com/nodedb/nodedb/query/sql/eval"
)

// Both transactions rewrite the view, so the second must wait for the first.
func TestColumnsAreAddedToTwoTablesOfAView(t *testing.T) {
	says(t, open(t), "CREATE DATABASE app", "CREATE DATABASE")
	connect := func() *transcript.Conn {
		c := eval.Must(pgconn.Connect(t.Context(), "port=15432 user=postgres sslmode=disable dbname=app host="+address))
		t.Cleanup(func() { _ = c.Conn().Close() })
		return &transcript.Conn{PgConn: c}
	}
	a, b, monitor := connect(), connect(), connect().PgConn
	want := func(c *transcript.Conn, request, response string) {
		t.Helper()
		if got := c.Send(request, monitor); got != response {
			t.Fatalf("%s gave %s, want %s", request, got, response)
		}
	}
	want(a, "CREATE TABLE e AS SELECT 1 AS i; CREATE TABLE f AS SELECT 2 AS j", "SELECT 1, SELECT 1, I")
	want(a, "CREATE VIEW v AS SELECT e.*, f.* FROM e, f", "CREATE VIEW, I")
	want(a, "BEGIN; ALTER TABLE e ADD x int", "BEGIN, ALTER TABLE, T")
	want(b, "ALTER TABLE f ADD y int", "waits")
	want(a, "COMMIT", "COMMIT, I")
	want(b, "...", "ALTER TABLE, I")
	want(a, "TABLE v", `columns, ["1" "2"], SELECT 1, I`)
}
