// Package transcript sends the lines of a recorded PostgreSQL session, and summarizes the responses. Start reading at Conn.
//
// A transcript has one exchange a line: messages with " | " between them, " => ", and a summary of the responses.
// An empty line begins a new connection. A message is the text of a simple query, or one of:
//
//	P name text    B portal statement [value …]    D S|P name    E portal rows    C S|P name    S    H
//
// The name - is the unnamed one, and H is Flush. A line that begins with "B: " is sent on a second connection, B.
// A statement that waits for a lock gets the response "waits", and the message "..." later returns its real one.
// In a transcript of PostgreSQL's, " ~> " precedes nodedb's response where that differs.
package transcript

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// Sender splits a request into the name of its connection and its messages.
func Sender(request string) (name, messages string) {
	if len(request) > 3 && request[1:3] == ": " {
		return request[:1], request[3:]
	}
	return "", request
}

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
		if rows, err := strconv.Atoi(f[2]); err == nil {
			return &pgproto3.Execute{Portal: name(f[1]), MaxRows: uint32(rows)}
		}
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

// Exchange sends a line's messages, of which only the last is answered with ReadyForQuery. After Flush, it waits
// only for the end of one statement.
func Exchange(c *pgconn.PgConn, request string) string {
	for text := range strings.SplitSeq(request, " | ") {
		c.Frontend().Send(messageOf(text))
	}
	if c.Conn().SetDeadline(time.Now().Add(time.Minute)) != nil || c.Frontend().Flush() != nil {
		return "closed"
	}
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

// Conn is a connection of a transcript.
type Conn struct {
	*pgconn.PgConn
	PostgreSQL bool        // the server is a real PostgreSQL
	response   chan string // of a statement that waits; or nil
}

// Send returns the response to a line, or "waits" once the server reports that the connection waits for a lock.
func (c *Conn) Send(messages string, monitor *pgconn.PgConn) string {
	if messages == "..." && c.response == nil {
		return "nothing"
	}
	if messages != "..." {
		response := make(chan string, 1)
		go func() { response <- Exchange(c.PgConn, messages) }()
		c.response = response
	}
	waits := fmt.Sprint("SELECT 1 FROM system_views.lock_waits WHERE pid = ", c.PID(), " LIMIT 1")
	if c.PostgreSQL {
		waits = fmt.Sprint("SELECT 1 WHERE pg_blocking_pids(", c.PID(), ") <> '{}'")
	}
	for tick := time.Tick(5 * time.Millisecond); ; {
		select {
		case got := <-c.response:
			c.response = nil
			return got
		case <-tick:
			if messages != "..." && !strings.Contains(messages, "/*brief*/") && strings.Contains(Exchange(monitor, waits), "SELECT 1") {
				return "waits"
			}
		}
	}
}
