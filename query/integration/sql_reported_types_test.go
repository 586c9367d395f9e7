package integration

import (
	"strings"
	"testing"
)

// TestCQLKeepsItsNumberTypes checks the types that CQL drivers and HTTP clients scan computed numbers into.
func TestCQLKeepsItsNumberTypes(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE n (k int PRIMARY KEY, i int, b bigint, d decimal, f float, at timestamp)")
	c.must("INSERT INTO n (k, i, b, d, f, at) VALUES (1, 2000000000, 1, 2.01, 0.1, '2024-01-15')")
	c.must("INSERT INTO n (k, i, b, d, f, at) VALUES (2, 2000000001, 2, 0.3, 0.5, '2024-01-15')")
	c.must("CREATE TABLE kept PRIMARY KEY (k) AS SELECT k, avg(b) AS a, sum(b) AS s FROM n GROUP BY k")
	for text, want := range map[string]string{
		"SELECT 1, 1e3, 1.5, i + i, f * 0, length('a'), floor(i), sign(d) FROM n WHERE k = 1": "" +
			"bigint double decimal bigint double bigint bigint bigint: 1 | 1000 | 1.5 | 4000000000 | 0 | 1 | 2000000000 | 1",
		"SELECT sum(b), avg(b), var_pop(b), sum(d), sum(b) * 2, sum(b) * 0.5, sum(b) / 2 FROM n": "" +
			"bigint double double decimal bigint decimal double: 3 | 1.5 | 0.25 | 2.31 | 6 | 1.5 | 1.5",
		"SELECT round(d / 2, 2), floor(0.3 / 0.1), sqrt(4.0), (d / 2)::decimal(5, 2), (1 / 2.0)::decimal FROM n WHERE k = 1": "" +
			"double double double decimal decimal: 1.01 | 3 | 2 | 1.01 | 0.50000000000000000000",
		"SELECT coalesce(sum(b), 0), CASE WHEN true THEN avg(b) END, nullif(sum(b), 0), round(sum(b), 1) FROM n": "" +
			"bigint double bigint decimal: 3 | 1.5 | 3 | 3.0",
		"SELECT max(a), sum(s), (SELECT avg(b) FROM n) FROM (SELECT avg(b) a, sum(b) s FROM n GROUP BY k)": "" +
			"double bigint double: 2 | 3 | 1.5",
		"SELECT lag(sum(b)) OVER (), lead(avg(b), 1, 0) OVER (), count(*) / sum(count(*)) OVER () FROM n": "" +
			"bigint double double: null | 0 | 1",
		"SELECT d / 3 q FROM n WHERE k = 2 GROUP BY q UNION ALL SELECT 1 ORDER BY 1": "double: 0.1\n1",
		"SELECT sum(CASE WHEN k = 1 THEN 1 ELSE 0 END) / 2, sum(k + 0) / 2, sum(length('abc')) / 4, sum(k::bigint) / 2, " +
			"sum(1::bigint) / 4, sum(k + b) / 4 FROM n": "bigint bigint bigint double double double: 0 | 1 | 1 | 1.5 | 0.5 | 1.5",
		"SELECT sum(x) OVER () / 2, sum(y) OVER () / 2 FROM (SELECT coalesce(k, 0) x, min(-k) y FROM n GROUP BY k) LIMIT 1": "" +
			"bigint bigint: 1 | -1",
		`SELECT 'a-b.c' ~ '^[\w-.]+$', 'a+' ~ '^[\w-.]+$'`: "boolean boolean: true | false",
		"SELECT a, s FROM kept WHERE k = 1":                "double bigint: 1 | 1",
		"SELECT k FROM n WHERE f = 0.1":                    "int: 1",
		"SELECT repeat('#', sum(b)) FROM n":                "text: ###",
		"SELECT extract(month FROM at), ceil(extract(month FROM at) / 3), make_date(extract(year FROM at), 2, 1) FROM n LIMIT 1": "" +
			"bigint double date: 1 | 1 | 2024-02-01",
		"SELECT date_part('year', at), extract(epoch FROM at), at::date - '2024-01-01'::date, strpos('ab', 'b') FROM n LIMIT 1": "" +
			"bigint double bigint bigint: 2024 | 1705276800 | 14 | 2",
		"WITH RECURSIVE r(x, s) AS (SELECT 1e0, 0 UNION ALL SELECT x * 0.5::double, s + (SELECT sum(b) FROM n) FROM r WHERE s = 0) " +
			"SELECT min(x), max(s) FROM r": "double bigint: 0.5 | 3",
	} {
		res, err := c.page("("+text+")", nil)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		var names []string
		for _, column := range res.Columns {
			names = append(names, column.Type.String())
		}
		if got := strings.Join(names, " ") + ": " + lines(cells(res)); got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
	const text = "SELECT d / ?, i + ?, sum(b) * ? FROM n x GROUP BY d, i HAVING avg(b) > ? AND sum(b) BETWEEN ? AND 9 AND d = ?"
	p, err := c.Engine().Prepare(t.Context(), &c.session, text, "")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, m := range p.Markers {
		names = append(names, m.Type.String())
	}
	if got := strings.Join(names, " "); got != "double bigint bigint double bigint decimal" {
		t.Errorf("the bind parameters have the types %s", got)
	}
}
