package integration

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// webClient sends requests as a page of an allowed origin.
type webClient struct {
	*testing.T
	url string
}

const webOrigin = "https://app.example.com"

func (c webClient) send(route, accept, body string) string {
	c.Helper()
	method, path, _ := strings.Cut(route, " ")
	r, err := http.NewRequestWithContext(c.Context(), method, c.url+path, strings.NewReader(body))
	if err != nil {
		c.Fatal(err)
	}
	r.Header, r.Close = http.Header{"Accept": {accept}, "Origin": {webOrigin}}, true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		c.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	got, err := io.ReadAll(response.Body)
	if err != nil || response.Header.Get("Access-Control-Allow-Origin") != webOrigin {
		c.Fatalf("%s: %v, %v", body, err, response.Header)
	}
	return string(got)
}

func (c webClient) contains(got string, parts ...string) {
	c.Helper()
	for _, want := range parts {
		if !strings.Contains(strings.ReplaceAll(got, " ", ""), want) {
			c.Errorf("got %s, want %s", got, want)
		}
	}
}

func (c webClient) query(accept, statement, members string) string {
	c.Helper()
	return c.send("POST /v1/query", accept, fmt.Sprintf(`{"cql": %q, %s}`, statement, members))
}

func TestValuesOverHTTP(t *testing.T) {
	testscale.Require(t, testscale.CI)
	db := nodetest.Start(t, nodetest.Setting("http_allowed_origins", webOrigin))
	db.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE ks.notes (k int, c int, v text, PRIMARY KEY (k, c));
		CREATE TABLE ks.big (k bigint PRIMARY KEY, i int, m map<text, bigint>, s set<varint>) WITH cdc = true;
		CREATE TABLE ks.hits (k int PRIMARY KEY, n counter);
		UPDATE ks.hits SET n = n + 3 WHERE k = 1`)
	t.Run("bigints", func(t *testing.T) { webClient{t, db.URL()}.testBigints() })
	t.Run("parameters", func(t *testing.T) { webClient{t, db.URL()}.testParameters() })
	t.Run("CSV", func(t *testing.T) { webClient{t, db.URL()}.testCSV() })
}

var webScopes = []string{`"keyspace": "ks"`, `"language": "sql"`, `"database": "nodedb"`}

func (c webClient) testParameters() {
	for _, scope := range webScopes {
		for _, x := range [][3]string{
			{"?", "[5]", "5"}, {"$1", "[1.50]", "1.5"}, {"?", "[false]", "false"}, {"?", `["5"]`, `"5"`},
			{"?", "[null]", "null"}, {"?", `[{"a": [1]}]`, `{"a":[1]}`},
			{"?", "[0.12345678901234567890123]", `"0.12345678901234567890123"`},
			{"?", "[9223372036854775807]", "9223372036854775807"}, {"?", "[9223372036854775808]", `"9223372036854775808"`},
			{":lowEnd < :highEnd", `{"lowEnd": 9, "highEnd": 10}`, "true"},
			{"greatest($1, $2)", "[9, 10]", "10"}, {"coalesce($1, $2)", "[null, 7]", "7"},
			{"CASE WHEN true THEN $1 END", "[true]", "true"}, {"ARRAY[$1, $2]", "[1, 2]", "[1,2]"},
			{"(SELECT max(n) FROM (VALUES ($1), ($2)) t (n))", "[9, 10]", "10"},
			{"jsonb_build_array($1, $2, $3)", `[5, false, "5"]`, `[5,false,"5"]`},
			{"(SELECT max(n) FROM unnest($1) n)", "[[9, null, 10]]", "10"},
			{"(SELECT max(n) FROM unnest($1) n)", "[[1, 2.5]]", "2.5"},
			{"(SELECT max(n) FROM unnest($1) n)", "[[1, 2.5, 9007199254740993]]", `"9007199254740993"`},
			{"greatest($1, $2)", "[1, 2.5]", "2.5"}, {"greatest($1, $2)", "[0.5, 9007199254740993]", `"9007199254740993"`},
			{"(SELECT n::decimal FROM (VALUES ($1)) t (n))", "[1234567890123456.5]", `"1234567890123456.5"`},
			{"(SELECT n::decimal FROM unnest($1) n)", "[[0.12345678901234568]]", `"0.12345678901234568"`},
			{"(SELECT n || 'a' FROM (VALUES ($1)) t (n))", "[1.0]", `"1.0a"`},
			{"'[5, 6]'::jsonb -> $1", "[1]", "6"}, {"'[5, 6]'::jsonb ->> $1", "[-2]", `"5"`},
			{`'{"1": 6}'::jsonb -> $1`, "[1]", "6"}, {"'[5, 6]'::jsonb -> $1", `["1"]`, "null"},
			{"jsonb_agg($1)", "[5]", "[5]"}, {"jsonb_object_agg('a', $1)", "[5]", `{"a":5}`},
		} {
			c.contains(c.query("*/*", "SELECT "+x[0]+" AS x", scope+`, "params": `+x[1]), `[{"x":`+x[2]+`}]`)
		}
	}
	// Inside a database, a place that requires a text accepts any JSON value as it is written.
	for _, x := range [][3]string{
		{"SELECT $1::text AS v", "[1.50]", `"1.50"`}, {"SELECT concat($1, $2) AS v", "[true, 1.50]", `"true1.50"`},
		{"SELECT $2 AS v WHERE $1 IS NULL OR lower('1') = $1", "[1, 2]", "2"},
		{"SELECT $1 AS v WHERE lower($1) = '1'", "[1]", `"1"`},
		{"SELECT n::timestamp AS v FROM (VALUES ($1)) t (n)", "[20200101]", `"2020-01-01T00:00:00"`},
		{"SELECT n::json AS v FROM (VALUES ($1)) t (n)", `[{"b": 1, "a": 2}]`, `{"b":1,"a":2}`},
		{`SELECT '{"1": 6}'::jsonb -> n AS v FROM unnest($1) n`, "[[1]]", "6"},
		{"SELECT n::text AS v FROM unnest($1) n", "[[1e-7]]", `"1e-7"`},
		{"SELECT array_to_string($1, ',') AS v", "[[1.5, 2.0]]", `"1.5,2.0"`},
		{"SELECT coalesce($1, $2) AS v", `[5, "none"]`, `"5"`},
		{"INSERT INTO ks.notes (k, c, v) VALUES (2, 1, $1), (2, 2, $2) RETURNING v", "[1.50, 2]", `"1.50"`},
		{"INSERT INTO ks.notes (k, c, v) SELECT 2, 3, $1 RETURNING v", "[1.50]", `"1.50"`},
	} {
		c.contains(c.query("*/*", x[0], `"database": "nodedb", "params": `+x[1]), `{"v":`+x[2]+`}`)
	}
	const fraction = `"database": "nodedb", "params": [2.5]`
	c.contains(c.query("*/*", "INSERT INTO ks.notes (k, c) SELECT 2, $1", fraction), `"status":400`)
}

func (c webClient) testBigints() {
	const (
		quoted = `"bigints_as_strings": true`
		row    = `"k":"9007199254740993","i":1,"m":{"a":"2"},"s":["18446744073709551617"]`
		insert = `{"cql": "INSERT INTO ks.big (k, i, m, s) VALUES (:k, :i, :m, :s) IF NOT EXISTS", "params": {` + row + `}}`
	)
	c.contains(c.send("POST /v1/query", "*/*", insert), `"[applied]":true`)
	c.contains(c.send("POST /v1/query", "*/*", insert), `"k":9007199254740993,`)
	c.contains(c.send("POST /v1/query?bigints_as_strings", "*/*", insert), row)
	c.contains(c.send("POST /v1/batch", "*/*", `{"statements": [`+insert+`], `+quoted+`}`), row)
	for _, scope := range webScopes {
		for _, accept := range []string{"application/json", "application/x-ndjson"} {
			members := scope + ", " + quoted
			key := `, "params": ["9007199254740993"]`
			c.contains(c.query(accept, "SELECT k, i, m, s FROM ks.big WHERE k = ?", members+key), row)
			c.contains(c.query(accept, "SELECT n FROM ks.hits", members), `{"n":"3"}`)
		}
	}
	c.contains(c.send("POST /v1/batch", "*/*", `{"database": "nodedb", `+quoted+
		`, "statements": [{"cql": "SELECT ARRAY[1::int8, NULL] AS a, '[1]'::jsonb AS j"}]}`), `{"a":["1",null],"j":[1]}`)
	const changes = "GET /v1/changes/ks.big?from=earliest&to=now&bigints_as_strings"
	c.contains(c.send(changes, "text/event-stream", ""), row, `"put":[["a","2"]]`, `"put":["18446744073709551617"]`)
	c.contains(c.send(changes+"&encoding=flink", "*/*", ""), `"status":400`, "bigints_as_strings")
}

func (c webClient) testCSV() {
	for i, v := range []string{`"=1+1"`, "null", `""`, `"a,\"b\"\n"`} {
		members := fmt.Sprintf(`"params": [%d, %s]`, i-1, v)
		c.contains(c.query("*/*", "INSERT INTO ks.notes (k, c, v) VALUES (1, ?, ?)", members), `"rows":[]`)
	}
	const rest = "\r\n0,\r\n1,\"\"\r\n2,\"a,\"\"b\"\"\n\"\r\n"
	for _, scope := range webScopes {
		for members, want := range map[string]string{
			`"params": [1], "page_size": 1`:          "c,v\r\n-1,=1+1" + rest,
			`"params": [1], "escape_formulas": true`: "c,v\r\n-1,\"'=1+1\"" + rest,
			`"params": [0]`:                          "c,v\r\n",
		} {
			members += ", " + scope
			if got := c.query("text/csv", "SELECT c, v FROM ks.notes WHERE k = ? ORDER BY c", members); got != want {
				c.Errorf("%s: got %q, want %q", members, got, want)
			}
		}
	}
}
