package faults

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// shuffleKills is how many queries a kill has to interrupt in their shuffle.
func shuffleKills() int { return testscale.Count(2, 2, 50) }

const shuffledRows = 40_000

// shufflingQueries have one shuffle each, on columns that are no keys.
var shufflingQueries = []string{
	"SELECT a.id, b.id FROM ks.t a JOIN ks.t b ON a.x = b.y",
	"SELECT x, count(*), sum(id) FROM ks.t g GROUP BY x",
	"SELECT count(*), count(a.id), sum(b.id) FROM ks.t a FULL JOIN ks.t b ON a.x = b.y",
	"SELECT id, rank() OVER (PARTITION BY x ORDER BY id) FROM ks.t",
	"SELECT DISTINCT x, y % 2 FROM ks.t d",
	"SELECT id FROM ks.t a WHERE NOT EXISTS (SELECT 1 FROM ks.t b WHERE b.y = a.x)",
	"SELECT count(*), sum(a.id) FROM ks.t a JOIN ks.t b ON a.heavy = b.y",
}

// TestNodeKilledInShuffle asks node 0, which shuffles, and compares with node 1, which never does. A kill counts only
// if an attempt has failed because of it and a second one has given the answer.
func TestNodeKilledInShuffle(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, nil)
	asked := c.Nodes[0]
	asked.Flags = map[string]string{"sql-shuffle-rows": "10000"}
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, asked), "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE ks.t (id int PRIMARY KEY, x int, y int, heavy int)")
	e2e.Ask(t, asked, consistency.All, fmt.Sprintf("INSERT INTO ks.t (id, x, y, heavy) "+
		"SELECT n, n %% 30000, n + 5000, 6000 + n %% 5 / 4 * n FROM generate_series(1, %d) n", shuffledRows))
	var answers [][]string
	for _, text := range shufflingQueries {
		answers = append(answers, slices.Sorted(slices.Values(e2e.Ask(t, c.Nodes[1], consistency.One, text))))
	}
	if n := e2e.MetricOf(t, c.Nodes[1], "nodedb_sql_shuffles_total"); n != 0 {
		t.Fatalf("the expected answers took %v shuffles", n)
	}
	checkAllNodesWork(t, c)

	inside, kills := 0, 0
	for ; inside < shuffleKills(); kills++ {
		if kills == 2*shuffleKills()+10 {
			t.Fatalf("only %d of %d kills fell inside a shuffle", inside, kills)
		}
		n, victim := kills%len(shufflingQueries), c.Nodes[1+kills%2]
		level := []consistency.Level{consistency.One, consistency.Quorum}[kills/2%2]
		// The kill comes while the tables are read, or once the victim reads its first partition.
		sign := []string{"nodedb_sql_shuffles_active", "nodedb_sql_shuffle_read_bytes_total"}[kills%3/2]
		done, failed := e2e.MetricOf(t, asked, "nodedb_sql_shuffles_total"), e2e.MetricOf(t, asked, "nodedb_sql_shuffle_failures_total")
		got := killDuring(t, asked, victim, sign, level, shufflingQueries[n])
		if slices.Sort(got); !slices.Equal(got, answers[n]) {
			t.Fatalf("%s at %v: %s", shufflingQueries[n], level, localcluster.Difference(got, answers[n], true))
		}
		if more := e2e.MetricOf(t, asked, "nodedb_sql_shuffles_total") - done; more != 1 {
			t.Fatalf("%s at %v was answered by %v shuffles", shufflingQueries[n], level, more)
		}
		if e2e.MetricOf(t, asked, "nodedb_sql_shuffle_failures_total") > failed {
			inside++
		}
		e2e.Start(t, c, victim)
	}
	t.Logf("%d kills, %d of them inside a shuffle, and %[1]d right answers", kills, inside)
}

// killDuring runs a query, and kills the victim as soon as one of its metrics has risen.
func killDuring(t *testing.T, asked, victim *localcluster.Node, sign string, level consistency.Level, text string) (rows []string) {
	t.Helper()
	e2e.Eventually(t, func() string {
		return e2e.Not(e2e.MetricOf(t, victim, "nodedb_sql_shuffles_active") == 0, "the last shuffle is freed")
	})
	before, ended := e2e.MetricOf(t, victim, sign), make(chan error, 1)
	go func() {
		var err error
		rows, err = e2e.TryAsk(t, asked, level, text)
		ended <- err
	}()
	for len(ended) == 0 {
		if e2e.MetricOf(t, victim, sign) > before {
			break
		}
	}
	e2e.Kill(t, victim)
	if err := <-ended; err != nil {
		t.Fatalf("%s at %v: %v", text, level, err)
	}
	return rows
}

// checkAllNodesWork compares the nodes' CPU time for a join whose work is nearly all in comparing pairs of rows.
func checkAllNodesWork(t *testing.T, c *localcluster.Cluster) {
	const pairs = "SELECT count(*) FROM ks.t a JOIN ks.t b ON a.x % 200 = b.y % 200 AND a.id < b.x"
	used, all := make([]float64, len(c.Nodes)), 0.0
	for i, n := range c.Nodes {
		used[i] = -e2e.MetricOf(t, n, "process_cpu_seconds_total")
	}
	for range 3 {
		e2e.Ask(t, c.Nodes[0], consistency.One, pairs)
	}
	for i, n := range c.Nodes {
		used[i] += e2e.MetricOf(t, n, "process_cpu_seconds_total")
		all += used[i]
	}
	if t.Logf("CPU seconds of the nodes: %.2f", used); slices.Min(used) < all/8 {
		t.Errorf("a node has done less than an eighth of the work: %.2f", used)
	}
}
