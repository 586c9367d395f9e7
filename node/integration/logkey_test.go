package integration

import (
	"sync"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// Rows that arrive in one millisecond differ only by log_sequence, whichever connection and language they come by.
func TestConnectionsNeverMakeTheSameLogKey(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE k.log (n int) WITH series = {}`)
	const insert = "INSERT INTO k.log (arrival, n) VALUES ('2020-01-01', 1) "
	var writers sync.WaitGroup
	for _, step := range [][2]string{
		{insert, "[]"},
		{"BEGIN UNLOGGED BATCH " + insert + insert + "APPLY BATCH", "[]"},
		{"INSERT INTO k.log (arrival, n) SELECT timestamp '2020-01-01', i FROM generate_series(1, 97) i", "[97]"},
	} {
		for range 3 {
			c := dial(t, db.Hosts()[0], false)
			writers.Go(func() {
				for range 20 {
					expectAnswers(t, c, [][2]string{step})
				}
			})
		}
	}
	writers.Wait()
	expectAnswers(t, dial(t, db.Hosts()[0], false), [][2]string{
		{"SELECT count(*), count(DISTINCT log_sequence), count(DISTINCT arrival) FROM k.log", "[6000|6000|1]"},
	})
}
