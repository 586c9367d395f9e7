package integration

import (
	"sync"
	"testing"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestLocksAndDeletedRanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	replay(t, "testdata/pgwire/locks.txt", openSchema(t))
}

func TestWritesByKey(t *testing.T) { replay(t, "testdata/pgwire/by_key.txt", schemaToCompare(t)) }

func TestAWriteNeverLocksARowThatFailsItsConditions(t *testing.T) {
	const tries = 500
	locker, writer := open(t), eval.Must(connectPostgreSQL(t, ""))
	says(t, locker, "CREATE SCHEMA sq", "CREATE SCHEMA")
	says(t, locker, "CREATE TABLE sq.jobs (k int PRIMARY KEY, n int NOT NULL)", "CREATE TABLE")
	says(t, locker, "INSERT INTO sq.jobs VALUES (1, 0)", "INSERT 0 1")
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() {
		for i := 0; i < tries && !t.Failed(); i++ {
			says(t, writer, "UPDATE sq.jobs SET n = 2 WHERE k = 1 AND n = 1", "UPDATE 0")
		}
	})
	for range tries {
		if _, err := locker.Exec(t.Context(), "SELECT n FROM sq.jobs WHERE k = 1 FOR UPDATE NOWAIT"); err != nil {
			t.Fatal(err)
		}
	}
}

// The partition's tombstone hides that of the row, which is no change for a transaction that inserts the row again.
func TestDeletingAPartitionSparesAnInsertOfADeletedRow(t *testing.T) {
	inserter, deleter := open(t), eval.Must(connectPostgreSQL(t, ""))
	says(t, inserter, "CREATE SCHEMA again", "CREATE SCHEMA")
	says(t, inserter, "CREATE TABLE again.t (p int, c int, PRIMARY KEY (p, c))", "CREATE TABLE")
	says(t, inserter, "INSERT INTO again.t VALUES (1, 1)", "INSERT 0 1")
	for _, level := range []string{"READ COMMITTED", "REPEATABLE READ"} {
		says(t, deleter, "DELETE FROM again.t WHERE p = 1 AND c = 1", "DELETE 1")
		says(t, inserter, "BEGIN ISOLATION LEVEL "+level, "BEGIN")
		says(t, inserter, "INSERT INTO again.t VALUES (1, 1)", "INSERT 0 1")
		says(t, deleter, "DELETE FROM again.t WHERE p = 1", "DELETE 0")
		says(t, inserter, "COMMIT", "COMMIT")
	}
	says(t, deleter, "DELETE FROM again.t WHERE p = 1", "DELETE 1")
}
