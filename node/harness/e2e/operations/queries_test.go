package operations

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// execPrepared prepares a statement, and runs it so many times at ALL.
func execPrepared(t *testing.T, n *localcluster.Node, times int, cql string, values ...[]byte) {
	t.Helper()
	c := e2e.Dial(t, n)
	st, err := c.Prepare(t.Context(), cql)
	for i := 0; i < times && err == nil; i++ {
		var res *wire.Result
		if res, err = c.Execute(t.Context(), st, &wire.Params{Consistency: uint16(consistency.All), Values: values}); err == nil && res.TraceID != [16]byte{} {
			t.Fatal("the client is told of a trace that it didn't ask for")
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestSlowAndRunningQueries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 2, map[string]string{"slow-query-log-timeout": "1ns"})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	e2e.StockShop(t, n, 2)
	for cql, want := range map[string]string{
		"UPDATE shop.t SET a = 7 WHERE p = 0 AND c = 0":           "UPDATE shop.t SET a = ? WHERE p = ? AND c = ?",
		"UPDATE shop.t SET a = 7 WHERE p = 0 AND c = 0 IF EXISTS": "UPDATE shop.t SET a = ? WHERE p = ? AND c = ? IF EXISTS",
		"SELECT a FROM shop.t WHERE p = 0 AND c = 0":              "SELECT a FROM shop.t WHERE p = ? AND c = ?",
		"SELECT a FROM shop.t WHERE p = 0":                        "SELECT a FROM shop.t WHERE p = ?",
		"SELECT a FROM shop.t WHERE p IN (0, 3)":                  "SELECT a FROM shop.t WHERE p IN (?)",
	} {
		execPrepared(t, n, 2, cql)
		e2e.Ask(t, n, consistency.All, cql)
		all := e2e.AnswerAt[api.SlowStatements](t, n, "/v1/slow").Statements
		if !slices.ContainsFunc(all, func(s activity.SlowStatement) bool {
			return s.Statement == want && s.Times == 3 && s.Keyspace == "shop"
		}) {
			t.Errorf("%s is not three times in %+v", want, all)
		}
	}
	const endless = "SELECT sum(a.c + b.c + c.c + d.c + e.c + f.c + g.c) FROM shop.t a, shop.t b, shop.t c, shop.t d, shop.t e, shop.t f, shop.t g"
	client, ended := e2e.Dial(t, n), make(chan error, 1)
	go func() {
		_, err := client.Query(e2e.Deadline(t, e2e.Wait), endless, nil)
		ended <- err
	}()
	var running []activity.RunningQuery
	e2e.Eventually(t, func() string {
		running = e2e.AnswerAt[api.RunningQueries](t, n, "/v1/queries").Queries
		return e2e.Not(len(running) == 1 && running[0].Statement == endless, "the query is listed")
	})
	cancel := func(want int) {
		answer, err := http.Post(n.URL(fmt.Sprintf("/v1/queries/%d/cancel", running[0].ID)), "", nil)
		if err != nil || answer.Body.Close() != nil || answer.StatusCode != want {
			t.Fatalf("cancel: %v, %v; want %d", answer, err, want)
		}
	}
	cancel(http.StatusOK)
	if err := <-ended; !strings.Contains(fmt.Sprint(err), "cancelled by an operator") {
		t.Errorf("the client hears %v", err)
	}
	cancel(http.StatusBadRequest)
	e2e.Eventually(t, func() string {
		return e2e.Not(len(e2e.Ask(t, n, consistency.One, "SELECT * FROM system_views.sql_queries")) == 0, "its work ends")
	})
}
