package integration

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

var (
	record  = flag.String("record", "", "record PostgreSQL's transcripts in testdata from the PostgreSQL 15 on this `host` (user postgres)")
	rewrite = flag.Bool("rewrite", false, "write nodedb's responses into the transcripts")
)

// A transcript has one exchange a line: messages with " | " between them, " => ", and a summary of the responses.
// An empty line begins a new connection. A message is the text of a simple query, or one of:
//
//	P name text    B portal statement [value …]    D S|P name    E portal rows    C S|P name    S    H
//
// The name - is the unnamed one, and H is Flush. A line that begins with "B: " is sent on a second connection, B.
// A statement that waits for a lock gets the response "waits", and the message "..." later returns its real one.
// In a transcript of PostgreSQL's, " ~> " precedes nodedb's response where that differs.
func messageOf(text string) pgproto3.FrontendMessage {
	f := append(strings.SplitN(text, " ", 3), "", "")
	name := func(s string) string { return strings.TrimPrefix(s, "-") }
	switch f[0] {
	case "P":
		return &pgproto3.Parse{Name: name(f[1]), Query: f[2]}
	case "B":
		rest := strings.Fields(f[2])
		m := &pgproto3.Bind{DestinationPortal: name(f[1]), PreparedStatement: name(rest[0])}
		for _, value := range rest[1:] {
			m.Parameters = append(m.Parameters, []byte(value))
		}
		return m
	case "D":
		return &pgproto3.Describe{ObjectType: f[1][0], Name: name(f[2])}
	case "C":
		return &pgproto3.Close{ObjectType: f[1][0], Name: name(f[2])}
	case "E":
		return &pgproto3.Execute{Portal: name(f[1]), MaxRows: uint32(eval.Must(strconv.Atoi(f[2])))}
	case "S":
		return &pgproto3.Sync{}
	case "H":
		return &pgproto3.Flush{}
	}
	return &pgproto3.Query{String: strings.ReplaceAll(text, `\n`, "\n")}
}

// summaryOf leaves out the wording of errors. It has their positions, and the columns' types, if the request asks.
func summaryOf(m pgproto3.BackendMessage, request string) string {
	switch m := m.(type) {
	case *pgproto3.ErrorResponse:
		if strings.Contains(request, "/*where*/") {
			return fmt.Sprintf("%s %s at %d", m.Severity, m.Code, m.Position)
		}
		return m.Severity + " " + m.Code
	case *pgproto3.NoticeResponse:
		return m.Severity + " " + m.Code
	case *pgproto3.CommandComplete:
		return string(m.CommandTag)
	case *pgproto3.ParameterStatus:
		return m.Name + "=" + m.Value
	case *pgproto3.ParameterDescription:
		return fmt.Sprint("parameters", m.ParameterOIDs)
	case *pgproto3.DataRow:
		return fmt.Sprintf("%q", m.Values)
	case *pgproto3.RowDescription:
		summary := "columns"
		for _, f := range m.Fields {
			if strings.Contains(request, "/*types*/") {
				summary += fmt.Sprintf(" %s:%d:%d:%d:%d", f.Name, f.DataTypeOID, f.DataTypeSize, f.TypeModifier, f.Format)
			}
		}
		return summary
	case *pgproto3.ReadyForQuery:
		return string(m.TxStatus)
	}
	return strings.TrimPrefix(fmt.Sprintf("%T", m), "*pgproto3.")
}

// exchange sends a line's messages, of which only the last is answered with ReadyForQuery. After Flush, it waits
// only for the end of one statement.
func exchange(c *pgconn.PgConn, request string) string {
	eval.Check(c.Conn().SetDeadline(time.Now().Add(time.Minute)))
	for text := range strings.SplitSeq(request, " | ") {
		c.Frontend().Send(messageOf(text))
	}
	eval.Check(c.Frontend().Flush())
	var responses []string
	for {
		m, err := c.Frontend().Receive()
		if err != nil {
			return strings.Join(append(responses, "closed"), ", ")
		}
		responses = append(responses, summaryOf(m, request))
		_, complete := m.(*pgproto3.CommandComplete)
		if _, ready := m.(*pgproto3.ReadyForQuery); ready || complete && strings.HasSuffix(request, " | H") {
			// PostgreSQL finds some errors before it describes the columns, and nodedb after.
			return strings.ReplaceAll(strings.Join(responses, ", "), "columns, ERROR", "ERROR")
		}
	}
}

// transcriptConn is a connection of a transcript.
type transcriptConn struct {
	*pgconn.PgConn
	response chan string // of a statement that waits; or nil
}

// send returns the response to a line, or "waits" once the server reports that the connection waits for a lock.
func (c *transcriptConn) send(messages string, monitor *pgconn.PgConn) string {
	if messages == "..." && c.response == nil {
		return "nothing"
	}
	if messages != "..." {
		response := make(chan string, 1)
		go func() { response <- exchange(c.PgConn, messages) }()
		c.response = response
	}
	waits := fmt.Sprint("SELECT 1 FROM system_views.lock_waits WHERE pid = ", c.PID(), " LIMIT 1")
	if *record != "" {
		waits = fmt.Sprint("SELECT 1 WHERE pg_blocking_pids(", c.PID(), ") <> '{}'")
	}
	for tick := time.Tick(5 * time.Millisecond); ; {
		select {
		case got := <-c.response:
			c.response = nil
			return got
		case <-tick:
			if messages != "..." && !strings.Contains(messages, "/*brief*/") && strings.Contains(exchange(monitor, waits), "SELECT 1") {
				return "waits"
			}
		}
	}
}

// replay runs a transcript. opened is called for each new connection, with its name and the number of the others.
func replay(t *testing.T, file, server string, opened ...func(c *pgconn.PgConn, name string, others int)) {
	connect := func() *pgconn.PgConn {
		return eval.Must(pgconn.Connect(t.Context(), server+" user=postgres sslmode=disable"))
	}
	connections, monitor := map[string]*transcriptConn{}, connect()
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
		name, messages := "", request
		if len(request) > 3 && request[1:3] == ": " {
			name, messages = request[:1], request[3:]
		}
		if connections[name] == nil {
			c := connect()
			for _, prepare := range opened {
				prepare(c, name, len(connections))
			}
			connections[name] = &transcriptConn{PgConn: c}
		}
		got := connections[name].send(messages, monitor)
		theirs, own, differs := strings.Cut(want, " ~> ")
		switch {
		case *record != "" && differs:
			lines[i] = request + " => " + got + " ~> " + own
		case *rewrite && recorded(file) && got != theirs:
			lines[i] = request + " => " + theirs + " ~> " + got
		case *record != "" || *rewrite:
			lines[i] = request + " => " + got
		case got != cmp.Or(own, theirs):
			t.Errorf("%s:%d: %s\n got %s\nwant %s", file, i+1, request, got, cmp.Or(own, theirs))
		}
	}
	if *record != "" || *rewrite {
		eval.Check(os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o644))
	}
}

// recorded reports whether a transcript has PostgreSQL's responses.
func recorded(file string) bool {
	return !slices.Contains([]string{"conflicts.txt", "locks.txt", "migrations.txt", "nodedb.txt"}, filepath.Base(file))
}

// TestAsPostgreSQL compares sessions with those of a real PostgreSQL, message by message.
func TestAsPostgreSQL(t *testing.T) {
	const file = "testdata/postgresql.txt"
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
	replay(t, "testdata/nodedb.txt", "port=15432 dbname=ks host="+address)
}
