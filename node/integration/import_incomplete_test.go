package integration

import (
	"context"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The rows outnumber the confirmed differences and the suspects that fit into memory together.
func TestVerifyOnlyCountsMassesOfDifferences(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	m := startFollowedMove(t, `CREATE TABLE s.t (k int PRIMARY KEY, v int);
		INSERT INTO s.t (k, v) SELECT i, i FROM generate_series(1, 18000) i`)
	m.run(migrate.Options{SchemaOnly: true})
	s := m.run(migrate.Options{Verify: true})
	if m.wantText(s.Notes, "read only once"); s.Different != 18000 {
		t.Errorf("%d rows differ, want 18000", s.Different)
	}
}

func TestCorrectionWaitsForTheCopy(t *testing.T) {
	m := startFollowedMove(t, "CREATE TABLE s.a (k int PRIMARY KEY, v int); INSERT INTO s.a (k, v) VALUES (1, 1)")
	m.run(migrate.Options{SchemaOnly: true})
	dual, correct := migrate.Options{DualWrites: true, WriteDelay: 1}, migrate.Options{Verify: true, Correct: true, WriteDelay: 1}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	interrupted := dual
	interrupted.Announce = func(string) { interrupt() }
	if _, err := m.try(ctx, interrupted); err == nil {
		t.Fatal("the copy was not interrupted")
	}
	_, err := m.try(t.Context(), correct)
	m.wantText(err, "Resume the import with --dual-writes")
	m.run(dual)
	m.run(correct)
}

func TestImportWarnsOfOneReplica(t *testing.T) {
	t.Parallel()
	m := followedMove{t, nodetest.Start(t), nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("cluster_name", "other"))}
	m.from.Exec(`CREATE KEYSPACE s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE s.t (k int PRIMARY KEY)`)
	m.wantText(m.run(migrate.Options{SchemaOnly: true}).Notes, "ALTER KEYSPACE s WITH auto_replication = true")
}
