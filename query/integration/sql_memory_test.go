package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

func nest(format, inner string, depth int) string {
	for range depth {
		inner = fmt.Sprintf(format, inner)
	}
	return inner
}

func times(item string, n int) string { return item + strings.Repeat(", "+item, n-1) }

// allocatesAtMost fails the test if f allocates more than so many MiB, garbage included.
func allocatesAtMost(t *testing.T, name string, mib uint64, f func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	if got := (after.TotalAlloc - before.TotalAlloc) >> 20; got > mib {
		t.Errorf("%s allocated %d MiB, want at most %d", name, got, mib)
	}
}

// post sends a statement to the node's HTTP port, and returns the beginning of the answer.
func (c *sqlClient) post(text string) string {
	c.t.Helper()
	body, _ := json.Marshal(map[string]string{"cql": text, "keyspace": "ks"}) // strings can't fail
	url := "http://" + net.JoinHostPort(c.Config.Listen, strconv.Itoa(c.Config.HTTPPort)) + "/v1/query"
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := web.Post(url, "application/json", strings.NewReader(string(body)))
	if err != nil {
		c.t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	answer, err := io.ReadAll(res.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(answer[:min(len(answer), 400)])
}

func TestShortStatementsCannotTakeMuchMemory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const limit = "request_memory_limit"
	c := startSQL(t, 1, 1, limit+"=16MiB")[0]
	var fields []string
	for i := range 2000 {
		fields = append(fields, fmt.Sprintf("f%d int", i))
	}
	c.must("CREATE TYPE wide (%s)", strings.Join(fields, ", "))
	c.must("CREATE TABLE t (k int PRIMARY KEY, v text, l frozen<list<frozen<wide>>>)")
	c.must("CREATE TABLE pairs (a text, b text, c text, d text, PRIMARY KEY ((a, b), c, d))")
	c.must("INSERT INTO t (k, v) VALUES (1, '%s')", strings.Repeat("x", 1<<20))
	var numbers, long []string
	for i := range 10_000 {
		numbers = append(numbers, strconv.Itoa(i))
	}
	for i := range 100 {
		long = append(long, fmt.Sprintf("'%d%s'", i, strings.Repeat("k", 10_000)))
	}
	keys := strings.Join(long, ", ")
	for name, test := range map[string]struct{ text, why string }{
		"nested to_json":     {"SELECT " + nest("to_json(%s)", "key", 40) + " FROM system.local", limit},
		"a huge vector":      {"SELECT mask_default((vector<vector<text,65535>,65535>) null) FROM system.local", "smaller vectors"},
		"many vectors":       {"SELECT " + times("mask_default((vector<uuid,65535>) null)", 1000) + " FROM t", limit},
		"random vectors":     {"SELECT " + times("random_float_vector(65535, 0, 1)", 4000) + " FROM t", limit},
		"a repeated column":  {"SELECT " + times("v", 2000) + " FROM t", limit},
		"the same as JSON":   {"SELECT JSON " + times("v", 2000) + " FROM t", limit},
		"a list of a column": {"SELECT [" + times("v", 2000) + "] FROM t", limit},
		"aggregates":         {"SELECT " + times("max(v)", 2000) + " FROM t", limit},
		"missing fields":     {"INSERT INTO t (k, l) VALUES (1, [" + times("{f0: 1}", 10_000) + "])", limit},
		"the same from JSON": {"INSERT INTO t (k, l) VALUES (1, from_json('[" + times("{}", 100_000) + "]'))", limit},
		"wide metadata":      {"SELECT " + times("l", 5000) + " FROM t", limit},
		"many tokens":        {"SELECT k FROM t WHERE k IN (" + times("1", 1<<20) + ")", limit},
		"many partitions": {"UPDATE t SET v = '" + strings.Repeat("x", 100_000) + "' WHERE k IN (" +
			strings.Join(numbers, ",") + ")", limit},
		"long partition keys":  {"SELECT * FROM pairs WHERE a IN (" + keys + ") AND b IN (" + keys + ")", limit},
		"long clustering keys": {"SELECT * FROM pairs WHERE a = 'a' AND b = 'b' AND c IN (" + keys + ") AND d IN (" + keys + ")", limit},
		"regexp groups":        {"(SELECT regexp_replace(repeat('a', 100000), '(x' || repeat('()', 500) || ')?', '', 'g'))", "simpler pattern"},
		"regexp work":          {"(SELECT regexp_like(repeat('a', 4000000), repeat('a?', 10000) || 'b'))", "simpler pattern"},
		"regexp size":          {"(SELECT regexp_like('a', repeat('a{1000}', 3000)))", "too large"},
		"large arguments":      {"SELECT greatest(" + times("repeat('x', 1000000) || i", 30) + ") FROM generate_series(1, 16) i", limit},
		"many arguments":       {"SELECT greatest(" + times("i", 10_000) + ") FROM generate_series(1, 5000) i", limit},
		"large decimals":       {"SELECT sum(round(i::decimal, 20000) * 2) FROM generate_series(1, 4000) i", limit},
		"decimals as text":     {"SELECT max(('1e-90000'::decimal * i)::text) FROM generate_series(1, 4000) i", limit},
	} {
		allocatesAtMost(t, name, 256, func() { c.refuses(test.text, nil, test.why) })
	}
	explain := "EXPLAIN SELECT " + nest("nullif(%s, 'a')", "'"+strings.Repeat("x", 50_000)+"'", 15)
	allocatesAtMost(t, "EXPLAIN", 64, func() { c.must("%s", explain) })
	overloads := "SELECT " + nest("blob_as_int(int_as_blob(%s))", "k", 20) + " FROM t"
	allocatesAtMost(t, "nested overloads", 64, func() { c.must("%s", overloads) })
	if answer := c.post("SELECT " + times("text_as_blob(v)", 6) + " FROM t"); !strings.Contains(answer, limit) {
		t.Errorf("an answer that expands as JSON: %s", answer)
	}
	// Memory is released batch by batch: these make far more than the limit in all.
	c.must("SELECT count(*) FROM generate_series(1, 100000) i WHERE length(repeat('x', 500) || i) > 0")
	c.must("SELECT max(repeat('x', 500) || i) FROM generate_series(1, 100000) i")
	c.must("SELECT count(*) FROM generate_series(1, 300) a, generate_series(1, 300) b WHERE repeat('x', 500) || a > b::text")
	c.stop() // waits for all queries
	if used := c.Engine().Memory().Used(); used != 0 {
		t.Errorf("requests that have ended hold %d bytes", used)
	}
}

func TestSchemasThatExpandAreRefused(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TYPE u0 (a int)")
	for i := 1; i <= 13; i++ {
		c.must("CREATE TYPE u%d (a frozen<u%d>, b frozen<u%d>)", i, i-1, i-1)
	}
	var columns []string
	for i := range 100 {
		columns = append(columns, fmt.Sprintf("c%d frozen<u13>", i))
	}
	parts := strconv.Itoa(types.MaxParts)
	c.refuses("CREATE TYPE u14 (a frozen<u13>, b frozen<u13>)", nil, parts)
	c.refuses("ALTER TYPE u0 ADD b tuple<int, int, int>", nil, parts)
	c.refuses("SELECT (tuple<"+times("frozen<ks.u13>", 2000)+">) null FROM system.local", nil, parts)
	c.refuses("CREATE TABLE t (k int PRIMARY KEY, "+strings.Join(columns, ", ")+")", nil, "nested types")
	c.refuses("CREATE TABLE t (k int PRIMARY KEY, v vector<vector<text, 65535>, 65535>)", nil, "smaller vectors")
	c.must("CREATE TABLE t (k int PRIMARY KEY, v vector<float, 65535>, u frozen<u13>)")
}

func TestTheLongestStatementWorksWithTheLeastDefaultMemory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1, fmt.Sprintf("request_memory=%d", limits.AllRequests))[0]
	c.must("CREATE TABLE t (k int PRIMARY KEY, v text)")
	value := strings.Repeat("x", limits.Statement-1024)
	insert := "INSERT INTO t (k, v) VALUES (1, '" + value + "')"
	if answer := c.post(insert); !strings.HasPrefix(answer, `{"columns"`) {
		t.Errorf("INSERT: %s", answer)
	}
	if _, err := c.Engine().Prepare(t.Context(), &c.session, insert, ""); err != nil {
		t.Error(err)
	}
	if answer := c.post("SELECT v FROM t WHERE k = 1"); !strings.Contains(answer, "xxxx") {
		t.Errorf("SELECT: %s", answer)
	}
	if got := c.must("(SELECT length('%s'))", value); got != strconv.Itoa(len(value)) {
		t.Errorf("SQL: %s", got)
	}
	c.refuses(insert+strings.Repeat(" ", 1024), nil, strconv.Itoa(limits.Statement))
}
