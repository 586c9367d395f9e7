package oracle

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// indexedValues has some values of each column of the random tables.
var indexedValues = map[string][]string{
	"a": {"-1", "0", "1", "2", "2147483647"},
	"b": {"''", "'a'", "'A'", "'ab'", "'a_'", "'é'", "repeat('x', 300) || 'a'", "repeat('x', 300) || 'b'", "repeat('x', 254)"},
	"c": {"0", "'-0'", "1.5", "-2", "'NaN'", "'Infinity'"},
	"d": {"1.0", "1.00", "-3", "0.5", "100"},
	"e": {"true", "false"},
	"f": {"'2025-01-01 00:00:00.000001+00'", "'2025-01-01 00:00+00'", "'1960-01-01 00:00+00'"},
	"g": {"'00000000-0000-4000-8000-000000000002'", "'ff000000-0000-1000-8000-000000000001'", "'10000000-0000-7000-8000-000000000003'"},
}

const indexedColumns = "id int, a int, b text, c float8, d numeric, e bool, f timestamptz, g uuid"

// twins draws statements for a table @, which stands for one with indexes and for one without.
type twins struct {
	*rand.Rand
	terms [][]string // of each index
	where []string   // of the partial ones
}

func pickOf(r *rand.Rand, list ...string) string { return list[r.IntN(len(list))] }

func (w *twins) term() string {
	return pickOf(w.Rand, "a", "a", "b", "b", "c", "d", "e", "f", "g", "id", "lower(b)")
}

func (w *twins) value(term string) string {
	switch {
	case term == "id":
		return strconv.Itoa(w.IntN(400))
	case w.IntN(8) == 0:
		return "NULL"
	}
	return pickOf(w.Rand, indexedValues[strings.Trim(strings.TrimPrefix(term, "lower"), "()")]...)
}

func (w *twins) direction() string {
	return pickOf(w.Rand, "", "", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST")
}

func (w *twins) index() string {
	var terms, declared []string
	for range 1 + w.IntN(3) {
		if term := w.term(); !slices.Contains(terms, term) {
			terms, declared = append(terms, term), append(declared, term+w.direction())
		}
	}
	w.terms = append(w.terms, terms)
	text := "CREATE INDEX ON indexed (" + strings.Join(declared, ", ") + ")"
	if w.IntN(4) == 0 {
		w.where = append(w.where, pickOf(w.Rand, "a = 1", "e", "b IS NULL", "a > 0", "f IS NOT NULL"))
		text += " WHERE " + w.where[len(w.where)-1]
	}
	return text
}

func (w *twins) condition(term string) string {
	v := func() string { return w.value(term) }
	switch w.IntN(10) {
	case 0:
		return term + pickOf(w.Rand, " IS NULL", " IS NOT NULL")
	case 1:
		return fmt.Sprintf("%s IN (%s, %s)", term, v(), v())
	case 2:
		return fmt.Sprintf("(%s %s %s)", w.condition(term), pickOf(w.Rand, "OR", "AND"), w.condition(term))
	case 3, 4:
		return term + pickOf(w.Rand, " < ", " <= ", " > ", " >= ") + v()
	case 5:
		return pickOf(w.Rand, "e", "NOT e", "b LIKE 'a%'", `b LIKE 'a\_'`, "b LIKE repeat('x', 280) || '%'", "a < 1.5", "a < 5000000000")
	}
	return term + " = " + v()
}

// query returns one whose rows are the same, however ties are broken.
func (w *twins) query() string {
	terms, where := w.terms[w.IntN(len(w.terms))], []string{"true"}
	fixed := w.IntN(len(terms) + 1)
	for _, term := range terms[:fixed] {
		where = append(where, w.condition(term))
	}
	if w.IntN(4) == 0 {
		where = append(where, w.condition(w.term()))
	}
	if rest := terms[fixed:]; len(rest) > 1 && w.IntN(2) == 0 {
		a, b, op := rest[0], rest[1], pickOf(w.Rand, "<", ">", "<=", ">=")
		where = append(where, pickOf(w.Rand, fmt.Sprintf("(%s, %s) %s (%s, %s)", a, b, op, w.value(a), w.value(b)),
			fmt.Sprintf("%s IS NOT NULL AND (%[1]s %s %s OR %s)", a, op, w.value(a), w.condition(b))))
	}
	if w.where != nil && w.IntN(3) == 0 {
		where = append(where, pickOf(w.Rand, w.where...))
	}
	from := pickOf(w.Rand, "@", "@", "@", "@ JOIN few ON k = id % 5", "@ LEFT JOIN few ON k = a", "@ LEFT JOIN few ON k <= a")
	from += " WHERE " + strings.Join(where, " AND ")
	keys := slices.Concat(terms[max(0, fixed-w.IntN(2)):], []string{w.term()})
	keys = keys[:1+w.IntN(len(keys))]
	var shown, order []string
	for _, key := range keys {
		order = append(order, key+w.direction())
		shown = append(shown, map[string]string{"c": "c + 0", "d": "round(d, 3)"}[key])
		if shown[len(shown)-1] == "" {
			shown[len(shown)-1] = key
		}
	}
	switch limit := 1 + w.IntN(30); w.IntN(7) {
	case 0:
		return "SELECT * FROM " + from
	case 1:
		return fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s LIMIT %d) first", from, limit)
	case 2:
		return fmt.Sprintf("SELECT min(%s), max(%[1]s) FROM %s", pickOf(w.Rand, "a", "b", "f", "id", "lower(b)"), from)
	case 3:
		by := strings.Join(keys, ", ") + pickOf(w.Rand, ", id, n", ", id, n", ", id", "")
		return fmt.Sprintf("SELECT %s, count(*) FROM %s GROUP BY %s ORDER BY %s, count(*) LIMIT %d",
			strings.Join(shown, ", "), from, by, strings.Join(order, ", "), limit)
	default:
		return fmt.Sprintf("SELECT %s FROM %s ORDER BY %s LIMIT %d OFFSET %d",
			strings.Join(shown, ", "), from, strings.Join(order, ", "), limit, w.IntN(3))
	}
}

func (w *twins) row(id string) string {
	values := []string{id}
	for _, column := range strings.Split("abcdefg", "") {
		values = append(values, w.value(column))
	}
	return "(" + strings.Join(values, ", ") + ")"
}

func (w *twins) write(next int) string {
	rows := fmt.Sprintf(" WHERE id %% 40 = %d", w.IntN(40))
	switch column := pickOf(w.Rand, "a", "b", "c", "d", "e", "f", "g"); w.IntN(5) {
	case 0:
		return "DELETE FROM @" + rows + " AND " + w.condition(column)
	case 1:
		return "INSERT INTO @ VALUES " + w.row(strconv.Itoa(next))
	default:
		return "UPDATE @ SET " + column + " = " + w.value(column) + rows
	}
}

// Random queries of a table with random indexes return what they do of a table without any, also inside transactions.
func TestSortedIndexesChangeNoAnswer(t *testing.T) {
	testscale.Require(t, testscale.CI)
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE twins")
	s := connect(t, "port=15432 dbname=twins host="+nodeAddress)
	s.must("CREATE TABLE few (k int PRIMARY KEY)", "INSERT INTO few VALUES (0), (1), (2)")
	fault.IndexOrder.Switch(true)
	defer fault.IndexOrder.Reset()
	both := func(text string) {
		got, want := s.ask(strings.ReplaceAll(text, "@", "indexed")), s.ask(strings.ReplaceAll(text, "@", "plain"))
		if got.state != "" || got.String() != want.String() {
			t.Fatalf("%.500s\n%s\ngot  %.900s\nwant %.900s", text, s.ask("SELECT indexdef FROM pg_indexes"), got, want)
		}
	}
	tables := testscale.Count(6, 20, 500)
	if sizes.Current() != "" {
		tables = testscale.Count(2, 2, 50)
	}
	for seed := range uint64(tables) {
		w := &twins{Rand: rand.New(rand.NewPCG(seed, 0)), terms: [][]string{{"id"}}}
		key := pickOf(w.Rand, "id", "id", "id, n")
		s.must("CREATE TABLE indexed ("+indexedColumns+", n int DEFAULT 0, PRIMARY KEY ("+key+"))", w.index(), w.index(),
			"CREATE TABLE plain ("+indexedColumns+", n int DEFAULT 0)")
		var rows []string
		for id := range 300 {
			rows = append(rows, w.row(strconv.Itoa(id)))
		}
		both("INSERT INTO @ VALUES " + strings.Join(rows, ", "))
		s.must(w.index(), w.index())
		for step := range 400 {
			switch {
			case step%100 == 50:
				s.must("BEGIN ISOLATION LEVEL " + pickOf(w.Rand, "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"))
			case step%100 == 99:
				s.must(pickOf(w.Rand, "COMMIT", "ROLLBACK"))
			case w.IntN(6) == 0:
				both(w.write(300 + step))
			default:
				both(w.query())
			}
		}
		s.must("DROP TABLE indexed, plain")
	}
	if taken := fault.IndexOrder.Taken(); taken < 100 && sizes.Current() == "" {
		t.Errorf("only %d queries read an index in order", taken)
	}
}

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
