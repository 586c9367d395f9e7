package integration

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Each query works for a while between two reads, so that a transfer can commit there.
func TestQueriesOfASoleNodeSeeWholeTransactions(t *testing.T) {
	reader := startDatabase(t,
		"CREATE TABLE accounts (id int PRIMARY KEY, owner int, balance int)",
		"CREATE INDEX ON accounts (owner)",
		"INSERT INTO accounts VALUES (1, 1, 0), (2, 2, 0)")
	writer, err := pgconn.Connect(t.Context(), "postgres://any@"+reader.Conn().RemoteAddr().String()+"/app?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = writer.Conn().Close() }()
	for i := range testscale.Count(12, 12, 1000) {
		by := []string{"owner", "id"}
		text := fmt.Sprintf(`SELECT sum(balance) FROM (SELECT balance FROM accounts WHERE %s = 1
			UNION ALL SELECT 0 * max(g) FROM generate_series(%d, 500000) g
			UNION ALL SELECT balance FROM accounts WHERE %s = 2) parts`, by[i%2], i, by[i/2%2])
		sum := reader.Exec(t.Context(), text)
		const transfer = "UPDATE accounts SET balance = balance + 2 * id - 3 WHERE id IN (1, 2)"
		if err := writer.Exec(t.Context(), transfer).Close(); err != nil {
			t.Fatal(err)
		}
		results, err := sum.ReadAll()
		if err != nil {
			t.Fatal(err)
		}
		if got := string(results[0].Rows[0][0]); got != "0" {
			t.Fatalf("the sum is %s, want 0: %s", got, text)
		}
	}
}

func TestAStatementThatFoundFewRowsStillScansForACommonValue(t *testing.T) {
	pg := startDatabase(t,
		"CREATE TABLE jobs (id int PRIMARY KEY, state int)",
		"INSERT INTO jobs SELECT g, least(g, 2) FROM generate_series(1, 8000) g",
		"CREATE INDEX ON jobs (state)")
	if _, err := pg.Prepare(t.Context(), "", "SELECT count(*) FROM jobs WHERE state = $1", nil); err != nil {
		t.Fatal(err)
	}
	fault.Index.Switch(true)
	defer fault.Index.Reset()
	for _, c := range []struct{ state, count string }{{"1", "1"}, {"2", "7999"}, {"2", "7999"}, {"1", "1"}} {
		res := pg.ExecPrepared(t.Context(), "", [][]byte{[]byte(c.state)}, nil, nil).Read()
		if res.Err != nil || string(res.Rows[0][0]) != c.count {
			t.Fatalf("state %s: %s, %v; want %s", c.state, res.Rows, res.Err, c.count)
		}
	}
	if rows := fault.Index.Taken(); rows > 300 {
		t.Errorf("%d rows were read by the index, want at most 300", rows)
	}
}
