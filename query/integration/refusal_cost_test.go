package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget/budgettest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// longestMessage is what CQL's protocol can carry, and a little for the client's words around it.
const longestMessage = 65 << 10

// senders starts a node with the table ks.t, and returns a function for each way to send it a statement.
func senders(t *testing.T) map[string]func(text string) error {
	db := nodetest.Start(t, nodetest.Setting("request_memory_limit", "8MiB"))
	db.Exec("CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, v text); CREATE DATABASE shop")
	post := func(database, text string) error {
		body := eval.Must(json.Marshal(map[string]string{"cql": text, "database": database}))
		res := eval.Must(http.Post(db.URL()+"/v1/query", "application/json", bytes.NewReader(body)))
		defer func() { _ = res.Body.Close() }()
		var problem struct{ Detail string }
		eval.Check(json.Unmarshal(eval.Must(io.ReadAll(res.Body)), &problem))
		return errors.New(problem.Detail)
	}
	driver := eval.Must(wire.Dial(t.Context(), db.Nodes[0].Endpoints().CQL, wire.ClientOptions{}))
	t.Cleanup(func() { _ = driver.Close() })

	c := config.Default()
	c.RequestMemoryLimit = planningLimit
	startPostgreSQL(t, c)
	psql := eval.Must(connectPostgreSQL(t, ""))
	says(t, psql, "CREATE KEYSPACE ks; CREATE TABLE t (k int PRIMARY KEY, v text)", "CREATE TABLE")
	return map[string]func(string) error{
		"HTTP":               func(text string) error { return post("", text) },
		"HTTP in a database": func(text string) error { return post("shop", text) },
		"CQL with tracing": func(text string) error {
			_, err := driver.Trace(t.Context(), text, nil)
			return err
		},
		"PostgreSQL": func(text string) error { return psql.PgConn().Exec(t.Context(), text).Close() },
	}
}

func TestRefusingAStatementTakesLittleMemoryOnEachPort(t *testing.T) {
	testscale.Require(t, testscale.CI)
	all := senders(t)
	for _, pattern := range budgettest.Patterns(1) {
		text := budgettest.Amplify(pattern, 64<<10)
		most := allowance(t, text) + 24*len(text) // the client's and the protocol's copies
		for port, send := range all {
			var err error
			if got := budgettest.Allocated(func() { err = send(text) }); got > most {
				t.Errorf("%q over %s: %d bytes are allocated for a text of %d, want at most %d",
					pattern, port, got, len(text), most)
			}
			if _, lost := errors.AsType[net.Error](err); lost || err != nil && len(err.Error()) > longestMessage {
				t.Errorf("%q over %s: an error of %d bytes: %.200v", pattern, port, len(err.Error()), err)
			}
		}
	}
}

// Each of these trees would take several times the request's memory.
func TestNoParserBuildsATreeThatIsNotCharged(t *testing.T) {
	c := startSQL(t, 1, 1, "request_memory_limit=2MiB")[0]
	for _, pattern := range []string{"SELECT 1 IN («1,«1) INTO", "CREATE TABLE n (k int CHECK (k IN («1,«1"} {
		text := budgettest.Amplify(pattern, 200<<10)
		for client, plan := range planners(t, c.Engine()) {
			if got := budgettest.Allocated(func() { _ = plan(text) }); got > 8<<20 {
				t.Errorf("%q from %s: %d bytes are allocated", pattern, client, got)
			}
		}
	}
}
