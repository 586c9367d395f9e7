package integration

import (
	"context"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// shrinkRounds makes transactions of more than four partitions large. The test must not be parallel.
func shrinkRounds(t *testing.T) {
	before := transaction.MaxRoundPartitions
	transaction.MaxRoundPartitions = 4
	t.Cleanup(func() { transaction.MaxRoundPartitions = before })
}

func TestATransactionThatBecomesLargeInItsRetryKeepsTheRows(t *testing.T) {
	shrinkRounds(t)
	e := startShop(t).Nodes[0].Engine()
	c, other := connect(t, e, "shop"), connect(t, e, "shop")
	c.must(`CREATE TABLE originals (id int PRIMARY KEY); CREATE TABLE copies (id int PRIMARY KEY);
		INSERT INTO originals VALUES (1); SET default_transaction_isolation = 'serializable'`)
	c.Last = false
	if _, err := c.run("WITH copied AS (INSERT INTO copies SELECT id FROM originals) SELECT 'done'"); err != nil {
		t.Fatal(err)
	}
	other.must("INSERT INTO originals VALUES (2), (3), (4); INSERT INTO originals VALUES (5), (6), (7)") // neither is large
	if err := c.Finish(t.Context()); err != nil {
		t.Fatal(err)
	}
	other.want("SELECT count(*)::text FROM copies", "7")
}

// A small transaction would spill its rows, so that the query sees them.
func TestALargeTransactionDoesNotSpill(t *testing.T) {
	shrinkRounds(t)
	c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "")
	c.must(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE SCHEMA s;
		BEGIN; CREATE TABLE s.t (k int PRIMARY KEY); INSERT INTO s.t SELECT generate_series(1, 10); SAVEPOINT loaded`)
	c.want("CREATE TABLE ks.u PRIMARY KEY (k) AS SELECT k FROM s.t", "55006")
	c.must("ROLLBACK TO loaded; COMMIT")
	c.want("SELECT count(*)::text FROM s.t", "10")
}

// The publication waits for the statements, so they must not wait for it.
func TestOtherRowsAreFoundByUniqueValueDuringALargeCommit(t *testing.T) {
	shrinkRounds(t)
	e := startShop(t).Nodes[0].Engine()
	c, other := connect(t, e, "shop"), connect(t, e, "shop")
	c.must(`CREATE TABLE codes (id int PRIMARY KEY, code int UNIQUE, note text); INSERT INTO codes VALUES (0, 0);
		BEGIN; INSERT INTO codes SELECT i, i FROM generate_series(1, 10) AS i`)
	disable, err := fault.Enable("draft/rows-committed", func() error {
		other.must("UPDATE codes SET note = 'found' WHERE code = 0")
		other.want("SELECT note FROM codes WHERE code = 0", "found")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer disable()
	c.must("COMMIT")
	c.want("SELECT count(note)::text FROM codes", "1")
}

func TestOtherRowsOfALockedTableAreReadDuringALargeCommit(t *testing.T) {
	shrinkRounds(t)
	e := startShop(t).Nodes[0].Engine()
	c, other := connect(t, e, "shop"), connect(t, e, "shop")
	c.must(`CREATE TABLE codes (id int PRIMARY KEY, code int UNIQUE); INSERT INTO codes VALUES (0, 0), (-1, -1), (-2, -2)`)
	c.must(`BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO codes SELECT i, i FROM generate_series(1, 10) AS i;
		UPDATE codes SET code = 20 WHERE id = -2`)
	disable, err := fault.Enable("draft/rows-committed", func() error {
		other.want("SELECT code::text FROM codes WHERE id = 0", "0")
		other.want("SELECT id::text FROM codes WHERE code = -1", "-1")
		other.want("SELECT count(*)::text FROM codes WHERE id IN (0, -1, 11)", "2")
		for _, committed := range []string{"id = 1", "id = -2", "code = 20", "code = -2", "id IN (0, 1)", "true"} {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
			if _, err := other.runUnder(ctx, "SELECT count(*) FROM codes WHERE "+committed); err == nil || ctx.Err() == nil {
				t.Errorf("WHERE %s has not waited for the rows: %v", committed, err)
			}
			cancel()
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer disable()
	c.must("COMMIT")
	c.want("SELECT count(*)::text FROM codes", "13")
}

// beginReceipts begins a large SERIALIZABLE transaction that has read the number of the open batch.
func beginReceipts(t *testing.T) (c, other *client) {
	shrinkRounds(t)
	e := startShop(t).Nodes[0].Engine()
	c, other = connect(t, e, "shop"), connect(t, e, "shop")
	c.must(`CREATE TABLE control (k int PRIMARY KEY, batch int); INSERT INTO control VALUES (1, 1);
		CREATE TABLE receipts (k int PRIMARY KEY, batch int, body text)`)
	c.must(`BEGIN ISOLATION LEVEL SERIALIZABLE;
		INSERT INTO receipts SELECT i, batch, repeat('x', 250000) FROM control, generate_series(1, 10) AS i WHERE k = 1`)
	return c, other
}

// commitBeside commits, and runs a function at a fault point.
func commitBeside(t *testing.T, c *client, point, want string, beside func()) {
	hit := false
	disable, err := fault.Enable(point, func() error {
		beside()
		hit = true
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer disable()
	if c.want("COMMIT", want); !hit {
		t.Errorf("the commit has not passed %s", point)
	}
}

func TestALargeCommitValidatesAfterItHasPreparedItsFiles(t *testing.T) {
	c, other := beginReceipts(t)
	commitBeside(t, c, "draft/files-prepared", "40001", func() {
		other.must("BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE control SET batch = 2 WHERE k = 1; COMMIT")
		other.want("SELECT count(*)::text FROM receipts", "0")
	})
	other.want("SELECT count(*)::text FROM receipts", "0")
}

// Otherwise a transaction could see a batch that was closed after the validation, and not its receipts.
func TestSnapshotsOfTransactionsWaitWhileALargeCommitValidates(t *testing.T) {
	for _, also := range []string{"SELECT 1", "ALTER TABLE receipts ADD note text; ALTER TABLE receipts RENAME body TO text",
		"TRUNCATE control; CREATE UNIQUE INDEX ON receipts (batch, k)"} {
		c, other := beginReceipts(t)
		c.must(also)
		other.must("CREATE TABLE unrelated (k int PRIMARY KEY)")
		commitBeside(t, c, "transaction/rows-validated", "COMMIT", func() {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
			defer cancel()
			other.must("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY")
			if _, err := other.runUnder(ctx, "SELECT * FROM unrelated"); err == nil || ctx.Err() == nil {
				t.Errorf("after %s, the snapshot has not waited: %v", also, err)
			}
			other.must("ROLLBACK")
		})
		other.want("SELECT count(*)::text FROM receipts", "10")
	}
}
