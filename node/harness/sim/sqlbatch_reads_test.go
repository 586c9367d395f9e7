package sim

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/query/transaction"
)

// Each query gives the same rows before the batch is published as afterwards.
func TestStatementsSeeAnUnpublishedBatch(t *testing.T) {
	queries := []string{
		"SELECT k, n FROM pg.t ORDER BY k",
		"SELECT count(*), sum(n), max(u) FROM pg.t",
		"SELECT u, n FROM pg.t WHERE k IN (1, 2, 3, 100) ORDER BY k",
		"SELECT k FROM pg.t WHERE u = 33",
		"SELECT k FROM pg.t WHERE u = 3",
		"SELECT k, u FROM pg.t WHERE parent = 1 AND n = 7 ORDER BY k",
		"SELECT k FROM pg.t WHERE parent = 1 AND n = 0 ORDER BY k",
		"SELECT u FROM pg.t ORDER BY u DESC LIMIT 3",
		"SELECT c, n FROM pg.wide WHERE k = 1 ORDER BY c",
		"SELECT c FROM pg.wide WHERE k = 1 AND c < 9 ORDER BY c DESC LIMIT 5",
		"SELECT t.k, w.n FROM pg.t JOIN pg.wide w ON w.c = t.k ORDER BY 1",
	}
	tellBatches(t, func(s story) {
		s.play(`SQL: CREATE INDEX ON pg.t (parent, n)
			SQL: INSERT INTO pg.t VALUES (0, 0, 2, 0)
			SQL: INSERT INTO pg.wide VALUES (1, 1, 0), (1, 2, 0)
			SQL: ` + insertSix(1))
		c := s.openBatch(insertSix(100), "UPDATE pg.t SET n = 7 WHERE k IN (1, 101)", "DELETE FROM pg.t WHERE k = 2")
		defer c.close()
		c.session.Transaction.Savepoint() // It begins a second layer.
		c.want("UPDATE pg.t SET u = 11 * k WHERE k IN (1, 3)", "2")
		c.want("INSERT INTO pg.wide SELECT 1, i, i FROM generate_series(3, 12) AS i", "10")
		c.want("DELETE FROM pg.wide WHERE k = 1 AND c = 2", "1")
		var early []string
		s.interrupted(atCommitted, func() { c.want("COMMIT", "") }, func() {
			s.beside(chooseSQL+"UPDATE pg.t SET n = 5 WHERE parent = 2 RETURNING n", false, "[5]")()
			for _, text := range queries {
				r := s.via(1, chooseSQL+text)
				early = append(early, fmt.Sprint(r.Rows, r.Err))
			}
		})
		for i, text := range queries {
			if r := s.via(1, chooseSQL+text); r.Err != nil || early[i] != fmt.Sprint(r.Rows, r.Err) {
				t.Errorf("%s: first %s, and then %v %v", text, early[i], r.Rows, r.Err)
			}
		}
	})
}

// Each of the other writers would get past the row locks, and so fail the batch's COMMIT.
func TestBatchLocksATableThatRowLocksDoNotProtect(t *testing.T) {
	tellBatches(t, func(s story) {
		s.play(`CREATE TABLE pg.statics (k int, c int, s int STATIC, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'
			SQL: INSERT INTO pg.wide VALUES (1, 1, 0)`)
		outlasts := func(other string, statements ...string) {
			c := s.openBatch(statements...)
			defer c.close()
			check := s.beside(other, true, "<nil>")
			c.want("COMMIT", "")
			check()
		}
		const deleteRange, update = "DELETE FROM pg.wide WHERE k = 1", "UPDATE pg.t SET n = n + 1"
		outlasts(chooseSQL+"INSERT INTO pg.wide VALUES (1, 2, 0)", deleteRange, insertSix(1))
		outlasts(chooseSQL+"INSERT INTO pg.wide VALUES (1, 3, 0)", insertSix(11), deleteRange)
		outlasts(chooseSQL+"INSERT INTO pg.statics (k, c, s) VALUES (1, 2, 3)",
			"INSERT INTO pg.statics (k, c) SELECT i, 1 FROM generate_series(1, 6) AS i", update)

		c := s.openBatch(update)
		s.play("UPDATE pg.t SET n = 10 WHERE k = 1")
		if _, err := c.run("COMMIT"); !transaction.IsConflict(err) {
			t.Errorf("COMMIT after a write of CQL: %v", err)
		}
		c.close()
		outlasts("UPDATE pg.t SET n = 20 WHERE k = 1", update)
	})
}
