package clients

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Replicas plan a query from its text and keep the plan. They must use the session of the client that asks now.
func TestReplicasFollowTheSession(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, ctx := e2e.NewCluster(t, 2, nil), e2e.Deadline(t, time.Minute)
	c.Nodes[0].Flags = map[string]string{"postgres-port": "15433"}
	e2e.Start(t, c, c.Nodes...)
	const replication = " WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE a"+replication, "CREATE KEYSPACE b"+replication,
		"CREATE TABLE b.t (k int PRIMARY KEY, at timestamp)",
		"INSERT INTO b.t (k, at) SELECT n, '2024-01-01 23:00:00+00' FROM generate_series(1, 100) AS g (n)")
	for _, user := range []string{"ann", "bob"} {
		conn, err := pgconn.Connect(ctx, "port=15433 sslmode=disable search_path=a,b host="+c.Nodes[0].IP+" user="+user)
		if err != nil {
			t.Fatal(err)
		}
		run := func(statement string) string {
			results, err := conn.Exec(ctx, statement).ReadAll()
			if e, ok := errors.AsType[*pgconn.PgError](err); ok {
				return e.Code
			} else if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprintf("%s", results[0].Rows)
		}
		count := func(where string, holds bool) {
			t.Helper()
			query := "SELECT count(*) FROM t WHERE " + where
			if got, want := run(query), map[bool]string{true: "[[100]]", false: "[[0]]"}[holds]; got != want {
				t.Errorf("%s: got %s, want %s", query, got, want)
			}
			plan := run("EXPLAIN ANALYZE " + query)
			if !strings.Contains(plan, " 0 retried") || strings.Contains(plan, " 0 of them on other nodes") {
				t.Errorf("%s: the other node did not run its part: %s", query, plan)
			}
		}
		count("k < 0 OR current_user = 'ann'", user == "ann")
		for _, zone := range []string{"UTC", "Asia/Tokyo"} {
			run("SET TIME ZONE '" + zone + "'; SET app.zone = '" + zone + "'")
			count("k < 0 OR current_setting('app.zone') = 'UTC'", zone == "UTC")
			count("extract(day FROM at) = 1", zone == "UTC")
		}
		for k := range 8 { // some of these rows are on the other node
			if got := run(fmt.Sprintf("SELECT count(*) FROM t WHERE 1 / (k - %d) = 0", k+1)); got != "22012" {
				t.Errorf("a division by zero gives %s", got)
			}
		}
		if err := conn.Close(ctx); err != nil {
			t.Error(err)
		}
	}
}

func TestBackupKeepsSCRAMVerifiers(t *testing.T) {
	testscale.Require(t, testscale.CI)
	source, target, destination := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0], t.TempDir()
	e2e.Exec(t, e2e.Dial(t, source), "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (k int PRIMARY KEY)", "CREATE ROLE ann WITH PASSWORD = 'secret' AND LOGIN = true")
	e2e.Operate(t, 0, "", "backup", destination, e2e.HostFlag(source))
	e2e.Operate(t, 0, "Restored", "restore", destination, "--roles", e2e.HostFlag(target))
	ctx := e2e.Deadline(t, time.Minute)
	target.Flags = map[string]string{"authenticator": "PasswordAuthenticator", "postgres-port": "15434"}
	if err := errors.Join(target.Drain(), target.Start(ctx)); err != nil {
		t.Fatal(err)
	}
	conn, err := pgconn.Connect(ctx, "port=15434 sslmode=disable user=ann password=secret require_auth=scram-sha-256 host="+target.IP)
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.Close(ctx); err != nil {
		t.Error(err)
	}
}
