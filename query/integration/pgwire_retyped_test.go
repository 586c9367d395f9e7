package integration

import (
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/sql/eval"
)

func TestRequestsAcrossASchemaChange(t *testing.T) {
	replay(t, "testdata/pgwire/overtaken.txt", openSchema(t))
}

func TestTypeChangesBetweenBindAndExecute(t *testing.T) {
	other := open(t)
	says(t, other, "CREATE TABLE r (k int PRIMARY KEY, n int)", "CREATE TABLE")
	f := eval.Must(connectPostgreSQL(t, "")).PgConn().Frontend()
	f.Send(&pgproto3.Parse{Query: "INSERT INTO r (k, n) VALUES (1, $1)"})
	f.Send(&pgproto3.Bind{Parameters: [][]byte{[]byte("7")}})
	f.Send(&pgproto3.Flush{})
	eval.Check(f.Flush())
	for range 2 { // ParseComplete and BindComplete
		eval.Must(f.Receive())
	}
	says(t, other, "DROP TABLE r", "DROP TABLE")
	says(t, other, "CREATE TABLE r (k int PRIMARY KEY, n real)", "CREATE TABLE")
	f.Send(&pgproto3.Execute{})
	f.Send(&pgproto3.Sync{})
	eval.Check(f.Flush())
	got := eval.Must(f.Receive())
	if _, ok := got.(*pgproto3.CommandComplete); !ok {
		t.Errorf("got %+v, want CommandComplete", got)
	}
	eval.Must(f.Receive()) // ReadyForQuery
	play(t, other, "SELECT n FROM r", "7")
}
