package node_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestConditionOnARowLargerThanAPage(t *testing.T) {
	testscale.Require(t, testscale.CI)
	db := nodetest.Start(t, nodetest.Nodes(3))
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};" +
		"CREATE TABLE ks.t (k int, c int, n int, v text, PRIMARY KEY (k, c))")
	for c := range 2 {
		db.Exec(fmt.Sprintf("INSERT INTO ks.t (k, c, n, v) VALUES (0, %d, 0, '%s') IF NOT EXISTS", c, strings.Repeat("x", 1500_000)))
	}
	web := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
	const update = "UPDATE ks.t SET n = 1 WHERE k = 0 AND c = 0 IF n = 0"
	for _, c := range []struct{ statement, want string }{
		// The page ends before the second row, which must not be taken for absent.
		{"BEGIN BATCH " + update + "; INSERT INTO ks.t (k, c) VALUES (0, 1) IF NOT EXISTS; APPLY BATCH", "too large to be read at once"},
		{update, `"[applied]":true`},
		{update, `"[applied]":false`},
	} {
		reply := web.stream("POST /v1/query", strings.NewReader(fmt.Sprintf(`{"cql": %q}`, c.statement)), "Content-Type: application/json")
		if !strings.Contains(reply.body, c.want) {
			t.Errorf("%s gave %.300s, which lacks %s", c.statement, reply.body, c.want)
		}
	}
}

// Concurrent statements share a round, whose page holds only two of these rows.
func TestConcurrentConditionsOnLargeRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};" +
		"CREATE TABLE ks.t (k int, c int, n int, v text, PRIMARY KEY (k, c))")
	const rows = 8
	for c := range rows {
		db.Exec(fmt.Sprintf("INSERT INTO ks.t (k, c, n, v) VALUES (0, %d, 0, '%s')", c, strings.Repeat("x", 600_000)))
	}
	var clients sync.WaitGroup
	for c := range rows {
		clients.Go(func() {
			web := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
			for n := range 5 {
				body := fmt.Sprintf(`{"cql": "UPDATE ks.t SET n = %d WHERE k = 0 AND c = %d IF n = %d"}`, n+1, c, n)
				reply := web.stream("POST /v1/query", strings.NewReader(body), "Content-Type: application/json")
				if !strings.Contains(reply.body, `"[applied]":true`) {
					t.Errorf("%s gave %.300s", body, reply.body)
					return
				}
			}
		})
	}
	clients.Wait()
}

func TestStaticConditionFindsTheRowBehindPagesOfTombstones(t *testing.T) {
	testscale.Require(t, testscale.CI)
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};" +
		"CREATE TABLE ks.t (k int, c text, s int static, PRIMARY KEY (k, c));" +
		"INSERT INTO ks.t (k, c, s) VALUES (0, 'first', 7); INSERT INTO ks.t (k, c) VALUES (0, 'second')")
	for c := range 80 {
		db.Exec(fmt.Sprintf("DELETE FROM ks.t WHERE k = 0 AND c = '%d%s'", c, strings.Repeat("x", 30_000)))
	}
	web := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
	const body = `{"cql": "INSERT INTO ks.t (k, s) VALUES (0, 1) IF NOT EXISTS"}`
	got := web.stream("POST /v1/query", strings.NewReader(body), "Content-Type: application/json").body
	if !strings.Contains(got, `"first"`) || !strings.Contains(got, `"s":7`) || strings.Contains(got, `"second"`) {
		t.Errorf("got %.300s, want only the first live row", got)
	}
}

func TestStaticConditionFindsTheRowBehindRowsOfADroppedColumn(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};" +
		"CREATE TABLE ks.t (k int, c text, s int static, v int, PRIMARY KEY (k, c));" +
		"INSERT INTO ks.t (k, c, s) VALUES (0, 'first', 7); INSERT INTO ks.t (k, c) VALUES (0, 'second');" +
		"UPDATE ks.t SET v = 1 WHERE k = 0 AND c IN ('a', 'b'); ALTER TABLE ks.t DROP v")
	web := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
	const body = `{"cql": "INSERT INTO ks.t (k, s) VALUES (0, 1) IF NOT EXISTS"}`
	got := web.stream("POST /v1/query", strings.NewReader(body), "Content-Type: application/json").body
	if !strings.Contains(got, `"first"`) || strings.Contains(got, `"second"`) {
		t.Errorf("got %.300s, want only the first live row", got)
	}
}
