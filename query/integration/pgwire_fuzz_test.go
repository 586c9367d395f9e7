package integration

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
)

func encoded(messages ...pgproto3.FrontendMessage) (out []byte) {
	for _, m := range messages {
		out = eval.Must(m.Encode(out))
	}
	return out
}

// FuzzMessages sends any bytes, after a login or in its place. The node must answer or hang up in time, without a panic.
func FuzzMessages(f *testing.F) {
	login := encoded(&pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "u"}})
	f.Add(false, login)
	f.Add(false, encoded(&pgproto3.SSLRequest{}, &pgproto3.CancelRequest{ProcessID: 1, SecretKey: []byte{1, 2, 3, 4}}))
	f.Add(true, encoded(&pgproto3.Query{String: "BEGIN; SELECT 1, 'a'; SHOW server_version; SET a = 1; COMMIT;;"}))
	f.Add(true, []byte("Q\x7f\xff\xff\xff"))
	for _, oid := range []uint32{0, 16, 17, 20, 25, 701, 1082, 1083, 1184, 1700, 2950} {
		f.Add(true, encoded(
			&pgproto3.Parse{Name: "s", Query: "SELECT $1 FROM generate_series(1, 3)", ParameterOIDs: []uint32{oid}},
			&pgproto3.Describe{ObjectType: 'S', Name: "s"},
			&pgproto3.Bind{PreparedStatement: "s", ParameterFormatCodes: []int16{1}, Parameters: [][]byte{make([]byte, 8)}, ResultFormatCodes: []int16{1}},
			&pgproto3.Execute{MaxRows: 2}, &pgproto3.Execute{}, &pgproto3.Close{ObjectType: 'S', Name: "s"}, &pgproto3.Sync{}))
	}
	for _, text := range []string{
		"BEGIN READ ONLY; SAVEPOINT a; SET LOCAL TIME ZONE 3; ROLLBACK TO a; DECLARE c CURSOR WITH HOLD FOR SELECT 1; COMMIT; FETCH ALL c",
		"PREPARE q (int) AS SELECT $1, set_config('a.b', 'c', true); EXECUTE q (1); DEALLOCATE q; DISCARD ALL",
		"SET IntervalStyle = iso_8601; COPY (SELECT INTERVAL '1 day', ARRAY[1], '{}'::jsonb) TO STDOUT (FORMAT csv)",
	} {
		f.Add(true, encoded(&pgproto3.Query{String: text}))
	}
	const one, seven = "\x00\x00\x00\x01", "\x00\x00\x00\x04\x00\x00\x00\x07"
	for format, data := range map[string]string{
		"text": "7\t{1,2}\n\\.\n", "csv": "7,\"{1,2}\"\r\n",
		"binary": "PGCOPY\n\xff\r\n" + strings.Repeat("\x00", 9) + "\x00\x02" + seven + strings.Repeat("\xff", 6),
	} {
		f.Add(true, encoded(&pgproto3.Query{String: "CREATE SCHEMA IF NOT EXISTS s; " +
			"CREATE TABLE IF NOT EXISTS s.t (k int PRIMARY KEY, a int[]); COPY s.t FROM STDIN (FORMAT " + format + ")"},
			&pgproto3.CopyData{Data: []byte(data)}, &pgproto3.CopyDone{}))
	}
	for oid, value := range map[uint32]string{
		pgtype.Int4ArrayOID: one + "\x00\x00\x00\x00\x00\x00\x00\x17" + one + one + seven, pgtype.JSONBOID: "\x01[{\"a\": 1}]",
		pgtype.IntervalOID: seven + seven, pgtype.TimestampOID: seven, pgtype.OIDOID: one,
	} {
		f.Add(true, encoded(&pgproto3.Parse{Query: "SELECT $1", ParameterOIDs: []uint32{oid}},
			&pgproto3.Bind{ParameterFormatCodes: []int16{1}, Parameters: [][]byte{[]byte(value)}}, &pgproto3.Execute{}, &pgproto3.Sync{}))
	}
	c := config.Default()
	c.RequestMemoryLimit = 32 << 20
	eval.Check(c.Set("sql_request_timeout", "1s"))
	startPostgreSQL(f, c)
	f.Fuzz(func(t *testing.T, loggedIn bool, input []byte) {
		if loggedIn {
			input = append(login[:len(login):len(login)], input...)
		}
		panics := budget.Panics()
		socket := eval.Must(net.Dial("tcp", net.JoinHostPort(address, "15432"))).(*net.TCPConn)
		defer func() { _ = socket.Close() }()
		eval.Check(socket.SetLinger(0)) // or the ports run out
		eval.Check(socket.SetDeadline(time.Now().Add(time.Minute)))
		_, _ = socket.Write(input) // the node may have hung up
		_ = socket.CloseWrite()
		if _, err := io.CopyN(io.Discard, socket, 16<<20); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the node neither answers nor hangs up")
		}
		if budget.Panics() != panics {
			t.Error("the node has panicked")
		}
	})
}

func TestTheLongestStatement(t *testing.T) {
	c := open(t)
	says(t, c, "INSERT INTO t (k, v) VALUES (1, '"+strings.Repeat("x", limits.Statement-1024)+"')", "INSERT 0 1")
	says(t, c, "SELECT v FROM t WHERE k = $1", "SELECT 1", 1)
}
