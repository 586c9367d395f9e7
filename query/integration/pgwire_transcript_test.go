package integration

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/harness/transcript"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

var record = flag.String("record", "", "record testdata/pgwire from the PostgreSQL 15 on this `host` (user postgres)")

// rewrites reports whether nodedb's responses are written into the transcripts. Package datadriven defines the flag.
func rewrites() bool { return flag.Lookup("rewrite").Value.String() == "true" }

var exchange = transcript.Exchange

// replay runs a transcript. opened is called for each new connection, with its name and the number of the others.
func replay(t *testing.T, file, server string, opened ...func(c *pgconn.PgConn, name string, others int)) {
	connect := func() *pgconn.PgConn {
		return eval.Must(pgconn.Connect(t.Context(), server+" user=postgres sslmode=disable"))
	}
	connections, monitor := map[string]*transcript.Conn{}, connect()
	hangUp := func() {
		for _, c := range connections {
			_ = c.Conn().Close() // the server may have closed it
		}
		clear(connections)
	}
	defer hangUp()
	defer func() { _ = monitor.Conn().Close() }()
	lines := strings.Split(string(eval.Must(os.ReadFile(file))), "\n")
	for i, line := range lines {
		if line == "" || line[0] == '#' {
			hangUp()
			continue
		}
		request, want, _ := strings.Cut(line, " => ")
		if sizes.Current() != "" && strings.HasSuffix(request, "/* bulk */") {
			continue // it is there to cross the default sizes, and no later response depends on it
		}
		name, messages := transcript.Sender(request)
		if connections[name] == nil {
			c := connect()
			for _, prepare := range opened {
				prepare(c, name, len(connections))
			}
			connections[name] = &transcript.Conn{PgConn: c, PostgreSQL: *record != ""}
		}
		got := connections[name].Send(messages, monitor)
		theirs, own, differs := strings.Cut(want, " ~> ")
		switch {
		case *record != "" && differs:
			lines[i] = request + " => " + got + " ~> " + own
		case rewrites() && recorded(file) && got != theirs:
			lines[i] = request + " => " + theirs + " ~> " + got
		case *record != "" || rewrites():
			lines[i] = request + " => " + got
		case got != cmp.Or(own, theirs):
			t.Errorf("%s:%d: %s\n got %s\nwant %s", file, i+1, request, got, cmp.Or(own, theirs))
		}
	}
	if *record != "" || rewrites() {
		eval.Check(os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o644))
	}
}

// recorded reports whether a transcript has PostgreSQL's responses.
func recorded(file string) bool {
	own := []string{"conflicts.txt", "locks.txt", "migrations.txt", "nodedb.txt", "overtaken.txt", "plain.txt"}
	return !slices.Contains(own, filepath.Base(file))
}

// TestAsPostgreSQL compares sessions with those of a real PostgreSQL, message by message.
func TestAsPostgreSQL(t *testing.T) {
	const file = "testdata/pgwire/postgresql.txt"
	if *record != "" {
		server := "dbname=postgres TimeZone=UTC search_path=ks host=" + *record
		exchange(eval.Must(pgconn.Connect(t.Context(), server+" user=postgres sslmode=disable")),
			"DROP SCHEMA IF EXISTS ks, other CASCADE; CREATE SCHEMA ks; CREATE SCHEMA other; "+
				"CREATE TABLE t (k int PRIMARY KEY, v text)")
		replay(t, file, server)
		return
	}
	says(t, open(t), "CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE KEYSPACE")
	replay(t, file, "port=15432 dbname=ks host="+address)
}

// TestUnlikePostgreSQL has what differs on purpose, and what only CQL has.
func TestUnlikePostgreSQL(t *testing.T) {
	open(t)
	replay(t, "testdata/pgwire/nodedb.txt", "port=15432 dbname=ks host="+address)
}
