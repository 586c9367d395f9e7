package integration

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const withHTTP = "http_port=27900"

// settle has a node turn all points of a table into full chunks.
func (c *sqlClient) settle(table string) {
	c.t.Helper()
	res, err := http.Post("http://"+c.Endpoints().HTTP+"/v1/compact?table=ks."+table, "", nil)
	if err != nil || res.StatusCode != http.StatusOK {
		c.t.Fatalf("compact: %v, %v", res, err)
	}
	_ = res.Body.Close() // only the status counts
}

// same compares a query of t with the same of truth.
func (c *sqlClient) same(query string) {
	c.t.Helper()
	got, want := c.must("%s", strings.ReplaceAll(query, "$t", "t")), c.must("%s", strings.ReplaceAll(query, "$t", "truth"))
	if got != want || want == "" {
		c.t.Errorf("%s\ngot\n%.900s\nwant\n%.900s", query, got, want)
	}
}

func (c *sqlClient) explains(query string, parts ...string) {
	c.t.Helper()
	plan := c.must("EXPLAIN ANALYZE %s", query)
	for _, part := range parts {
		if !strings.Contains(plan, part) {
			c.t.Errorf("%s: the plan lacks %q:\n%s", query, part, plan)
		}
	}
}

func TestSeriesPlans(t *testing.T) {
	c := startSQL(t, 1, 1, withHTTP)[0]
	c.must("CREATE TABLE truth (host text, at timestamp, v bigint, d double, PRIMARY KEY (host, at))")
	c.must("CREATE TABLE t (host text, at timestamp, v bigint, d double, PRIMARY KEY (host, at)) WITH series = {'rollup': '1h'}")
	// Two days around the night in which Newfoundland's clocks went from 00:01 back to 23:01 of the day before.
	c.must("INSERT INTO truth (host, at, v, d) SELECT 'h' || n %% 2, timestamptz '2010-11-06 00:00+00' + n / 2 * interval '1 minute', " +
		"n / 100, n / 4.0 FROM generate_series(0, 5759) n")
	c.must("INSERT INTO t (host, at, v, d) SELECT host, at, v, d FROM truth")
	c.settle("t")
	const hourly = "SELECT host, time_bucket('1h', at), avg(v), max(d), first(v, at), last(d, at) FROM $t GROUP BY 1, 2 ORDER BY 1, 2"
	for query, parts := range map[string][]string{
		hourly: {"from rollups and chunks", "Rollups: 5760 of the rows"},
		"SELECT date_trunc('day', at), sum(d) FROM $t WHERE at >= '2010-11-07' GROUP BY 1 ORDER BY 1":          {"2880 rows in", "Rollups: 2880 of"},
		"SELECT count(*) FROM $t c WHERE host = 'h1' AND at >= '2010-11-07 00:30' AND at < '2010-11-07 02:00'": {"90 rows in", "Rollups: 60 of"},
		"SELECT host, last(v, at), max(at) FROM $t GROUP BY host ORDER BY 1":                                   {"the last 1 of each", ": 2 rows in"},
		"SELECT DISTINCT ON (host) * FROM $t ORDER BY host, at DESC":                                           {"the last 1 of each", ": 2 rows in"},
		"SELECT v + 0 FROM $t WHERE host = 'h0' ORDER BY at LIMIT 5":                                           {"the first 5 of each", ": 5 rows in"},
		"SELECT host, count(*), min(at), max(at) FROM $t WHERE v > 20 GROUP BY host ORDER BY 1":                {"from rollups and chunks"},
		"SELECT median(v) FROM $t": {"from chunks"},
	} {
		c.same(query)
		c.explains(strings.ReplaceAll(query, "$t", "t"), parts...)
	}
	// Each point is drawn by itself. If whole steps were, each hour would have 60 or none.
	const sampled = "SELECT count(*) FROM (SELECT count(*) n FROM t WHERE random() < 0.5 GROUP BY host, time_bucket('1h', at)) s WHERE n < 60"
	if got := c.must(sampled); got != "96" {
		t.Errorf("%s of 96 hours have some of their points in a sample", got)
	}
	for _, zone := range []string{"America/St_Johns", "Asia/Kathmandu"} {
		c.session.Settings = &settings.Session{Values: map[string]string{settings.TimeZone: zone}}
		c.same("SELECT CAST(at AS date), count(*), sum(v) FROM $t GROUP BY 1 ORDER BY 1")
		c.same("SELECT date_trunc('hour', at), count(*), sum(v) FROM $t GROUP BY 1 ORDER BY 1")
	}
	for _, table := range []string{"t", "truth"} { // late data
		c.must("INSERT INTO %s (host, at, v, d) VALUES ('h0', '2010-11-06 05:00:30+00', 1000, 9000)", table)
		c.must("DELETE FROM %s WHERE host = 'h1' AND at > '2010-11-07 23:30+00'", table)
	}
	c.same(hourly)
	c.same("SELECT host, last(v, at), max(at) FROM $t GROUP BY host ORDER BY 1")
}

// Each write reaches two of three replicas, so a scan at QUORUM has to see it, whichever replica computes.
func TestSeriesAtQuorumWithDifferentReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := replicas(startSQL(t, 3, 3, withHTTP))
	first, mix := nodes[0], rand.New(rand.NewPCG(1, 2))
	queries := []string{
		"SELECT k, at / 100, count(*), sum(v), max(shared) FROM $t GROUP BY 1, 2 ORDER BY 1, 2",
		"SELECT k, at / 100, count(*), sum(v) FROM $t WHERE at > 50 GROUP BY 1, 2 ORDER BY 1, 2",
		"SELECT k, last(v, at) FROM $t GROUP BY k ORDER BY k",
		"SELECT k, first(v, at) FROM $t GROUP BY k ORDER BY k",
		"SELECT DISTINCT ON (k) k, at, v, shared FROM $t ORDER BY k, at DESC",
		"SELECT count(*), sum(v + 0) FROM $t WHERE k = 1 AND at < 1190",
		"SELECT k, count(*) FROM $t WHERE v > 4 GROUP BY k ORDER BY k",
	}
	for _, order := range []string{"ASC", "DESC"} {
		first.params.Level, first.params.Timestamp = consistency.All, time.Now().UnixMicro()
		for table, option := range map[string]string{"truth": "", "t": " AND series = {'unit': 's', 'rollup': '100s'}"} {
			first.must("CREATE TABLE %s (k int, at bigint, v int, unread int, shared int STATIC, PRIMARY KEY (k, at)) "+
				"WITH CLUSTERING ORDER BY (at %s)%s",
				table, order, option)
			first.must("INSERT INTO %s (k, at, v, unread) SELECT n %% 2, n / 2, n %% 7, n FROM generate_series(0, 2399) n", table)
		}
		first.params.Level = consistency.Quorum
		nodes[0].settle("t")
		nodes[1].settle("t")
		before, unsure := nodes.count(differed), nodes.count(unconfirmed)
		for _, query := range queries {
			first.same(query)
		}
		if nodes.count(agreed) == 0 || nodes.count(differed) != before || nodes.count(unconfirmed) != unsure {
			t.Errorf("equal replicas with different chunks: %d pages agreed, %d differed, %d were unconfirmed",
				nodes.count(agreed), nodes.count(differed)-before, nodes.count(unconfirmed)-unsure)
		}
		for round := range 48 {
			k, at, missed := mix.IntN(4), []int{1199 + round, 1199 + round - mix.IntN(20), mix.IntN(1200), 0}[mix.IntN(4)], mix.IntN(3)
			statement := []string{
				"INSERT INTO truth (k, at, v) VALUES (%d, %d, 100)", "INSERT INTO truth (k, at, v) VALUES (%d, %d, 200)",
				"DELETE FROM truth WHERE k = %d AND at >= %[2]d AND at < %[2]d + 9", "DELETE FROM truth WHERE k = %d AND at = %d",
				"UPDATE truth SET v = null WHERE k = %d AND at = %d", "INSERT INTO truth (k, shared) VALUES (%d, %d)",
			}[mix.IntN(6)]
			nodes.write(fmt.Sprintf(statement, k, at), k, (missed+1)%3, (missed+2)%3)
			for _, c := range nodes {
				c.Engine().SQL().SeriesPageRows = []int{100, 0}[round/12%2]
			}
			nodes[(missed+round/6%2)%3].same(queries[round%len(queries)])
		}
		if nodes.count(differed) == before {
			t.Error("no page differed")
		}
		first.must("DROP TABLE t")
		first.must("DROP TABLE truth")
	}
}

func TestKeepRollup(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	const columns = "(tags frozen<map<text, text>>, at timestamp, v bigint, d double, i int, note text, PRIMARY KEY (tags, at))"
	c.must("CREATE TABLE truth " + columns)
	c.must("CREATE TABLE t " + columns + " WITH series = {'keep': '30d', 'rollup': '1h', 'keep_rollup': '365d'}")
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	for _, table := range []string{"t", "truth"} {
		for _, host := range []string{"a", "b"} {
			var batch strings.Builder
			for n := range 7 * 24 * 2 {
				fields, values := "v, d", fmt.Sprintf("%d, %d.25", math.MaxInt64-n%17*len(host), n%5)
				if n%3 == 0 || host == "b" && n < 100 {
					fields, values = "i, note", fmt.Sprintf("%d, 'x'", n)
				}
				fmt.Fprintf(&batch, "INSERT INTO %s (tags, at, %s) VALUES ({'host': '%s'}, %d, %s); ", table, fields, host,
					day.UnixMilli()+int64(n)*1_800_000+int64(host[0]), values)
			}
			c.must("BEGIN UNLOGGED BATCH %s APPLY BATCH", batch.String())
		}
	}
	c.must("ALTER TABLE t WITH series = {'keep': '4d'}")
	all := c.must("SELECT count(*) FROM truth")
	for tick := time.Tick(5 * time.Millisecond); ; <-tick {
		if table, _ := c.Engine().SQL().Cluster.View().Catalog.Table("ks", "t"); table.Series.Cutoff() > day.UnixMilli() {
			break
		}
	}
	if kept := c.must("SELECT count(*) FROM t"); kept == all {
		t.Fatalf("all %s points are kept", kept)
	}
	for _, table := range []string{"t", "truth"} {
		c.must("ALTER TABLE %s ADD later double", table)
	}
	since := day.Add(30 * time.Hour).Format(time.RFC3339)
	for _, query := range []string{
		"SELECT tags, time_bucket('1h', at), count(*), count(v), avg(v), avg(d), sum(i), min(d), max(i) FROM $t GROUP BY 1, 2 ORDER BY 1, 2",
		"SELECT date_trunc('day', at), first(i, at), last(d, at), min(at), max(at), count(later), max(later) FROM $t GROUP BY 1 ORDER BY 1",
		"SELECT time_bucket('7 days', at), avg(i) FROM $t WHERE tags['host'] = 'b' AND at >= '" + since + "' GROUP BY 1 ORDER BY 1",
		"SELECT tags['host'], CAST(at AS date), count(*) FROM $t WHERE at < '" + since + "' GROUP BY 1, 2 HAVING sum(d) > 0 ORDER BY 1, 2",
		"SELECT date_trunc('day', at, 'Europe/Berlin'), count(*), max(d) FROM $t GROUP BY 1 ORDER BY 1",
		"SELECT date_trunc('day', b), sum(n) FROM (SELECT time_bucket('1h', at) b, count(*) n FROM $t GROUP BY 1) s GROUP BY 1 ORDER BY 1",
		"SELECT b, max(d) FROM (SELECT time_bucket('6h', at) b, d FROM $t) s GROUP BY b ORDER BY b",
		"SELECT time_bucket('5m', at), median(i) FROM $t WHERE at > now() - interval '3 days' GROUP BY 1 ORDER BY 1",
		"SELECT time_bucket('5m', at), max(i) FROM $t WHERE at > now() - interval '3 days' GROUP BY 1 ORDER BY 1",
	} {
		c.same(query)
	}
	c.explains("SELECT date_trunc('day', at), max(d) FROM t GROUP BY 1", "Scan ks.t_1h")
	for query, why := range map[string]string{
		"SELECT time_bucket('5m', at), max(i) FROM t GROUP BY 1":                                     "whole steps",
		"SELECT time_bucket('1h', at), median(i) FROM t GROUP BY 1":                                  "nothing for",
		"SELECT time_bucket('1h', at), sum(i * i) FROM t GROUP BY 1":                                 "nothing for",
		"SELECT time_bucket('1h', at), count(*) FROM t WHERE d > 1 GROUP BY 1":                       "filtered or grouped by d",
		"SELECT time_bucket('1h', at), note, count(*) FROM t GROUP BY 1, 2":                          "filtered or grouped by note",
		"SELECT time_bucket('1h', at), count(*) FROM t WHERE extract(minute FROM at) = 0 GROUP BY 1": "cannot decide",
		"SELECT time_bucket('1h', at), count(*) FROM t GROUP BY ROLLUP (1)":                          "grouping sets",
		"SELECT time_bucket('1h', t.at), count(*) FROM t JOIN truth USING (tags, at) GROUP BY 1":     "joins",
	} {
		c.refuses(query, nil, why)
	}
	c.refuses("SELECT time_bucket('1h', at), count(*) FROM (SELECT at FROM t UNION ALL SELECT at FROM truth) u GROUP BY 1", nil, "unions")
	c.refuses("WITH w AS (SELECT at FROM t) SELECT time_bucket('1h', at), count(*), (SELECT min(at) FROM w) FROM w GROUP BY 1", nil, "read twice")
	c.must("TRUNCATE t")
	if left := c.must("SELECT count(*) FROM t_1h"); left != "0" {
		t.Errorf("%s rollups are left after TRUNCATE", left)
	}
	c.must("DROP TABLE t")
	c.refuses("SELECT * FROM t_1h", nil, "t_1h")
}
