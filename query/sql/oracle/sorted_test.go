package oracle

import (
	"regexp"
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Long values with the same beginning share a term, which a read must pass once.
func TestIndexReadsPassATermOfTheGreatestLength(t *testing.T) {
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE terms")
	s := connect(t, "port=15432 dbname=terms host="+nodeAddress)
	fault.IndexOrder.Switch(true)
	defer fault.IndexOrder.Reset()
	s.must("CREATE TABLE t (id int PRIMARY KEY, b text)", "CREATE INDEX ON t (b)")
	for _, step := range []string{
		`BEGIN; INSERT INTO t SELECT g, CASE WHEN g <= 300 THEN repeat('x', 300) ELSE 'y' || g END
			FROM generate_series(1, 400) g`,
		"COMMIT",
	} {
		s.must(step)
		s.wantRows("SELECT id FROM t WHERE id % 300 = 1 ORDER BY b LIMIT 2", "1; 301")
		s.wantRows("SELECT id FROM t WHERE id % 300 = 1 ORDER BY b DESC LIMIT 3", "301; 1")
	}
}

var rowsRead = regexp.MustCompile(`Read at \w+: (\d+) rows`)

func TestQueriesByIndexReadFewRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE shop")
	s := connect(t, "port=15432 dbname=shop host="+nodeAddress)
	s.must("CREATE TABLE orders (id int PRIMARY KEY, customer int, status text, code text, at int, note int)",
		"CREATE TABLE lines (of int, n int, PRIMARY KEY (of, n))", "INSERT INTO lines SELECT g % 2, g FROM generate_series(1, 2000) g",
		`INSERT INTO orders SELECT g, g / 10, CASE WHEN g % 1000 = 0 THEN 'new' ELSE 'paid' END, 'C' || g, nullif(g, 77), g
			FROM generate_series(1, 10000) g`,
		"CREATE INDEX ON orders (status, at DESC)", "CREATE INDEX ON orders (customer)", "CREATE UNIQUE INDEX ON orders (lower(code))",
		"CREATE INDEX ON orders (note) WHERE status = 'new'", "CREATE INDEX ON orders (at)", "CREATE INDEX ON orders (status, id)")
	cases := []struct{ query, first string }{
		{"SELECT id FROM orders WHERE status = 'paid' ORDER BY at DESC NULLS FIRST LIMIT 10", "77"},
		{"SELECT id FROM orders WHERE status = 'paid' ORDER BY at LIMIT 10", "1"},
		{"SELECT status FROM orders WHERE status = 'paid' LIMIT 1", "paid"},
		{"SELECT status FROM orders ORDER BY status DESC LIMIT 3", "paid"},
		{"SELECT id FROM orders WHERE id > 500 ORDER BY id LIMIT 20", "501"},
		{"SELECT id FROM orders WHERE (at, id) < (600, 600) ORDER BY at DESC, id DESC LIMIT 5", "599"},
		{"SELECT count(*) FROM orders WHERE id BETWEEN 10 AND 19", "10"},
		{"SELECT max(id) - min(at) FROM orders", "9999"},
		{"SELECT id FROM orders WHERE at IS NULL", "77"},
		{"SELECT id FROM orders WHERE lower(code) = 'c42'", "42"},
		{"SELECT count(*) FROM orders WHERE lower(code) LIKE 'c999%'", "11"},
		{"SELECT id FROM orders WHERE status = 'new' ORDER BY note DESC LIMIT 1", "10000"},
		{"SELECT id FROM orders WHERE customer = 7 AND status = 'paid' ORDER BY at LIMIT 1", "70"},
		{"SELECT id FROM orders WHERE customer = 7 OR customer = 900 ORDER BY id DESC", "9009"},
		{"SELECT b.id FROM orders a JOIN orders b ON b.id = a.customer ORDER BY a.id DESC LIMIT 5", "1000"},
		{"SELECT count(*) FROM orders WHERE customer IN (SELECT id FROM orders WHERE lower(code) = 'c5')", "10"},
		{"SELECT c.id FROM orders a LEFT JOIN orders b ON b.id = a.customer LEFT JOIN orders c ON c.id = b.customer WHERE a.id = 900", "9"},
		{"SELECT (SELECT count(*) FROM orders b WHERE b.customer = a.id) FROM orders a WHERE id < 3", "10"},
		{"SELECT id FROM orders a WHERE id = 5 AND EXISTS (SELECT FROM orders b WHERE b.customer = a.id)", "5"},
		{"SELECT id FROM orders a WHERE id = 5000 AND NOT EXISTS (SELECT FROM orders b WHERE b.customer = a.id)", "5000"},
		{"SELECT v.x FROM (SELECT id AS k, note + 1 AS x FROM orders) v JOIN orders a ON v.k = a.customer WHERE a.id = 50", "6"},
		{"SELECT b.id FROM (SELECT customer FROM orders ORDER BY id DESC LIMIT 1) a JOIN orders b ON b.id = a.customer", "1000"},
		{"SELECT id FROM orders WHERE id = (SELECT max(at) FROM orders)", "10000"},
		{"SELECT id FROM orders WHERE (status, id) > ('paid', 9000) ORDER BY status, id LIMIT 2", "9001"},
		{"SELECT count(*) FROM orders WHERE customer IN (3, 300, 600, 2000)", "30"},
		{"SELECT count(b.id) FROM orders a LEFT JOIN orders b ON b.customer = a.id GROUP BY a.id ORDER BY a.id LIMIT 2", "10"},
		{"SELECT n FROM lines WHERE of = 1 ORDER BY n DESC LIMIT 2", "1999"},
	}
	for _, before := range []string{"SELECT 1", "BEGIN; UPDATE orders SET note = -note WHERE id BETWEEN 3001 AND 3300"} {
		s.must(before)
		for _, c := range cases {
			if got := s.ask(c.query); len(got.rows) == 0 || got.rows[0] != c.first {
				t.Errorf("%s returns %.100s, want %s first", c.query, got, c.first)
			}
			plan := s.ask("EXPLAIN ANALYZE " + c.query).String()
			if rows, _ := strconv.Atoi(rowsRead.FindStringSubmatch(plan)[1]); rows > 50 {
				t.Errorf("after %s, %s reads %d rows: %s", before, c.query, rows, plan)
			}
		}
	}
	joined := s.ask("EXPLAIN ANALYZE SELECT a.id FROM orders a JOIN orders b ON b.id = a.customer WHERE b.at = 900 ORDER BY a.id LIMIT 5")
	if rows, _ := strconv.Atoi(rowsRead.FindStringSubmatch(joined.String())[1]); rows > 300 {
		t.Errorf("a join with one row reads %d rows: %s", rows, joined)
	}
	// The index has the order, but these rows are at its other end.
	s.wantRows("SELECT id FROM orders WHERE note + 0 = 2 ORDER BY id DESC LIMIT 1", "2")
}
