package integration

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestNoImportWritesAfterFinish(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	from.Exec("CREATE KEYSPACE s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; " +
		"CREATE TABLE s.t (k int PRIMARY KEY, n counter); UPDATE s.t SET n = n + 1 WHERE k = 1")
	o := migrate.Options{
		From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}, Counters: true, IgnoreLocalWrites: true,
	}
	run := func(o migrate.Options) migrate.Summary {
		t.Helper()
		summary, err := migrate.Run(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		return summary
	}
	follow, finish, verify := o, o, o
	follow.Follow, finish.Finish, verify.Verify = true, true, true
	follow.Passed = func(s migrate.Summary) {
		if s.Passes > 1 {
			t.Fatal("the import follows its source after it was finished")
		}
		run(finish)
		to.Exec("UPDATE s.t SET n = n + 1 WHERE k = 1")
	}
	var again string
	for _, refused := range []migrate.Options{follow, o} {
		_, err := migrate.Run(t.Context(), refused)
		if !errors.Is(err, migrate.ErrFinished) {
			t.Fatalf("the import ends with %v", err)
		}
		_, again, _ = strings.Cut(err.Error(), "again with: ")
	}
	if run(verify).Different != 1 {
		t.Error("the application's increment was undone")
	}
	to.Exec(again)
	if run(o); run(verify).Different != 0 {
		t.Error("the error's statement does not allow another import")
	}
}

func TestImportKeepsTheLifetimesOfRows(t *testing.T) {
	t.Parallel()
	from, to := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	from.Exec("CREATE KEYSPACE s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; " +
		"CREATE TABLE s.t (k int PRIMARY KEY, v int)")
	differences := func(verify bool) []migrate.Difference {
		summary, err := migrate.Run(t.Context(), migrate.Options{
			From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}, Verify: verify,
		})
		if err != nil {
			t.Fatal(err)
		}
		return summary.Examples
	}
	for pass, writes := range []string{
		`INSERT INTO s.t (k) VALUES (1) USING TTL 1000; UPDATE s.t USING TTL 1000 SET v = 1 WHERE k = 2;
		INSERT INTO s.t (k) VALUES (3); UPDATE s.t USING TTL 1000 SET v = 1 WHERE k = 3`,
		`INSERT INTO s.t (k) VALUES (1) USING TTL 5000; INSERT INTO s.t (k) VALUES (2);
		DELETE FROM s.t WHERE k = 3; UPDATE s.t USING TTL 1000 SET v = 1 WHERE k = 3`,
		"DELETE FROM s.t WHERE k IN (1, 2, 3)",
	} {
		if from.Exec(writes); pass > 0 && len(differences(true)) != 3 {
			t.Errorf("before pass %d, not all rows differ", pass)
		}
		differences(false)
		if left := differences(true); len(left) > 0 {
			t.Errorf("after pass %d: %v", pass, left)
		}
	}
}
