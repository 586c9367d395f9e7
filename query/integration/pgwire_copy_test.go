package integration

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/sql/eval"
)

func copyIn(t *testing.T, c *pgx.Conn, statement string, data io.Reader) string {
	tag, err := c.PgConn().CopyFrom(t.Context(), data, statement)
	if err != nil {
		return err.Error()
	}
	return tag.String()
}

func copyOut(t *testing.T, c *pgx.Conn, statement string) string {
	t.Helper()
	var out bytes.Buffer
	if _, err := c.PgConn().CopyTo(t.Context(), &out, statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
	return out.String()
}

func TestCopyRoundTrips(t *testing.T) {
	c := open(t)
	const all = "SELECT * FROM u ORDER BY k"
	play(t, c, `CREATE TABLE u (k int PRIMARY KEY, z text, d decimal, at timestamp, b blob, ok boolean, l list<int>);
		INSERT INTO u (k, z, d, at, b, ok, l) VALUES (1, 'é', 1.50, '2024-01-31 10:20:30.123+0000', 0x00ff, true, [1, 2]);
		INSERT INTO u (k, z) VALUES (2, ''), (3, NULL), (4, E'a\tb\nc\\d,"e"\r'), (5, '\N'), (6, '\.')`, "")
	want := pgOutcome(t, c, all)
	for _, options := range []string{
		"", "(FORMAT binary)", "WITH CSV HEADER", "(FORMAT csv, DELIMITER ';', QUOTE '''', ESCAPE '\\', NULL 'none', HEADER)", "DELIMITER AS '|' NULL '?'",
	} {
		data := copyOut(t, c, "COPY u TO STDOUT "+options)
		play(t, c, "DELETE FROM u", "DELETE 6")
		if got := copyIn(t, c, "COPY u FROM STDIN "+options, iotest.OneByteReader(strings.NewReader(data))); got != "COPY 6" {
			t.Errorf("%s: %s\n%s", options, got, data)
		}
		play(t, c, all, want)
	}
	for statement, want := range map[string]string{ // as PostgreSQL writes them
		"COPY (SELECT k, z FROM u WHERE k > 1 ORDER BY k) TO STDOUT":             "2\t\n3\t\\N\n4\ta\\tb\\nc\\\\d,\"e\"\\r\n5\t\\\\N\n6\t\\\\.\n",
		"COPY (SELECT z FROM u WHERE k > 1 ORDER BY k) TO STDOUT CSV HEADER":     "z\n\"\"\n\n\"a\tb\nc\\d,\"\"e\"\"\r\"\n\\N\n\"\\.\"\n",
		"COPY (SELECT 1 AS a, 2 AS b, NULL AS c) TO STDOUT CSV FORCE QUOTE b, c": "1,\"2\",\n",
		"COPY (SELECT 1 WHERE false) TO STDOUT (FORMAT binary)":                  "PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff",
	} {
		if got := copyOut(t, c, statement); got != want {
			t.Errorf("%s: got %q, want %q", statement, got, want)
		}
	}
}

func TestCopyReadsAndRefuses(t *testing.T) {
	c := open(t)
	const binary = "PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	for _, test := range []struct{ options, data, want, rows string }{
		{"", "1\t\\101\\x41\\z\r\n2\t\\N\r\n\\.\r\n", "COPY 2", "1 AAz, 2 NULL"},
		{"", "1\tz\n1\ta", "COPY 2", "1 a"},
		{"CSV FORCE NOT NULL v", "1,\n2,a\"b,\"c\n", "COPY 2", "1 , 2 ab,c"},
		{"(FORMAT csv, FORCE_NULL (v), HEADER match)", "k,v\n1,\"\"\n", "COPY 1", "1 NULL"},
		{"(FORMAT csv, HEADER match)", "v,k\n", "line 1: the header line does not match", ""},
		{"CSV", "1,\"a\nb\"\nx,c\n3,d\n", "COPY t, line 3, column k: ", "1 a\nb"},
		{"CSV", "1,a\n2\n", `line 2: missing data for column "v"; 1 rows were already written`, "1 a"},
		{"CSV", "1,a,b\n", "extra data after last expected column (SQLSTATE 22P04)", ""},
		{"CSV", "1,\"a\n", "unterminated CSV quoted field", ""},
		{"CSV", ",a\n", "line 1: null value in primary key column k", ""},
		{"", "1\ta\n2\tb\r3\n", "line 2: the line ends with", "1 a"},
		{"", "1\t\xff\n", "line 1, column v: ", ""},
		{"", "\\.\n1\ta\n", "after the end-of-data marker", ""},
		{"BINARY", "1,a,and more than a header\n", "signature not recognized", ""},
		{"BINARY", binary + "\x00\x02\x7f\xff\xff\xff", "at most 64 MiB", ""},
		{"BINARY", binary + "\x00\x02\x00\x00\x00\x04\x00", "unexpected end of COPY data", ""},
		{"BINARY", binary + "\x00\x02\x00\x00\x00\x01\x00\xff\xff\xff\xff", "line 1, column k: ", ""},
		{"(FORMAT xml)", "", "22023", ""}, {"(QUOTE '|')", "", "only in CSV mode", ""}, {"CSV CSV", "", "redundant", ""},
		{"(ENCODING 'latin1')", "", "only the encoding UTF8", ""}, {"WHERE k > 1", "", "WHERE is not supported", ""},
	} {
		play(t, c, "DELETE FROM t", "")
		if got := copyIn(t, c, "COPY t FROM STDIN "+test.options, strings.NewReader(test.data)); !strings.Contains(got, test.want) {
			t.Errorf("%s %q: got %s, want %s", test.options, test.data, got, test.want)
		}
		if got := strings.TrimPrefix(pgOutcome(t, c, "SELECT k, v FROM t ORDER BY k"), "SELECT 0"); got != test.rows {
			t.Errorf("%s %q: the table has %q, want %q", test.options, test.data, got, test.rows)
		}
	}
	play(t, c, "COPY t TO '/tmp/rows'", "!0A000", "COPY t FROM PROGRAM 'true'", "!0A000", "BEGIN READ ONLY", "", "COPY t FROM STDIN", "!25006")
}

func TestCopyOfManyRows(t *testing.T) {
	c := open(t)
	const rows = 20_000
	n, err := c.CopyFrom(t.Context(), pgx.Identifier{"t"}, []string{"v", "k"}, pgx.CopyFromSlice(rows, func(i int) ([]any, error) {
		return []any{fmt.Sprint(i), i}, nil
	}))
	if n != rows || err != nil {
		t.Fatal(n, err)
	}
	play(t, c, "SELECT count(*) FROM t WHERE v = k::text", fmt.Sprint(rows))
	if got := strings.Count(copyOut(t, c, "COPY ks.t (k) TO STDOUT"), "\n"); got != rows {
		t.Errorf("COPY TO gave %d lines", got)
	}
}

func TestCopyInTheExtendedProtocol(t *testing.T) {
	conn := open(t)
	f := conn.PgConn().Frontend()
	eval.Check(conn.PgConn().Conn().SetDeadline(time.Now().Add(time.Minute)))
	exchange := func(want string, messages ...pgproto3.FrontendMessage) {
		t.Helper()
		for _, m := range messages {
			f.Send(m)
		}
		eval.Check(f.Flush())
		var got []string
		for range strings.Fields(want) {
			m := eval.Must(f.Receive())
			name := strings.TrimPrefix(fmt.Sprintf("%T", m), "*pgproto3.")
			if e, ok := m.(*pgproto3.ErrorResponse); ok {
				name = e.Code
			}
			got = append(got, name)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("got %v, want %s", got, want)
		}
	}
	begin := func() {
		t.Helper()
		exchange("ParseComplete BindComplete NoData CopyInResponse", &pgproto3.Parse{Query: "COPY t FROM STDIN"}, &pgproto3.Bind{},
			&pgproto3.Describe{ObjectType: 'P'}, &pgproto3.Execute{}, &pgproto3.Sync{})
	}
	row := &pgproto3.CopyData{Data: []byte("1\ta\n")}
	begin()
	exchange("CommandComplete ReadyForQuery", row, &pgproto3.CopyDone{}, &pgproto3.Sync{})
	begin()
	exchange("57014 ReadyForQuery", &pgproto3.CopyFail{Message: "no"}, &pgproto3.Sync{})
	begin()
	exchange("22P04 ReadyForQuery", &pgproto3.CopyData{Data: []byte("1\n")}, row, &pgproto3.CopyDone{}, &pgproto3.Sync{})
	// A cancel ends a COPY that waits for data. Without an early Sync: the cancel could overtake it.
	exchange("ParseComplete BindComplete CopyInResponse", &pgproto3.Parse{Query: "COPY t FROM STDIN"}, &pgproto3.Bind{}, &pgproto3.Execute{})
	eval.Check(conn.PgConn().CancelRequest(t.Context()))
	exchange("57014")
	exchange("ReadyForQuery", row, &pgproto3.CopyDone{}, &pgproto3.Sync{})
	exchange("CopyOutResponse CopyData CopyDone CommandComplete ReadyForQuery", &pgproto3.Query{String: "COPY t TO STDOUT"})
}

func BenchmarkCopyFrom(b *testing.B) {
	startPostgreSQL(b, config.Default())
	c := eval.Must(pgx.Connect(b.Context(), "port=15432 dbname=ks user=admin sslmode=disable host="+address))
	eval.Must(c.Exec(b.Context(), "CREATE SCHEMA ks; CREATE TABLE t (k bigint PRIMARY KEY, v text, x float8, at timestamptz, n int)"))
	var data bytes.Buffer
	for i := range b.N {
		fmt.Fprintf(&data, "%d,name %[1]d,%v,2024-01-01 00:00:00+00,1\n", i, float64(i)/7)
	}
	b.ResetTimer()
	eval.Must(c.PgConn().CopyFrom(b.Context(), &data, "COPY t FROM STDIN CSV"))
}

// CQL's text can hold NUL, so COPY FROM has to read what COPY TO writes.
func TestCopyKeepsNUL(t *testing.T) {
	c := open(t)
	for _, format := range []string{"text", "csv", "binary"} {
		says(t, c, "INSERT INTO t (k, v) VALUES (1, $1)", "INSERT 0 1", "a\x00b")
		data := copyOut(t, c, "COPY t TO STDOUT (FORMAT "+format+")")
		play(t, c, "DELETE FROM t WHERE k = 1", "DELETE 1")
		if got := copyIn(t, c, "COPY t FROM STDIN (FORMAT "+format+")", strings.NewReader(data)); got != "COPY 1" {
			t.Errorf("%s: %s", format, got)
		}
		play(t, c, "SELECT v FROM t", "a\x00b")
	}
}
