package integration

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// The commits share rounds, whose pages stop at the large row.
func TestConcurrentCommitsOfALargeRowLoseNoUpdate(t *testing.T) {
	e := nodetest.Start(t).Nodes[0].Engine()
	c := connect(t, e, "")
	c.must(createKeyspace + "CREATE TABLE ks.t (k int, c int, n int, v text, PRIMARY KEY (k, c))")
	var clients []*client
	for key := range 3 {
		c.must(fmt.Sprintf("INSERT INTO ks.t (k, c, n, v) VALUES (0, %d, 0, '%s')", key, strings.Repeat("x", 1100_000)))
	}
	for i := range 9 {
		clients = append(clients, connect(t, e, ""))
		clients[i].must(fmt.Sprint("BEGIN; UPDATE ks.t SET n = n * 1 + 1 WHERE k = 0 AND c = ", i%3))
	}
	var commits sync.WaitGroup
	var committed atomic.Int32
	for _, other := range clients {
		commits.Go(func() {
			if _, err := other.run("COMMIT"); err == nil {
				committed.Add(1)
			}
		})
	}
	if commits.Wait(); committed.Load() < 3 {
		t.Errorf("%d transactions have committed, want at least one for each row", committed.Load())
	}
	c.want("SELECT sum(n)::text FROM ks.t WHERE k = 0", fmt.Sprint(committed.Load()))
}
