package integration

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// shop has $1 orders, and a tenth as many customers, as in BenchmarkApplicationQueries.
const shop = `
CREATE TABLE customers (id int PRIMARY KEY, email text NOT NULL, name text NOT NULL);
CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL, status text NOT NULL, total numeric(10, 2),
  created timestamptz);
INSERT INTO customers SELECT g, 'User' || g || '@example.com', 'name ' || g FROM generate_series(1, $1 / 10) g;
INSERT INTO orders SELECT g, 1 + (g::bigint * 7919 % ($1 / 10))::int,
  CASE WHEN g % 100 = 0 THEN 'pending' WHEN g % 3 = 0 THEN 'paid' ELSE 'sent' END, g % 1000 / 10.0,
  timestamptz '2025-01-01 00:00+00' + g * interval '1 minute' FROM generate_series(1, $1) g;
CREATE INDEX ON customers (email);
CREATE INDEX ON customers (lower(email));
CREATE INDEX ON orders (customer);
CREATE INDEX ON orders (created);
CREATE INDEX ON orders (status, created DESC);
CREATE INDEX ON orders (id) WHERE status = 'pending'`

// The parameter of each query is the number of a customer.
var shopQueries = []struct {
	rows, allocations int
	text              string
}{
	{1, 50, `SELECT id, status, total FROM orders WHERE id = $1`},
	{1, 225, `SELECT id, name FROM customers WHERE email = 'User' || $1::int || '@example.com'`},
	{1, 250, `SELECT id, name FROM customers WHERE lower(email) = 'user' || $1::int || '@example.com'`},
	{10, 295, `SELECT id, total FROM orders WHERE customer = $1 ORDER BY created DESC`},
	{10, 375, `SELECT id, total FROM orders WHERE status = 'paid' AND id <> $1 ORDER BY created DESC LIMIT 10`},
	{20, 440, `SELECT id, total FROM orders WHERE id > $1 ORDER BY id LIMIT 20`},
	{1, 390, `SELECT id FROM orders WHERE status = 'pending' AND id > $1 ORDER BY id LIMIT 1`},
	{1, 405, `SELECT count(*), sum(total) FROM orders
		WHERE created >= timestamptz '2025-01-01 00:00+00' + $1::int * interval '1 min'
		AND created < timestamptz '2025-01-01 01:00+00' + $1::int * interval '1 min'`},
	{10, 545, `SELECT o.id, o.total FROM customers c JOIN orders o ON o.customer = c.id
		WHERE c.email = 'User' || $1::int || '@example.com' ORDER BY o.id`},
	{10, 700, `SELECT o.id, c.name FROM orders o JOIN customers c ON c.id = o.customer WHERE o.id <> $1
		ORDER BY o.created DESC LIMIT 10`},
}

func startShop(t *testing.T, orders int) *pgconn.PgConn {
	return startDatabase(t, strings.Split(strings.ReplaceAll(shop, "$1", strconv.Itoa(orders)), ";")...)
}

// TestAllocationsOfQueriesByIndex is TestAllocationsOfRequests for the prepared queries of an application.
func TestAllocationsOfQueriesByIndex(t *testing.T) {
	const customers, rounds = 40, 4
	pg := startShop(t, 10*customers)
	for _, q := range shopQueries {
		if _, err := pg.Prepare(t.Context(), "", q.text, nil); err != nil {
			t.Fatal(err)
		}
		counts, values, customer := make([]float64, rounds), [][]byte{nil}, int64(0)
		for i := range counts {
			counts[i] = testing.AllocsPerRun(customers, func() {
				customer = customer%customers + 1
				values[0] = strconv.AppendInt(values[0][:0], customer, 10)
				tag, err := pg.ExecPrepared(t.Context(), "", values, nil, []int16{1}).Close()
				if err != nil || tag.RowsAffected() != int64(q.rows) {
					t.Fatalf("%s: %s, %v; want %d rows", q.text, tag, err, q.rows)
				}
			})
		}
		got := int(slices.Min(counts))
		t.Logf("%d allocations: %.60s", got, q.text)
		if got > q.allocations {
			t.Errorf("%d allocations, want at most %d: %s", got, q.allocations, q.text)
		}
	}
}

// The rows that a join looks up share a task, which leaves keys to the next task once its page is full.
func TestJoinLooksUpMoreRowsThanFitOnePage(t *testing.T) {
	pg := startDatabase(t,
		"CREATE TABLE files (id int PRIMARY KEY, body text)",
		"CREATE TABLE links (id int PRIMARY KEY, page int, file int)",
		"CREATE INDEX ON links (page)",
		"INSERT INTO files SELECT g, repeat('x', 25000 + g) FROM generate_series(1, 11) g WHERE g <> 5",
		"INSERT INTO links SELECT g, 1, g FROM generate_series(1, 11) g")
	results, err := pg.Exec(t.Context(), `SELECT string_agg((length(body) - 25000)::text, ' ' ORDER BY l.id)
		FROM links l JOIN files f ON f.id = l.file WHERE l.page = 1`).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := string(results[0].Rows[0][0]), "1 2 3 4 6 7 8 9 10 11"; got != want {
		t.Errorf("the join found the files %s, want %s", got, want)
	}
}
