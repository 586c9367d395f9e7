package integration

import (
	"bufio"
	"encoding/binary"
	"math"
	"net"
	"runtime"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// pgbenchTables are those that pgbench's script simple-update uses, made as pgbench -i makes them.
var pgbenchTables = []string{
	"CREATE TABLE pgbench_history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22))",
	"CREATE TABLE pgbench_accounts (aid int NOT NULL, bid int, abalance int, filler char(84))",
	"INSERT INTO pgbench_accounts SELECT n, 1, 0, '' FROM generate_series(1, 1000) n",
	"ALTER TABLE pgbench_accounts ADD PRIMARY KEY (aid)",
}

var simpleUpdate = []string{
	"BEGIN;",
	"UPDATE pgbench_accounts SET abalance = abalance + $1 WHERE aid = $2;",
	"SELECT abalance FROM pgbench_accounts WHERE aid = $1;",
	"INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES ($1, $2, $3, $4, CURRENT_TIMESTAMP);",
	"END;",
}

// TestAllocationsOfTransactions holds the cost of pgbench's simple-update. Each transaction has an account of its own.
// Background jobs only add allocations, so the lowest of several rounds counts.
func TestAllocationsOfTransactions(t *testing.T) {
	const rounds, perRound, mostAllocations, mostBytes = 10, 100, 400, 30_000
	db := startDatabase(t, pgbenchTables...)
	for i, text := range simpleUpdate {
		if _, err := db.Prepare(t.Context(), strconv.Itoa(i), text, nil); err != nil {
			t.Fatal(err)
		}
	}
	client := &leanClient{conn: db.Conn(), replies: bufio.NewReader(db.Conn())}
	one, account := []byte("1"), make([]byte, 0, 8)
	allocations, bytes := uint64(math.MaxUint64), uint64(math.MaxUint64)
	for round := range rounds {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range perRound {
			account = strconv.AppendInt(account[:0], int64(1+round*perRound+i), 10)
			client.execute(t, "0")
			client.execute(t, "1", one, account)
			client.execute(t, "2", account)
			client.execute(t, "3", one, one, account, one)
			client.execute(t, "4")
		}
		runtime.ReadMemStats(&after)
		allocations = min(allocations, (after.Mallocs-before.Mallocs)/perRound)
		bytes = min(bytes, (after.TotalAlloc-before.TotalAlloc)/perRound)
	}
	t.Logf("%d allocations and %d bytes", allocations, bytes)
	if allocations > mostAllocations || bytes > mostBytes {
		t.Errorf("want at most %d allocations and %d bytes", mostAllocations, mostBytes)
	}
	const written = "SELECT count(*) FROM pgbench_accounts JOIN pgbench_history USING (aid) WHERE abalance = delta"
	result := db.ExecParams(t.Context(), written, nil, nil, nil, nil).Read()
	if result.Err != nil || string(result.Rows[0][0]) != strconv.Itoa(rounds*perRound) {
		t.Errorf("%s: %s, %v", written, result.Rows, result.Err)
	}
}

// startDatabase starts a node, connects to a new database there, and runs some statements.
func startDatabase(t *testing.T, statements ...string) *pgconn.PgConn {
	t.Helper()
	first := startOptionNode(t).pg
	if err := first.Exec(t.Context(), "CREATE DATABASE app").Close(); err != nil {
		t.Fatal(err)
	}
	db, err := pgconn.Connect(t.Context(), "postgres://any@"+first.Conn().RemoteAddr().String()+"/app?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Conn().Close() })
	for _, text := range statements {
		if err := db.Exec(t.Context(), text).Close(); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	return db
}

// leanClient runs prepared statements with the messages that libpq sends, and allocates nothing.
type leanClient struct {
	conn    net.Conn
	replies *bufio.Reader
	request []byte
}

func (c *leanClient) execute(t *testing.T, name string, values ...[]byte) {
	// Encode fails only for messages of a gigabyte.
	c.request, _ = (&pgproto3.Bind{PreparedStatement: name, Parameters: values}).Encode(c.request[:0])
	c.request, _ = (&pgproto3.Describe{ObjectType: 'P'}).Encode(c.request)
	c.request, _ = (&pgproto3.Execute{}).Encode(c.request)
	c.request, _ = (&pgproto3.Sync{}).Encode(c.request)
	if _, err := c.conn.Write(c.request); err != nil {
		t.Fatal(err)
	}
	for kind := byte(0); kind != 'Z'; { // ReadyForQuery
		header, err := c.replies.Peek(5)
		if err != nil {
			t.Fatal(err)
		}
		kind = header[0]
		size := 1 + int(binary.BigEndian.Uint32(header[1:]))
		if kind == 'E' {
			message, _ := c.replies.Peek(size)
			t.Fatalf("%q", message)
		}
		if _, err := c.replies.Discard(size); err != nil {
			t.Fatal(err)
		}
	}
}
