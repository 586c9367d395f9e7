package faults

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const mixedPostgresPort = "15432"

var mixedSchema = []string{
	"CREATE KEYSPACE mix" + e2e.SimpleRF3,
	"USE mix",
	"CREATE TABLE plain (k int, c int, v int, PRIMARY KEY (k, c)) WITH cdc = true AND history = '1h'",
	"CREATE INDEX ON plain (v) USING 'sai'",
	"CREATE TABLE tagged (k int PRIMARY KEY, tag int)",
	"CREATE INDEX ON tagged (tag) USING 'global'",
	"CREATE TABLE hits (k int PRIMARY KEY, n counter)",
	"CREATE TABLE accounts (k int PRIMARY KEY, n int) WITH transactional_mode = 'mixed_reads'",
	"CREATE TABLE near (k int PRIMARY KEY, e vector<float, 2>)",
	"CREATE TABLE cpu (host text, at timestamp, usage double, PRIMARY KEY (host, at)) WITH series = {'keep': '30d'}",
}

// A mixedRequest is one kind of request. In its text, # stands for a small number that changes.
type mixedRequest struct {
	send func(ctx context.Context, n *localcluster.Node, text string) error
	text string
}

var mixedRequests = []mixedRequest{
	{sendCQL, "INSERT INTO mix.plain (k, c, v) VALUES (1, #, #)"},
	{sendCQL, "SELECT * FROM mix.plain WHERE k = 1"},
	{sendCQL, "SELECT * FROM mix.plain WHERE v = #"},
	{sendCQL, "BEGIN BATCH DELETE FROM mix.plain WHERE k = # AND c > 5; INSERT INTO mix.tagged (k, tag) VALUES (#, #); APPLY BATCH"},
	{sendCQL, "SELECT * FROM mix.tagged WHERE tag = #"},
	{sendCQL, "UPDATE mix.hits SET n = n + 1 WHERE k = #"},
	{sendCQL, "UPDATE mix.accounts SET n = # WHERE k = # IF n != -1"},
	{sendCQL, "INSERT INTO mix.near (k, e) VALUES (#, [#, 1])"},
	{sendCQL, "SELECT k FROM mix.near ORDER BY e ANN OF [1, #] LIMIT 3"},
	{sendCQL, "INSERT INTO mix.cpu (host, at, usage) VALUES ('h#', currentTimestamp(), #)"},
	{sendSQL, "SELECT host, avg(usage) FROM mix.cpu GROUP BY host"},
	{sendSQL, "SELECT t.tag, sum(p.v) FROM mix.plain p JOIN mix.tagged t ON t.k = p.c GROUP BY 1 ORDER BY 2"},
	{sendSQL, "BEGIN; UPDATE mix.accounts SET n = n + 1 WHERE k = #; UPDATE mix.accounts SET n = n - 1 WHERE k = # + 1; COMMIT"},
	{sendSQL, "SELECT count(*) FROM pg_catalog.pg_class"},
	{sendHTTP, "/v1/changes/mix.plain?from=earliest&to=now"},
	{sendHTTP, "/metrics"},
	{sendHTTP, "/v1/ring"},
	{sendHTTP, "/v1/jobs"},
	{sendS3, "/files/#"},
	{sendDynamoDB, `{"TableName": "items", "Item": {"id": {"S": "#"}}}`},
}

func sendCQL(ctx context.Context, n *localcluster.Node, text string) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	_, err = localcluster.Ask(ctx, c, consistency.Quorum, text)
	return err
}

func sendSQL(ctx context.Context, n *localcluster.Node, text string) error {
	c, err := pgconn.Connect(ctx, "postgres://anyone@"+net.JoinHostPort(n.IP, mixedPostgresPort)+"/mix?sslmode=disable")
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(ctx) }()
	_, err = c.Exec(ctx, text).ReadAll()
	return err
}

func sendHTTP(ctx context.Context, n *localcluster.Node, path string) error {
	return exchange(ctx, http.MethodGet, n.URL(path), "")
}

func sendS3(ctx context.Context, n *localcluster.Node, path string) error {
	if err := exchange(ctx, http.MethodPut, e2e.S3URL(n)+path, strings.Repeat(path, 20_000)); err != nil {
		return err
	}
	return exchange(ctx, http.MethodGet, e2e.S3URL(n)+path, "")
}

func sendDynamoDB(_ context.Context, n *localcluster.Node, body string) error {
	return e2e.AskDynamoDB(&http.Client{Timeout: time.Minute}, n.IP, 0, "PutItem", body)
}

func exchange(ctx context.Context, method, url, body string) error {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return err
}

// underMixedLoad sends all kinds of request at once until step has returned. Each kind must then still succeed a few
// times. Other failures are allowed, because nodes stop and transactions conflict.
func underMixedLoad(t *testing.T, nodes []*localcluster.Node, step func()) {
	const successes = 3
	if t.Failed() {
		t.FailNow()
	}
	ctx, stepped := e2e.Deadline(t, 4*time.Minute), make(chan struct{})
	var clients sync.WaitGroup
	for first, request := range mixedRequests {
		clients.Go(func() {
			var failure error
			for i, left := first, successes; left > 0; i++ {
				if ctx.Err() != nil {
					t.Errorf("%s: %v", request.text, failure)
					return
				}
				err := request.send(ctx, nodes[i%len(nodes)], strings.ReplaceAll(request.text, "#", e2e.Itoa(i%20)))
				if err != nil && ctx.Err() == nil {
					failure = err
				}
				select {
				case <-stepped:
					if err == nil {
						left--
					}
				case <-time.After(200 * time.Millisecond): // leaves the step some CPU
				}
			}
		})
	}
	defer clients.Wait()
	defer close(stepped)
	step()
}

// Every protocol and kind of table is in use while an operator works. This is the cluster that CI runs with -race;
// e2e.NewCluster fails a test whose nodes report a race.
func TestMixedLoad(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, map[string]string{
		"postgres-port": mixedPostgresPort, "s3-port": e2e.S3Port, "dynamodb-port": e2e.DynamoDBPort,
		"read-request-timeout": "30s", "write-request-timeout": "30s", "range-request-timeout": "30s",
	})
	e2e.Start(t, c, c.Nodes...)
	first, nodes := c.Nodes[0], c.Nodes[:3:3]
	e2e.Exec(t, e2e.Dial(t, first), mixedSchema...)
	e2e.SendS3(t, http.MethodPut, e2e.S3URL(first)+"/files", nil, 0, io.Discard)
	if err := e2e.AskDynamoDB(http.DefaultClient, first.IP, 0, "CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST",
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}], "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}]}`); err != nil {
		t.Fatal(err)
	}
	underMixedLoad(t, nodes, func() {
		e2e.Exec(t, e2e.Dial(t, first), "ALTER TABLE mix.plain ADD w int", "CREATE INDEX ON mix.near (e) USING 'sai'")
		e2e.Operate(t, 0, "", "nodetool", e2e.HostFlag(first), "flush")
		e2e.Operate(t, 0, "", "settings", "--local", e2e.HostFlag(first), "hinted_handoff_throttle=2MiB")
	})
	underMixedLoad(t, nodes, func() {
		if err := nodes[2].Drain(); err != nil {
			t.Fatal(err)
		}
		e2e.Start(t, c, nodes[2])
		for _, n := range nodes {
			e2e.AllUp(t, e2e.Deadline(t, time.Minute), n, len(nodes))
		}
	})
	underMixedLoad(t, nodes, func() {
		e2e.Operate(t, 0, "", "repair", "mix.tagged", "--now", e2e.HTTPHost(first))
		e2e.Operate(t, 0, "3 nodes", "backup", t.TempDir(), "mix", e2e.HostFlag(first))
	})
	for _, n := range nodes {
		if err := n.Drain(); err != nil {
			t.Error(err)
		}
	}
}
