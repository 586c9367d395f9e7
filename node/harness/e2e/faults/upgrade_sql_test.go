package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

// During a rolling upgrade, every node answers queries, and with the meaning that its own release gives a function.
func TestQueriesDuringUpgrade(t *testing.T) {
	if *upgradeFrom == "" {
		t.Skip("needs -upgrade-from")
	}
	c, ctx := e2e.NewCluster(t, 3, map[string]string{"postgres-port": "15432"}), e2e.Deadline(t, 2*time.Minute)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ask := func(n *localcluster.Node, query string) (got string) {
		t.Helper()
		conn, err := pgx.Connect(ctx, "user=u port=15432 dbname=ks sslmode=disable host="+n.IP)
		must(err)
		defer func() { must(conn.Close(ctx)) }()
		must(conn.QueryRow(ctx, query).Scan(&got))
		return got
	}
	c.Binary = *upgradeFrom
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, d decimal)", "CREATE TABLE ks.u (k int PRIMARY KEY)",
		"INSERT INTO ks.t (k, d) SELECT n, 0.3 FROM generate_series(1, 20000) AS g (n)", "INSERT INTO ks.u (k) SELECT k FROM ks.t")
	c.Binary = e2e.Binary()
	for i, upgraded := range c.Nodes {
		must(upgraded.Drain())
		must(upgraded.Start(ctx))
		for _, n := range c.Nodes {
			must(n.Await(ctx, func(s api.Status) bool {
				return !slices.ContainsFunc(s.Nodes, func(r api.RingNode) bool { return r.State != "up" })
			}))
		}
		for _, n := range c.Nodes {
			each := ask(n, "SELECT floor(0.3 / 0.1)::int::text")
			for _, from := range []string{"t", "t JOIN u USING (k)", "t JOIN (SELECT 1 AS one) s ON k >= one"} {
				query := fmt.Sprintf("SELECT count(*)::text FROM %s WHERE floor(d / 0.1) = %s", from, each)
				if got := ask(n, query); got != "20000" {
					t.Errorf("%d upgraded, through %s: %s: got %s", i+1, n.Address, query, got)
				}
			}
			t.Logf("%d upgraded, through %s: floor(0.3 / 0.1) is %s", i+1, n.Address, each)
		}
		role := "r" + e2e.Itoa(i) // a password can be set at each step
		e2e.Exec(t, e2e.Dial(t, upgraded), "CREATE ROLE "+role+" WITH PASSWORD = 'secret' AND LOGIN = true")
		for _, n := range c.Nodes {
			hash := ask(n, "SELECT salted_hash FROM system_auth.roles WHERE role = '"+role+"'")
			if !strings.HasPrefix(hash, "$2a$") || len(hash) != 60 {
				t.Errorf("%s on %s has the hash %q", role, n.Address, hash)
			}
		}
	}
}
