package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
)

func TestHTTPRunsSQLThatCQLRefuses(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks; CREATE DATABASE shop; CREATE TABLE shop.o (k int PRIMARY KEY, v int)")
	s := httpShop{t, db.URL()}
	const ran, refused, confirm = `"rows":[`, `"status":400`, `"confirm_sql":true`
	for _, c := range [][2]string{
		{"CREATE TABLE t (k int, c int, v varchar(20), n int, PRIMARY KEY (k, c))", ran},
		{"ALTER TABLE t ADD COLUMN at timestamp", ran},
		{"ALTER TABLE t ADD i integer", ran},
		{"CREATE TABLE u (k integer PRIMARY KEY)", ran},
		{"CREATE TABLE IF NOT EXISTS u (k integer PRIMARY KEY)", `"warnings":[]`},
		{"CREATE TABLE keyless (a text, b int)", ran},
		{"CREATE TABLE forgot (a text) WITH comment = 'x'", "No PRIMARY KEY"},
		{"CREATE TABLE p (a point)", "use text"},
		{"INSERT INTO t VALUES (1, 1, 'a', 1), (1, 2, 'b', 2), (2, 1, 'c', 3)", ran},
		{"INSERT INTO t (k, c, at) VALUES (3, 1, now())", ran},
		{"INSERT INTO nosuch VALUES (1)", "does not exist"},
		{"INSERT INTO t (k, c) VALUES (4, 1.5)", refused},
		{"INSERT INTO t (k, c, v) VALUES (4, 1, tea)", `at \"tea\"`},
		{"INSERT INTO t (k) VALUES (4)", refused},
		{"UPDATE t SET n = 1.5 WHERE k = 1 AND c = 1", refused},
		{"UPDATE t SET n = n + 10 WHERE k = 1 AND c = 1", ran},
		{"UPDATE t x SET n = n * 2 WHERE (x.k = 1 AND 2 = c) OR (k, c) IN ((2, 1)) RETURNING n", ran},
		{"DELETE FROM t WHERE k = 3 AND c IN (1, 2) AND v IS NULL", ran},
		{"DELETE FROM t", confirm},
		{"DELETE FROM t WHERE c = 1", confirm},
		{"DELETE FROM t WHERE k = 1 RETURNING c", confirm},
		{"DELETE FROM t WHERE k = 1 AND c = 1 OR v = 'c'", confirm},
		{"DELETE FROM t WHERE NOT (k = 1 AND c = 1)", confirm},
		{"DELETE FROM t WHERE k NOT IN (1) AND c = 1", confirm},
		{"DELETE FROM t WHERE k = k AND c = c", confirm},
		{"DELETE FROM t WHERE k = floor(random() * 3) AND c = 1", confirm},
		{"DELETE FROM t a USING t WHERE t.k = 1 AND t.c = 1", confirm},
		{"UPDATE t SET n = 0", confirm},
		{"UPDATE t SET n = 0 WHERE k = 1", confirm},
		{"WITH one AS (SELECT 1) DELETE FROM t", confirm},
		{"DELETE FROM nosuch", refused},
		{"DELETE FROM t WHRE k = 1", `unexpected \"WHRE\"`},
		{"INSERT INTO t VALUES (1,, 2)", `unexpected \",\"`},
		{"EXPLAIN DELETE FROM t", "Delete ks.t"},
		{"EXPLAIN ANALYZE DELETE FROM t", "not supported"},
		{"SELECT k INTO copied FROM t", ran},
		{"SELECT n FROM t WHERE v = 'b'", `[{"n":4}],"page_state":null,"warnings":["This query scans the whole table ks.t`},
		{"SELECT sum(n) AS s, count(*) AS c FROM t", `[{"s":21,"c":3}]`},
		{"BEGIN", "run it in nodedb shell, or"},
		{"INSERT INTO shop.public.o (k, v) VALUES (1, 1) USING TTL 900", ran},
		{"DELETE FROM shop.public.o", confirm},
		{"DROP TABLE u, keyless", ran},
	} {
		if got := s.post("/v1/query?keyspace=ks", c[0], c[1]); strings.Contains(got, confirm) != (c[1] == confirm) {
			t.Errorf("%s: %s", c[0], got)
		}
	}
	for _, change := range []string{"ALTER TABLE t ADD z int", "ALTER TABLE shop.o ADD z int"} { // they are planned again
		s.post("/v1/query", `{"cql": "INSERT INTO ks.t VALUES (?, 1), (?, 1) RETURNING c", "params": [7, 8]}`, `[{"c":1},{"c":1}]`)
		s.post("/v1/query", `{"cql": "UPDATE shop.public.o USING TTL 900 SET v = ? WHERE k = 1", "params": [2]}`, ran)
		s.post("/v1/query?keyspace=ks", change, ran)
	}
	for range 2 {
		s.post("/v1/query", "UPDATE ks.t SET n = n + 1 WHERE k = 1 AND c = 1 RETURNING n", `[{"n":12}]`, "Idempotency-Key", "once")
	}
	s.post("/v1/query", `{"cql": "DELETE FROM ks.t WHERE v = ?", "params": ["a"]}`, confirm)
	s.post("/v1/query?language=sql", "EXPLAIN DELETE FROM ks.t", "Delete ks.t")
	s.post("/v1/query?language=sql", "EXPLAIN ANALYZE UPDATE ks.t SET n = 0", "EXPLAIN ANALYZE of UPDATE is not supported")
	s.post("/v1/query", `{"cql": "DELETE FROM ks.t", "language": "sql"}`, ran)
	for _, text := range []string{"INSERT INTO ks.t VALUES (1, 1)", "CREATE TABLE ks.d (a int)", "SELECT n FROM ks.t WHERE v = 'b'"} {
		if _, err := db.Nodes[0].Engine().Prepare(t.Context(), &query.Session{}, text, ""); err == nil {
			t.Errorf("a driver may run %s", text)
		}
	}
}
