package integration

import (
	"strings"
	"testing"
)

func startWithReadings(t *testing.T) *sqlClient {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE r (k text, at timestamp, day date, v double, PRIMARY KEY (k, at))")
	for _, row := range []string{
		"'a', '2024-01-31 10:00Z', '2024-01-31', 1", "'a', '2024-04-01', '2024-04-01', 7", "'b', '2024-02-10', '2024-02-10', 5",
	} {
		c.must("INSERT INTO r (k, at, day, v) VALUES (%s)", row)
	}
	return c
}

func TestGapsAreFilledToTheLimits(t *testing.T) {
	c := startWithReadings(t)
	const month = "time_bucket_gapfill('1 month', at)"
	for _, test := range []struct{ bucket, rest, want string }{
		{month, "WHERE k = 'a'", "1 2 3 4"},
		{month, "WHERE k = 'b' AND at >= '2023-12-31' AND at < '2024-04-01'", "12 1 2 3"},
		{month, "WHERE k = 'b' AND at BETWEEN '2024-02-01' AND '2024-04-01'", "2 3 4"},
		{month, "WHERE k = 'b' AND date '2024-01-05' <= at AND at < 'infinity'", "1 2"},
		{month, "WHERE k = 'b' AND at > timestamp '2023-01-01' AND at > timestamptz '2024-03-01' - interval '40 days'", "1 2"},
		{month, "WHERE k = 'none' AND at >= '2024-01-01' AND at < '2024-03-01'", "1 2"},
		{month, "WHERE k = 'none' AND at >= '2024-01-01'", ""},
		{month, "WHERE at >= '2024-03-01' AND at < '2024-01-01'", ""},
		{"time_bucket_gapfill('1 month', day)", "WHERE k = 'b' AND day > '2023-12-31' AND day <= '2024-03-01'", "1 2 3"},
		{"time_bucket_gapfill('1 month', at, '2024-03-01', '2024-07-01')", "WHERE k = 'a'", "1 3 4 5 6"},
		{"time_bucket_gapfill('1 month', at, NULL, '2024-03-01')", "WHERE k = 'a'", "1 2 4"},
		{"time_bucket_gapfill('1 month', nullif(at, '2024-04-01'), NULL, '2024-03-01')", "WHERE k = 'a'", "1 2 null"},
	} {
		got := c.must("SELECT month(b) FROM (SELECT %s AS b FROM r %s GROUP BY 1) g ORDER BY b", test.bucket, test.rest)
		if got = strings.ReplaceAll(got, "\n", " "); got != test.want {
			t.Errorf("%s %s: got %q, want %q", test.bucket, test.rest, got, test.want)
		}
	}
}

func TestTimeSeriesAnswers(t *testing.T) {
	c := startWithReadings(t)
	const months = " FROM r WHERE at >= '2024-01-01' GROUP BY k, time_bucket_gapfill('1 month', at) "
	for text, want := range map[string]string{
		"SELECT k, locf(max(v), -1)" + months + "ORDER BY k, 2":                                                              "a | 1, a | 1, a | 1, a | 7, b | -1, b | 5",
		"SELECT k, count(*)" + months + "HAVING max(v) IS NULL ORDER BY k":                                                   "a | null, a | null, b | null",
		"SELECT round(interpolate(max(v)) * 91)" + months + "HAVING k = 'a' ORDER BY 1":                                      "91, 277, 451, 637",
		"SELECT count(*) FROM (SELECT k, max(v) m" + months + ") g WHERE m IS NULL":                                          "3",
		"SELECT locf(nullif(v, 5)) OVER (ORDER BY at DESC) FROM r ORDER BY at":                                               "1, 7, 7",
		"SELECT interpolate(nullif(v, 5)) OVER (ORDER BY v) FROM r ORDER BY at":                                              "1, 5, 7",
		"SELECT increase(v, at) OVER (ORDER BY at ROWS 1 PRECEDING) FROM r ORDER BY at":                                      "null, 4, 2",
		"SELECT rate(v * 86400 * 51, at) FROM r WHERE v > 1":                                                                 "2",
		"SELECT increase(v, t) FROM (VALUES (1, 5.0::double), (2, 'NaN'), (3, 6)) p (t, v)":                                  "1",
		"SELECT first(nullif(v, 1), at), last(k, at) FILTER (WHERE v < 7) FROM r":                                            "5 | b",
		"SELECT asof.v FROM r asof WHERE k = 'b'":                                                                            "5",
		"SELECT count(*) FROM (SELECT time_bucket_gapfill(1, 0, 0, 1e18::bigint) GROUP BY 1 LIMIT 3) g":                      "3",
		"SELECT (SELECT sum(y.v) FROM r x ASOF JOIN (SELECT * FROM r WHERE v <> o.v) y ON x.at > y.at) FROM r o ORDER BY at": "5, 2, 6",
	} {
		if got := strings.ReplaceAll(c.must("%s", text), "\n", ", "); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
	if plan := c.must("EXPLAIN SELECT k, last(v, at) FROM r GROUP BY k"); !strings.Contains(plan, "per page") {
		t.Errorf("last is not computed where the rows are:\n%s", plan)
	}
	if plan := c.must("EXPLAIN SELECT * FROM r x ASOF JOIN r y USING (k, at) WHERE x.k = 'a'"); strings.Count(plan, "= 'a'") != 2 {
		t.Errorf("the key does not narrow both sides:\n%s", plan)
	}
}

func TestTimeSeriesRefusals(t *testing.T) {
	c := startWithReadings(t)
	const bucket = "time_bucket_gapfill('1 day', at)"
	for text, why := range map[string]string{
		"SELECT " + bucket + " FROM r":                                                   "must be an item of GROUP BY",
		"SELECT count(*) FROM r x GROUP BY ROLLUP (" + bucket + ")":                      "without grouping sets",
		"SELECT 1 FROM r x GROUP BY " + bucket + ", time_bucket_gapfill('1h', at)":       "the same arguments",
		"SELECT time_bucket_gapfill('1h', at, at) FROM r GROUP BY 1":                     "the same for all rows",
		"SELECT time_bucket_gapfill(0, 5) FROM r GROUP BY 1":                             "must be positive",
		"SELECT locf(v) FROM r":                                                          "requires either GROUP BY",
		"SELECT locf(v) OVER () FROM r":                                                  "requires an ORDER BY",
		"SELECT interpolate(v) OVER (ORDER BY k) FROM r":                                 "one time or number",
		"SELECT * FROM r x ASOF JOIN r y ON x.k = y.k":                                   "requires an inequality",
		"SELECT * FROM r x ASOF JOIN r y ON x.at > y.at AND x.v < y.v":                   "only one inequality",
		"SELECT * FROM r x ASOF JOIN r y ON x.at > y.at AND y.v = 1":                     "must compare its two sides",
		"SELECT * FROM r x ASOF FULL JOIN r y USING (at)":                                "inner join or a LEFT JOIN",
		"SELECT (SELECT count(*) FROM r WHERE k = o.k GROUP BY " + bucket + ") FROM r o": "columns of an outer query",
	} {
		c.refuses(text, nil, why)
	}
}

func TestAsOfJoinLargerThanMemory(t *testing.T) {
	c := startSQL(t, 1, 1, "sql_query_memory=2MiB")[0]
	const text = "SELECT count(*), sum(l.t - r.t) FROM (SELECT n %% 7 AS k, n AS t FROM generate_series(0, 99999) n) l " +
		"ASOF JOIN (SELECT n %% 7 AS k, n AS t FROM generate_series(0, 99999) n) r ON l.k = r.k AND l.t > r.t"
	if got := c.must(text); got != "99993 | 699951" {
		t.Errorf("got %s", got)
	}
	if plan := c.must("EXPLAIN ANALYZE " + text); strings.Contains(plan, "spilled: 0 KiB") {
		t.Errorf("nothing was spilled:\n%s", plan)
	}
}

func TestUsersFunctionsKeepTheirNames(t *testing.T) {
	c := startWithReadings(t)
	c.must("CREATE FUNCTION rate(a double, b double) RETURNS NULL ON NULL INPUT RETURNS double LANGUAGE javascript AS 'return a + b'")
	c.must("CREATE AGGREGATE last(double) SFUNC rate STYPE double INITCOND 0")
	if got := c.must("SELECT last(v), max(rate(v, v)) FROM r HAVING true"); got != "13 | 14" {
		t.Errorf("got %s", got)
	}
}

func TestGapsOfIntegerTimesAreFilledToFractionalLimits(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE n (k int, at bigint, small int, PRIMARY KEY (k, at))")
	c.must("INSERT INTO n (k, at, small) VALUES (0, 1, 1)")
	for _, column := range []string{"at", "small"} {
		for where, want := range map[string]string{
			"$t > -1.5 AND $t < 3.5":                  "-1 0 1 2 3",
			"$t >= -1.5 AND $t <= 3.5":                "-1 0 1 2 3",
			"$t > -1.0 AND $t < 3.0":                  "0 1 2",
			"$t BETWEEN -0.5::double AND 2.9::double": "0 1 2",
			"0.1 < $t AND 2.1 >= $t":                  "1 2",
			"$t = 2.0":                                "2",
			"$t = 2.5":                                "",
			"$t > -0.5 AND $t < 'Infinity'::double":   "0 1",
			"$t > -1e30 AND $t < 2.5 AND $t < 1e30":   "1 2",
		} {
			where = strings.ReplaceAll(where, "$t", column)
			got := c.must("SELECT time_bucket_gapfill(1, %s) FROM n WHERE %s GROUP BY 1 ORDER BY 1", column, where)
			if got = strings.ReplaceAll(got, "\n", " "); got != want {
				t.Errorf("%s: got %q, want %q", where, got, want)
			}
		}
	}
}
