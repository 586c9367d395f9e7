package operations

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestAScanIsFoundAndCancelledThroughOtherNodes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, map[string]string{"postgres-port": "15432"})
	e2e.Start(t, c, c.Nodes...)
	e2e.StockShop(t, c.Nodes[0], 3)
	command := func(n *localcluster.Node, says string, args ...string) string {
		t.Helper()
		return e2e.Operate(t, 0, says, append([]string{"statements", e2e.HostFlag(n)}, args...)...)
	}
	command(c.Nodes[1], `^The statistics were reset.\n$`, "--reset")
	for i, n := range c.Nodes {
		sendMixedTraffic(t, n, i)
	}
	checkMixedTraffic(t, e2e.AnswerAt[api.Statements](t, c.Nodes[2], "/v1/statements"))

	const endless = "SELECT sum(a.c + b.c + c.c + d.c + e.c + f.c + g.c) " +
		"FROM shop.t a, shop.t b, shop.t c, shop.t d, shop.t e, shop.t f, shop.t g WHERE a.c <> 987654"
	client, ended := e2e.Dial(t, c.Nodes[0]), make(chan error, 1)
	go func() {
		_, err := client.Query(e2e.Deadline(t, e2e.Wait), endless, nil)
		ended <- err
	}()
	e2e.Eventually(t, func() string {
		first := e2e.AnswerAt[api.Statements](t, c.Nodes[1], "/v1/statements?top=1").Statements[0]
		return e2e.Not(first.Running == 1 && first.Scans, "the scan is the costliest statement")
	})
	command(c.Nodes[1], `^(.*\n){3}│ SELECT sum\(.*\(\+1 running\).* yes (?s:.*)<> \?`)
	command(c.Nodes[1], `"scans": ?true`, "--json", "--top", "1")
	listed := command(c.Nodes[2], `│ +\d+ │[^│]*│ `+c.Nodes[0].Address+` `, "--running")
	command(c.Nodes[2], "was cancelled", "--cancel", strings.Fields(listed)[1])
	if err := <-ended; !strings.Contains(fmt.Sprint(err), "cancelled by an operator") {
		t.Errorf("the client gets %v", err)
	}
	const rankOfScan = "SELECT rank FROM system_views.statements WHERE errors = 1 AND scans = true ALLOW FILTERING"
	e2e.WantRows(t, e2e.Ask(t, c.Nodes[2], consistency.One, rankOfScan), []string{"1"})

	e2e.Kill(t, c.Nodes[0])
	for _, list := range []string{"--top=1", "--running", "--slow"} {
		command(c.Nodes[1], "Not included: "+c.Nodes[0].Address+": ", list)
	}
}

// sendMixedTraffic sends statements over CQL, HTTP and the PostgreSQL protocol. Their values depend on i.
func sendMixedTraffic(t *testing.T, n *localcluster.Node, i int) {
	execPrepared(t, n, 5, fmt.Sprintf("SELECT a FROM shop.t WHERE p = 0 AND c = %d", i))
	execPrepared(t, n, 2, fmt.Sprintf("UPDATE shop.t SET a = %d WHERE p = 0 AND c = 0", i))
	e2e.Ask(t, n, consistency.All, "SELECT c FROM shop.t WHERE p IN (0"+strings.Repeat(", 77", i)+")")
	if resp, body := e2e.HTTPDo(t, n, http.MethodPost, "/v1/query", `{"cql": "SELECT p FROM shop.n"}`,
		"Content-Type", "application/json"); resp.StatusCode != http.StatusOK {
		t.Fatal(body)
	}
	pg, err := pgconn.Connect(t.Context(), "postgres://"+n.IP+":15432/shop?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = pg.Close(t.Context()) }()
	if _, err := pg.Exec(t.Context(), fmt.Sprintf("BEGIN; SELECT max(c + %d) FROM shop.t; COMMIT", i)).ReadAll(); err != nil {
		t.Fatal(err)
	}
}

func checkMixedTraffic(t *testing.T, all api.Statements) {
	for i := range all.Statements {
		s := &all.Statements[i]
		if s.P99Seconds <= 0 {
			t.Errorf("%+v has no p99", *s)
		}
		s.Seconds, s.P99Seconds = 0, 0
	}
	for _, want := range []activity.Statement{
		{Statement: "SELECT a FROM shop.t WHERE p = ? AND c = ?", Keyspace: "shop", Calls: 15, RowsRead: 15, RowsReturned: 15},
		{Statement: "UPDATE shop.t SET a = ? WHERE p = ? AND c = ?", Keyspace: "shop", Calls: 6},
		{Statement: "SELECT c FROM shop.t WHERE p IN (?)", Keyspace: "shop", Calls: 3, RowsRead: 9, RowsReturned: 9},
		{Statement: "SELECT p FROM shop.n", Keyspace: "shop", Calls: 3, RowsRead: 3, RowsReturned: 3, Scans: true},
		{Statement: "SELECT max(c + ?) FROM shop.t", Keyspace: "shop", Calls: 3, RowsRead: 3 * 55, RowsReturned: 3, Scans: true},
		{Statement: "COMMIT", Calls: 3},
	} {
		if !slices.Contains(all.Statements, want) || len(all.Unheard) > 0 {
			t.Errorf("%+v is not in %+v", want, all)
		}
	}
}

func TestRequestsOfOtherProtocolsAreCounted(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 1, map[string]string{"s3-port": e2e.S3Port, "dynamodb-port": e2e.DynamoDBPort})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	e2e.SendS3(t, http.MethodPut, e2e.S3URL(n)+"/photos", nil, 0, io.Discard)
	e2e.SendS3(t, http.MethodPut, e2e.S3URL(n)+"/photos/secret", strings.NewReader("secret"), 6, io.Discard)
	for _, request := range [][2]string{
		{"CreateTable", `{"TableName": "items-1", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
			"AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}]}`},
		{"PutItem", `{"TableName": "items-1", "Item": {"k": {"S": "secret"}}}`},
		{"Scan", `{"TableName": "items-1"}`},
	} {
		if err := e2e.AskDynamoDB(http.DefaultClient, n.IP, 0, request[0], request[1]); err != nil {
			t.Fatal(err)
		}
	}
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE metrics")
	e2e.HTTPDo(t, n, http.MethodPost, "/write?db=metrics", "cpu,host=secret load=1")
	e2e.HTTPDo(t, n, http.MethodGet, "/api/v1/query?query="+url.QueryEscape(`up{job="secret"} > 5`), "")

	var got []string
	for _, s := range e2e.AnswerAt[api.Statements](t, n, "/v1/statements").Statements {
		got = append(got, fmt.Sprintf("%s: %d calls, %d errors, %d rows, scans %t", s.Statement, s.Calls, s.Errors, s.RowsRead, s.Scans))
	}
	for _, want := range []string{
		`S3 PutObject "photos": 1 calls, 0 errors, 0 rows, scans false`,
		`DynamoDB PutItem "items-1": 1 calls, 0 errors, 0 rows, scans false`,
		`DynamoDB Scan "items-1": 1 calls, 0 errors, 1 rows, scans true`,
		`WRITE POINTS "cpu": 1 calls, 0 errors, 0 rows, scans false`,
		`PromQL: up{job=?} > ?: 1 calls, 0 errors, 0 rows, scans false`,
	} {
		if all := strings.Join(got, "\n"); !slices.Contains(got, want) || strings.Contains(all, "secret") {
			t.Errorf("want %s and no value in:\n%s", want, all)
		}
	}
}
