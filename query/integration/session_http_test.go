package integration

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// httpShop is a client of a node that has the database shop.
type httpShop struct {
	*testing.T
	url string
}

// post sends a request with pairs of header names and values, and requires a part of the response.
func (s httpShop) post(path, body, want string, headers ...string) string {
	s.Helper()
	r, err := http.NewRequestWithContext(s.Context(), http.MethodPost, s.url+path, strings.NewReader(body))
	if err != nil {
		s.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		s.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	got, err := io.ReadAll(res.Body)
	if err != nil || !strings.Contains(string(got), want) {
		s.Errorf("%s\n got %s %v\nwant %s", body, got, err, want)
	}
	return string(got)
}

// query runs SQL in the database. more has further members of the request.
func (s httpShop) query(sql, more, want string, headers ...string) string {
	s.Helper()
	return s.post("/v1/query", `{"database":"shop","cql":"`+sql+`"`+more+`}`, want, headers...)
}

func TestInsideADatabase(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := httpShop{t, nodetest.Start(t).URL()}
	s.query("SELECT 1", "", `"sqlstate":"3D000"`)
	s.post("/v1/query", `{"cql":"CREATE DATABASE shop"}`, `"rows":[]`)
	s.query("CREATE TABLE t (id int PRIMARY KEY, name text NOT NULL, at timestamptz, tags text[], doc jsonb)", "", `"tag":"CREATE TABLE"`)
	s.statements()
	s.transactions()
	s.pages()
	s.repeats()
	s.cascades()
	s.cascadesInACycle()
	s.cascadesOfAnUpdate()
}

func (s httpShop) statements() {
	s.query("INSERT INTO t VALUES (?, ?, ?, ?, ?)", `,"params":[1,"","2024-01-02T03:04:05.123456Z",["a,b","\""],{"a":1}]`, `"INSERT 0 1"`)
	s.query("SELECT * FROM public.t WHERE id = :id AND doc ? 'a'", `,"params":{"id":1}`,
		`[{"id":1,"name":"","at":"2024-01-02T03:04:05.123456+00:00","tags":["a,b","\""],"doc":{"a":1}}]`)
	s.query("INSERT INTO t (name, id) VALUES ($2, $1)", `,"params":[1,"bob"]`, `"sqlstate":"23505"`)
	s.query("UPDATE t SET name = ? WHERE id = ?", `,"params":["bob",9]`, `"UPDATE 0"`)
	s.query("SELECT id FROM t WHERE id = :userId", `,"params":{"userId":1}`, `[{"id":1}]`)
	s.post("/v1/query?database=shop", `{"cql":"SELECT id FROM t"}`, `[{"id":1}]`)
	s.query("SELECT jsonb_build_array($2, $1, $3, $4, $5)", `,"params":[5,false,"5",{"a":1},null]`, `[false,5,"5",{"a":1},null]`)
	s.query("SELECT $1", "", "params has 0 values")
	s.query("SELECT 1 + 1", "", `{"name":"?column?","type":"int","sql_type":"integer"}`)
	s.query("SELECT interval '1 month -1 day' AS i", "", `"1 mon -1 days"`)
	s.query("SET timezone = 'Asia/Tokyo'", "", "lasts only for its request")
	s.query("SHOW timezone", "", `"UTC"`)
	s.query("CREATE SCHEMA sales; CREATE TABLE sales.t (other int)", "", `"CREATE TABLE"`)
	s.query("SELECT * FROM t", `,"keyspace":"sales"`, `"other"`)
}

func (s httpShop) transactions() {
	const insert = `{"database":"shop","statements":[{"cql":"INSERT INTO t VALUES ($1, 'x')","params":[2]},`
	s.post("/v1/batch", insert+`{"cql":"INSERT INTO t VALUES (1, 'x')"}]}`, "statements[1]: ")
	s.query("BEGIN; INSERT INTO t VALUES (3, 'x')", "", "ended before COMMIT")
	s.query("BEGIN; INSERT INTO t VALUES (4, 'x'); ROLLBACK", "", `"ROLLBACK"`)
	s.query("CREATE TABLE gone (a int); SELECT 1 / 0", "", `"22012"`)
	s.query("SELECT * FROM gone", "", `"42P01"`)
	if got := s.post("/v1/batch", insert+`{"cql":"SELECT count(*) FROM t"}]}`, `[{"count":2}]`); !json.Valid([]byte(got)) {
		s.Errorf("not JSON: %s", got)
	}
	s.query("SELECT id FROM t ORDER BY id", "", `[{"id":1},{"id":2}]`)
}

func (s httpShop) pages() {
	const ids = "SELECT id FROM t ORDER BY id"
	var first struct {
		State string `json:"page_state"`
	}
	if err := json.Unmarshal([]byte(s.query(ids, `,"page_size":1`, `[{"id":1}]`)), &first); err != nil {
		s.Fatal(err)
	}
	s.query("DELETE FROM t", `,"page_state":"`+first.State+`"`, "has no pages")
	s.query(ids, `,"page_state":"`+first.State+`"`, `[{"id":2}],"page_state":null`)
	s.query(ids, `,"page_size":1`, "{\"id\":1}\n{\"id\":2}\n", "Accept", "application/x-ndjson")
	s.query("UPDATE t SET name = 'y' RETURNING name", `,"page_size":1`, `[{"name":"y"},{"name":"y"}],"page_state":null`)
}

func (s httpShop) repeats() {
	for range 2 {
		s.query("UPDATE t SET name = name || '!'; SELECT min(name) FROM t", "", `"y!"`, "Idempotency-Key", "once")
	}
	s.query("SELECT max(name) FROM t", "", `"y!"`)
	const large = "UPDATE t SET name = name WHERE id = (SELECT min(id) FROM t) RETURNING repeat('x', 9000000) AS a, repeat('y', 9000000) AS b"
	s.query(large, "", "xxx", "Idempotency-Key", "large")
	s.query(large, "", "succeeded, and is not run again", "Idempotency-Key", "large")
}
