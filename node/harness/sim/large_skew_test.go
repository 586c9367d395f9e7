package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// A node whose clock is ahead writes a row. Each other node in turn then changes it in a large transaction. At least one of
// them is not the row's replica, and so has not heard of that clock.
func TestLargeTransactionOverwritesRowsOfAFasterClock(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, c := range []struct{ statement, rows string }{
		{"UPDATE skewed.t SET n = 0, v = repeat('x', 90000)", "200"},
		{"DELETE FROM skewed.t", "4200"},
	} {
		tell(t, 3, 1<<20, func(s story) {
			s.play(`CREATE KEYSPACE skewed WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}
				CREATE TABLE skewed.t (k int PRIMARY KEY, n int, v text) WITH transactional_mode = 'full'`)
			run := func(node int, text string) []string {
				r := s.via(node, chooseSQL+text)
				if r.Err != nil {
					t.Fatalf("%s: %v", text, r.Err)
				}
				return r.Rows
			}
			for node := 1; node <= 2; node++ {
				run(node, "INSERT INTO skewed.t (k, n) SELECT i, 0 FROM generate_series(1, "+c.rows+") AS i ON CONFLICT DO NOTHING")
				s.machines[0].skew.Store(int64(4 * time.Second))
				time.Sleep(30 * time.Second)
				run(0, "UPDATE skewed.t SET n = 1 WHERE k = 1")
				run(node, c.statement)
				if got := run(node, "SELECT count(*) FROM skewed.t WHERE n = 1"); !slices.Equal(got, []string{"0"}) {
					t.Errorf("%s through node %d has left %v rows unchanged", c.statement, node, got)
				}
			}
		})
	}
}
