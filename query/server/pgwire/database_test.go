package pgwire_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// TestDatabaseAsPostgreSQL compares sessions in a database of CREATE DATABASE with those of a real PostgreSQL.
func TestDatabaseAsPostgreSQL(t *testing.T) {
	server := "TimeZone=UTC host=" + *record
	if *record == "" {
		open(t)
		server = "port=15432 host=" + address
	}
	for _, name := range []string{"database", "foreignkeys", "effects"} {
		c := eval.Must(pgconn.Connect(t.Context(), server+" dbname=postgres user=postgres sslmode=disable"))
		for _, statement := range []string{"DROP DATABASE IF EXISTS app WITH (FORCE)", "CREATE DATABASE app"} {
			eval.Must(c.Exec(t.Context(), statement).ReadAll())
		}
		eval.Check(c.Close(t.Context()))
		replay(t, "testdata/"+name+".txt", server+" dbname=app")
	}
}
