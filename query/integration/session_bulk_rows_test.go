package integration

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const createOrders = `CREATE TABLE buyers (id int PRIMARY KEY); INSERT INTO buyers VALUES (0), (1), (2);
	CREATE TABLE orders (id serial PRIMARY KEY, code int UNIQUE, n int, buyer int REFERENCES buyers ON DELETE CASCADE);
	CREATE INDEX ON orders (n); INSERT INTO orders (code, n, buyer) SELECT g, g, g % 3 FROM generate_series(1, `

func TestBulkStatementsDoNotReadEachRowByKey(t *testing.T) {
	testscale.Require(t, testscale.CI)
	cluster := startShop(t)
	c := connect(t, cluster.Nodes[0].Engine(), "shop")
	c.must(createOrders + "500) g; CREATE TABLE copied AS SELECT * FROM orders")
	reads := func() int {
		n, err := strconv.Atoi(strings.Fields(readsOf(t, cluster))[1])
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	for _, script := range []string{
		"ALTER TABLE copied ADD PRIMARY KEY (id)",
		"ALTER TABLE copied ALTER id TYPE bigint",
		"UPDATE orders SET n = n + 1",
		"BEGIN; DELETE FROM orders WHERE n > 0; COMMIT",
		"INSERT INTO orders SELECT * FROM copied",
	} {
		before := reads()
		if c.must(script); reads()-before > 100 {
			t.Errorf("%s: %d reads by key for 500 rows", script, reads()-before)
		}
	}
	c.want("SELECT sum(n)::text FROM orders", "125250")
}

func TestABatchActsLikeItsRowsOneByOne(t *testing.T) {
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must(createOrders + `16) g; CREATE SEQUENCE numbers;
		CREATE TABLE lines (a int, b int, u int UNIQUE DEFERRABLE, PRIMARY KEY (a, b));
		INSERT INTO lines SELECT g % 2, g, g FROM generate_series(1, 40) g`)
	c.want("UPDATE orders SET code = 17 - code", "23505") // The first row meets the value of another.
	c.want("UPDATE orders SET code = 100 + code / 2", "23505")
	c.want("UPDATE orders SET buyer = buyer + 1", "23503")
	c.must("UPDATE lines SET u = 41 - u + 0 * nextval('numbers')")
	c.want("SELECT count(*) || ' ' || currval('numbers') FROM lines WHERE u = 41 - b", "40 40")
	c.must("BEGIN; UPDATE orders SET buyer = (buyer + 1) % 3, n = NULL; UPDATE orders SET n = coalesce(n, -id); COMMIT")
	c.must("DELETE FROM buyers WHERE id > 0")
	c.want("SELECT string_agg(n::text, ' ' ORDER BY id) FROM orders WHERE n < 0", "-2 -5 -8 -11 -14")
	c.want("WITH gone AS (DELETE FROM lines WHERE u > 10 RETURNING b) SELECT sum(b)::text FROM gone", "465")
}

func TestAFilledTableFollowsItsTransaction(t *testing.T) {
	const sum = "SELECT sum(k)::text FROM made"
	e := startShop(t).Nodes[0].Engine()
	c, other := connect(t, e, "shop"), connect(t, e, "shop")
	c.must("BEGIN; CREATE TABLE made AS SELECT g AS k, g / 2 AS half FROM generate_series(1, 20) g")
	other.want(sum, "42P01")
	c.must("DELETE FROM made WHERE k > 10; SAVEPOINT s")
	c.want("ALTER TABLE made ADD PRIMARY KEY (half)", "23505")
	c.must("ROLLBACK TO s; ALTER TABLE made ADD PRIMARY KEY (k); SAVEPOINT s")
	c.want("INSERT INTO made VALUES (1, 0)", "23505")
	c.must("ROLLBACK TO s; ALTER TABLE made ALTER k TYPE bigint USING k + 1")
	c.want(sum, "65")
	c.must("ROLLBACK TO s; COMMIT")
	other.want("ALTER TABLE made ALTER k TYPE bigint USING half", "23505")
	other.want(sum, "55")
}

// Their commits share rounds.
func TestConcurrentChildrenOfOneParent(t *testing.T) {
	e := startShop(t).Nodes[0].Engine()
	c := connect(t, e, "shop")
	c.must(createOrders + "0) g")
	var commits sync.WaitGroup
	start := make(chan struct{})
	for i := range 12 {
		other := connect(t, e, "shop")
		other.must(fmt.Sprintf("BEGIN; INSERT INTO orders (code, buyer) VALUES (%d, 0)", i))
		commits.Go(func() {
			<-start
			if _, err := other.run("COMMIT"); err != nil {
				t.Error(err)
			}
		})
	}
	close(start)
	commits.Wait()
	c.want("SELECT count(*)::text FROM orders", "12")
	c.must("DELETE FROM buyers WHERE id = 0")
	c.want("SELECT count(*)::text FROM orders", "0")
}
