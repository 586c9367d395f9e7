package measure

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

var (
	postgresHost = flag.String("postgres", "", "a PostgreSQL on this machine that trusts the user postgres, for BenchmarkApplicationQueries")
	orderRows    = flag.Int("orders", 100_000, "rows of BenchmarkApplicationQueries")
)

// shop has $1 orders, and a tenth as many customers.
const shop = `
CREATE TABLE customers (id int PRIMARY KEY, email text NOT NULL, name text NOT NULL);
CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL, status text NOT NULL, total numeric(10, 2), created timestamptz);
INSERT INTO customers SELECT g, 'User' || g || '@example.com', 'name ' || g FROM generate_series(1, $1 / 10) g;
INSERT INTO orders SELECT g, 1 + (g::bigint * 7919 % ($1 / 10))::int,
  CASE WHEN g % 100 = 0 THEN 'pending' WHEN g % 3 = 0 THEN 'paid' ELSE 'sent' END, g % 1000 / 10.0,
  timestamptz '2025-01-01 00:00+00' + g * interval '1 minute' FROM generate_series(1, $1) g;
CREATE INDEX ON customers (email);
CREATE INDEX ON customers (lower(email));
CREATE INDEX ON orders (customer);
CREATE INDEX ON orders (created);
CREATE INDEX ON orders (status, created DESC);
CREATE INDEX ON orders (id) WHERE status = 'pending';
ANALYZE`

// The parameter of each query is the number of a customer.
var applicationQueries = []struct{ name, text string }{
	{"by key", `SELECT id, status, total FROM orders WHERE id = $1`},
	{"by email", `SELECT id, name FROM customers WHERE email = 'User' || $1::int || '@example.com'`},
	{"by lower(email)", `SELECT id, name FROM customers WHERE lower(email) = 'user' || $1::int || '@example.com'`},
	{"a customer's orders", `SELECT id, total FROM orders WHERE customer = $1 ORDER BY created DESC`},
	{"latest ten paid", `SELECT id, total FROM orders WHERE status = 'paid' AND id <> $1 ORDER BY created DESC LIMIT 10`},
	{"next page by key", `SELECT id, total FROM orders WHERE id > $1 ORDER BY id LIMIT 20`},
	{"next pending", `SELECT id FROM orders WHERE status = 'pending' AND id > $1 ORDER BY id LIMIT 1`},
	{"an hour's sum", `SELECT count(*), sum(total) FROM orders
		WHERE created >= timestamptz '2025-01-01 00:00+00' + $1::int * interval '1 min'
		AND created < timestamptz '2025-01-01 01:00+00' + $1::int * interval '1 min'`},
	{"join by email", `SELECT o.id, o.total FROM customers c JOIN orders o ON o.customer = c.id
		WHERE c.email = 'User' || $1::int || '@example.com' ORDER BY o.id`},
	{"latest ten with names", `SELECT o.id, c.name FROM orders o JOIN customers c ON c.id = o.customer WHERE o.id <> $1
		ORDER BY o.created DESC LIMIT 10`},
}

// server is a connection, and the CPU time of what answers it.
type server struct {
	*pgx.Conn
	cpu func() time.Duration
}

func connect(b *testing.B, settings, database string) *pgx.Conn {
	conn, err := pgx.Connect(b.Context(), settings+" user=postgres dbname="+database)
	if err != nil {
		b.Fatal(err)
	}
	return conn
}

func openShop(b *testing.B, settings string) *pgx.Conn {
	run := func(conn *pgx.Conn, script string) {
		for text := range strings.SplitSeq(script, ";") {
			if _, err := conn.Exec(b.Context(), text); err != nil {
				b.Fatal(text, err)
			}
		}
	}
	run(connect(b, settings, "postgres"), "DROP DATABASE IF EXISTS measured_shop; CREATE DATABASE measured_shop")
	conn := connect(b, settings, "measured_shop")
	run(conn, strings.ReplaceAll(shop, "$1", fmt.Sprint(*orderRows)))
	return conn
}

func (p server) ask(b *testing.B, text string, customer int) string {
	rows, _ := p.Query(b.Context(), text, customer) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, func(r pgx.CollectableRow) (string, error) {
		values, err := r.Values()
		return fmt.Sprint(len(values), values[0]), err
	})
	if err != nil {
		b.Fatal(text, err)
	}
	return fmt.Sprint(all)
}

// cost returns the CPU time of a query, from half a second of them.
func (p server) cost(b *testing.B, text string) time.Duration {
	before, runs := p.cpu(), 0
	for begun := time.Now(); time.Since(begun) < time.Second/2; runs++ {
		p.ask(b, text, 1+rand.N(*orderRows/10))
	}
	return (p.cpu() - before) / time.Duration(runs)
}

// Ten prepared queries of an application, on one node and on PostgreSQL in turns. Each is to cost at most 3 times
// PostgreSQL's CPU.
func BenchmarkApplicationQueries(b *testing.B) {
	if *postgresHost == "" {
		b.Skip("requires -postgres HOST")
	}
	const port = "15439"
	c := e2e.NewCluster(b, 1, map[string]string{"postgres-port": port})
	e2e.Start(b, c, c.Nodes...)
	ours := server{openShop(b, "port="+port+" host="+c.Nodes[0].IP), func() time.Duration {
		return time.Duration(e2e.Counter(b, c, "process_cpu_seconds_total") * float64(time.Second))
	}}
	theirs := server{Conn: openShop(b, "host="+*postgresHost)}
	theirs.cpu = func() (used time.Duration) {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", theirs.PgConn().PID()))
		if _, bad := fmt.Sscan(string(stat), (*int64)(&used)); err != nil || bad != nil {
			b.Fatal(err, bad)
		}
		return used
	}
	e2e.Operate(b, 0, "", "compact", e2e.HostFlag(c.Nodes[0]), "measured_shop") // or the load's compactions would count
	for _, q := range applicationQueries {
		if got, want := ours.ask(b, q.text, 4242), theirs.ask(b, q.text, 4242); got != want {
			b.Errorf("%s returns %s, and in PostgreSQL %s", q.name, got, want)
		}
		own, other := ours.cost(b, q.text), theirs.cost(b, q.text)
		own, other = min(own, ours.cost(b, q.text)), min(other, theirs.cost(b, q.text))
		b.Logf("%-22s %5d µs; PostgreSQL %4d µs; ratio %.1f", q.name,
			own.Microseconds(), other.Microseconds(), float64(own)/float64(other))
		if own > 3*other {
			b.Fail()
		}
	}
}
