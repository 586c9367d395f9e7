package sim

import (
	"fmt"
	"testing"
	"time"
)

// The queries of a sole node fall before, during and after each commit, and see every transfer that was acknowledged.
func TestQueriesByIndexBesideTheCommitsOfASoleNode(t *testing.T) {
	tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
		s.play(`CREATE SCHEMA pg
			SQL: CREATE TABLE pg.t (k int PRIMARY KEY, owner int, n int)
			SQL: CREATE INDEX ON pg.t (owner)
			SQL: INSERT INTO pg.t VALUES (1, 1, 0), (2, 2, 0)`)
		for i := range 6 {
			from := " FROM pg.t WHERE " + []string{"owner", "k"}[i%2] + " IN (1, 2)"
			writer, outcome := s.begin(0, "read committed"), make(chan string, 1)
			if _, err := writer.run("UPDATE pg.t SET n = n + 2 * k - 3"); err != nil {
				s.t.Fatal(err)
			}
			reader := s.begin(0, "read committed")
			go func() { outcome <- writer.outcomeOf("COMMIT") }()
			for ; len(outcome) == 0; time.Sleep(100 * time.Microsecond) {
				reader.want("SELECT sum(n)"+from, "0")
			}
			reader.want("SELECT max(n)"+from, fmt.Sprint(i+1))
			reader.close()
			writer.close()
		}
	})
}
