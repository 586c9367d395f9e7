package sim

import (
	"fmt"
	"slices"
	"strings"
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

// A large COMMIT has no Paxos round to stamp it above what it has read. That of one partition has one.
func TestCommitWithoutRoundOverCellsOfTheFuture(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, mode := range []string{"off", "full"} {
		tell(t, 1, 1<<20, func(s story) {
			s.play(`CREATE KEYSPACE ahead WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}
				CREATE TABLE ahead.t (k int PRIMARY KEY, soon int, late int, v text)`)
			increment := func(column, rest, want, sum string) {
				t.Helper()
				err := s.planEarly(1, fmt.Sprintf("UPDATE ahead.t SET %s = %[1]s + 1%s", column, rest), true)()
				got := s.via(0, "SELECT sum("+column+") FROM ahead.t").Rows
				if !strings.Contains(fmt.Sprint(err), want) || !slices.Equal(got, []string{sum}) {
					t.Errorf("mode %s, column %s: %v and a sum of %v, want %s and %s", mode, column, err, got, want, sum)
				}
			}
			s.play("INSERT INTO ahead.t (k, soon, late) SELECT i, 0, 0 FROM generate_series(1, 200) AS i")
			soon := time.Now().Add(2 * time.Minute)
			s.play(fmt.Sprintf(`UPDATE ahead.t USING TIMESTAMP %d SET soon = 0 WHERE k = 1
				UPDATE ahead.t USING TIMESTAMP %d SET late = 0 WHERE k = 1
				ALTER TABLE ahead.t WITH transactional_mode = '%s'`, soon.UnixMicro(), soon.Add(time.Hour).UnixMicro(), mode))
			time.Sleep(time.Until(soon) - 9*time.Second)
			if mode == "full" { // on a plain table, such a transaction must stay in one partition
				const large = ", v = repeat('x', 90000)"
				increment("soon", large, "<nil>", "200")
				increment("late", large, "in the future", "0")
			}
			increment("late", " WHERE k = 1", "<nil>", "1")
		})
	}
}

func TestNewColumnsDefaultReachesRowsAboveALaterDeletion(t *testing.T) {
	tell(t, 1, 1<<20, func(s story) {
		ahead := time.Now().Add(time.Hour).UnixMicro()
		s.play(`CREATE KEYSPACE ahead WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}
			CREATE TABLE ahead.t (p int, c int, PRIMARY KEY (p, c))`)
		for p, rows := range []string{"", "AND c = 1", "AND c > 0"} {
			s.play(fmt.Sprintf(`DELETE FROM ahead.t USING TIMESTAMP %d WHERE p = %d %s
				INSERT INTO ahead.t (p, c) VALUES (%[2]d, 1) USING TIMESTAMP %[4]d`, ahead, p, rows, ahead+1))
		}
		s.play(chooseSQL + "ALTER TABLE ahead.t ADD COLUMN v int DEFAULT 7")
		if got := s.via(0, "SELECT v FROM ahead.t"); !slices.Equal(got.Rows, []string{"7", "7", "7"}) {
			t.Errorf("got %v, %v", got.Rows, got.Err)
		}
	})
}
