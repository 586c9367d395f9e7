package integration

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const languageData = `
CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE ks.t (k int PRIMARY KEY, v int, big bigint, l list<int>, e vector<float, 2>);
CREATE INDEX ON ks.t (e) USING 'sai';
INSERT INTO ks.t (k, v, big, l, e) VALUES (1, 2147483647, 9223372036854775807, [2147483647, 1], [1, 0]);
INSERT INTO ks.t (k, v, big, l, e) VALUES (2, 1, 1, [1], [0, 1]);`

func dial(t *testing.T, host string, reportEngine bool) *wire.Client {
	t.Helper()
	c, err := wire.Dial(t.Context(), host, wire.ClientOptions{ReportEngine: reportEngine})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// outcome describes a result as "engine, type of the first column, warnings", or returns the error's text.
func outcome(res *wire.Result, err error) string {
	if err != nil {
		return err.Error()
	}
	if len(res.Columns) == 0 {
		return "done"
	}
	warnings := slices.DeleteFunc(res.Warnings, func(w string) bool {
		return w == "Aggregation query used without partition key" || strings.HasPrefix(w, "This query scans the whole table")
	})
	return fmt.Sprintf("%s %s %v", res.Payload[wire.PayloadEngine], res.Columns[0].Type, warnings)
}

func expect(t *testing.T, c *wire.Client, steps [][2]string) {
	t.Helper()
	for _, step := range steps {
		if got := outcome(c.Query(t.Context(), step[0], nil)); !strings.Contains(got, step[1]) {
			t.Errorf("%s:\n got %s\nwant %s", step[0], got, step[1])
		}
	}
}

func TestLanguageOfASession(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(languageData)
	expect(t, dial(t, db.Hosts()[0], true), [][2]string{
		{"SELECT avg(k) FROM ks.t", "cql int []"},
		{"SELECT avg(k) FROM ks.t x", "sql double []"},
		{"SET language = 'french'", "unknown language"},
		{"SET language", "expected SET language ="},
		{"SET language = 'SQL';", "done"},
		{"SELECT avg(k) FROM ks.t", "sql double []"},
		{"SELECT k FROM ks.t WHERE v = 1", "sql int []"},
		{"SELECT writetime(v) FROM ks.t", "sql bigint []"},
		{"SELECT k FROM ks.t WHERE token(k) > 0", "sql int []"},
		{"SELECT key FROM system.local", "sql text []"},
		{"SELECT k FROM ks.t ORDER BY e ANN OF [1, 0] LIMIT 1", "cql int []"},
		{"SELECT k FROM ks.t ORDER BY e ANN OF [1, 0]", "must have a limit"},
		{"SELECT k FROM ks.t PER PARTITION LIMIT 1", "cql int []"},
		{"SELECT JSON k FROM ks.t", "cql text []"},
		{"SELECT JSON avg(k) FROM ks.t", "only CQL has SELECT JSON"},
		{"SELECT k, avg(v) FROM ks.t", "set the language to auto"},
		{"SELECT k FROM ks.t WHERE v = NULL", "sql int []"},
		{"CREATE TABLE ks.w (k int, a int, b int, PRIMARY KEY (k, a, b))", "done"},
		{"SELECT k FROM ks.w WHERE k = 1 AND (a, b) > (1, 2)", "sql int []"},
		{"SELECT k FROM ks.w WHERE k = (int) 1", "set the language to auto"},
		{"CREATE FUNCTION ks.plus(a int, b int) CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return a + b'", "done"},
		{"CREATE AGGREGATE ks.total(int) SFUNC plus STYPE int INITCOND 0", "done"},
		{"SELECT ks.plus(k, k), ttl(v) FROM ks.t", "sql int []"},
		{"SELECT ks.total(k) FROM ks.t", "sql int []"},
		{"INSERT INTO ks.t (k) VALUES (3)", "done"},
		{"SET language TO auto", "done"},
		{"SELECT avg(k) FROM ks.t", "cql int []"},
	})
	if res, err := dial(t, db.Hosts()[0], false).Query(t.Context(), "SELECT k FROM ks.t x", nil); err != nil || res.Payload != nil {
		t.Errorf("a client that did not ask for the engine got %+v, %v", res, err)
	}
}

func TestLanguagesShareNoStatementOrPage(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(languageData)
	auto, sql := dial(t, db.Hosts()[0], true), dial(t, db.Hosts()[0], true)
	expect(t, sql, [][2]string{{"SET language = sql", "done"}})
	prepared := map[string]*wire.Prepared{}
	for want, c := range map[string]*wire.Client{"cql int []": auto, "sql double []": sql} {
		var err error
		if prepared[want], err = c.Prepare(t.Context(), "SELECT avg(k) FROM ks.t"); err != nil {
			t.Fatal(err)
		}
	}
	db.Exec("ALTER TABLE ks.t ADD more int;") // both statements are planned again
	for _, c := range []*wire.Client{auto, sql} {
		for want, st := range prepared {
			if got := outcome(c.Execute(t.Context(), st, nil)); !strings.HasPrefix(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
	for from, to := range map[*wire.Client]*wire.Client{auto: sql, sql: auto} {
		p := &wire.Params{Consistency: 1, PageSize: 1}
		first, err := from.Query(t.Context(), "SELECT k FROM ks.t", p)
		if err != nil || first.PageState == nil {
			t.Fatal(first, err)
		}
		p.PageState = first.PageState
		if got := outcome(to.Query(t.Context(), "SELECT k FROM ks.t", p)); !strings.Contains(got, "paging state") {
			t.Errorf("the other language's paging state gave %s", got)
		}
	}
}

func post(t *testing.T, db *nodetest.Cluster, accept, body string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, db.URL()+"/v1/query", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", accept)
	if accept == "application/json" {
		req.Header.Set("Idempotency-Key", fmt.Sprint(len(body))) // the statement is planned for this header too
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.Header.Get("Nodedb-Engine") + " " + string(text) + res.Header.Get("Nodedb-Warning") +
		res.Trailer.Get("Nodedb-Warning")
}

func TestLanguageOverHTTP(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(languageData)
	const json, stream, rest = "application/json", "application/x-ndjson", `"page_state":null,"warnings":[],"engine":`
	for _, c := range [][3]string{
		{json, `{"cql": "SELECT sum(k) AS a FROM ks.t WHERE k = 1"}`, `[{"a":1}],` + rest + `"cql"`},
		{json, `{"cql": "SELECT avg(k) AS a FROM ks.t", "language": "sql"}`, `[{"a":1.5}],` + rest + `"sql"`},
		{json, `{"cql": "SELECT k FROM ks.t WHERE v = ?", "params": [1], "language": "sql"}`, `[{"k":2}],` + rest + `"sql"`},
		{stream, `{"cql": "SELECT min(k) AS a FROM ks.t", "language": "auto"}`, `cql {"a":1}`},
		{stream, `{"cql": "SELECT count(*) FROM ks.t"}`, "Aggregation query used without partition key"},
		{stream, `{"cql": "SELECT avg(k) AS a FROM ks.t", "language": "sql"}`, `sql {"a":1.5}`},
		{json, `{"cql": "SELECT k FROM ks.t", "language": "cql"}`, "use auto or sql"},
		{json, `{"cql": "SET language = sql"}`, "no effect over HTTP"},
	} {
		if got := post(t, db, c[0], c[1]); !strings.Contains(got, c[2]) {
			t.Errorf("%s:\n got %s\nwant %s", c[1], got, c[2])
		}
	}
}

func TestLanguageNeedsSQLEnabled(t *testing.T) {
	db := nodetest.Start(t, nodetest.Setting("sql_enabled", "false"))
	expect(t, dial(t, db.Hosts()[0], true), [][2]string{
		{"SET language = sql", "sql_enabled: false"}, {"SELECT key FROM system.local", "cql text []"}, {"SET language = auto", "done"},
	})
	got := post(t, db, "application/json", `{"cql": "SELECT key FROM system.local", "language": "sql"}`)
	if !strings.Contains(got, "sql_enabled: false") {
		t.Error(got)
	}
}

func TestSumsThatOverflowFail(t *testing.T) {
	testscale.Require(t, testscale.CI)
	db := nodetest.Start(t, nodetest.Nodes(2))
	db.Exec(languageData)
	for _, host := range db.Hosts() { // the row with the large list is on another node for one of them
		c := dial(t, host, true)
		expect(t, c, [][2]string{
			{"SELECT sum(v) FROM ks.t", "sum() is out of range for type int"},
			{"SELECT JSON sum(big) FROM ks.t", "sum() is out of range for type bigint"},
			{"SELECT sum(v), sum(big), avg(big) FROM ks.t WHERE k = 1", "cql int []"},
			{"SELECT sum(-v) FROM ks.t", "cql int []"}, // exactly the smallest int
			{"SELECT avg(v), sum(cast(big AS varint)) FROM ks.t", "cql int []"},
			{"SELECT sum(v) FROM ks.t x", "sql bigint []"},
			{"SELECT collection_sum(l) FROM ks.t", "collection_sum() is out of range"},
			{"SELECT max(collection_sum(l)) FROM ks.t x", "collection_sum() is out of range"},
		})
		st, err := c.Prepare(t.Context(), "SELECT collection_sum(l) FROM ks.t WHERE k = ?")
		if err != nil {
			t.Fatal(err)
		}
		for k, want := range []string{1: "collection_sum() is out of range", 2: "cql int []"} {
			got := outcome(c.Execute(t.Context(), st, &wire.Params{Consistency: 1, Values: [][]byte{{0, 0, 0, byte(k)}}}))
			if !strings.Contains(got, want) {
				t.Errorf("row %d: got %s, want %s", k, got, want)
			}
		}
	}
}

func TestSumsThatOverflowFailInStreams(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(languageData)
	db.Exec(`CREATE TABLE ks.g (p int, g int, c int, v int, PRIMARY KEY (p, g, c));
		INSERT INTO ks.g (p, g, c, v) VALUES (0, 1, 1, 1);
		INSERT INTO ks.g (p, g, c, v) VALUES (0, 2, 1, 1);
		INSERT INTO ks.g (p, g, c, v) VALUES (0, 2, 2, 2147483647);`)
	for body, fails := range map[string]bool{
		`{"cql": "SELECT sum(v) FROM ks.g"}`:                               true,
		`{"cql": "SELECT sum(v) FROM ks.g GROUP BY p, g", "page_size": 1}`: true, // on the second page
		`{"cql": "SELECT sum(c) FROM ks.g"}`:                               false,
	} {
		if got := post(t, db, "application/x-ndjson", body); strings.Contains(got, "Integer overflow") != fails {
			t.Errorf("%s: %s", body, got)
		}
	}
}
