package nodetest_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
)

func TestNoImportWritesAfterFinish(t *testing.T) {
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
