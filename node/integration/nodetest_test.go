package integration

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/nodedb/nodedb/node/nodetest"
)

// TestOrders is the example of docs/developing/testing.md.
func TestOrders(t *testing.T) {
	t.Parallel()
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE shop;
		CREATE TABLE shop.orders (id int PRIMARY KEY, item text);
		INSERT INTO shop.orders (id, item) VALUES (1, 'tea')`)

	session, err := gocql.NewCluster(db.Hosts()...).CreateSession()
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()

	var item string
	if err := session.Query("SELECT item FROM shop.orders WHERE id = ?", 1).Scan(&item); err != nil || item != "tea" {
		t.Fatal(item, err)
	}
}

func TestTheManualShowsTestOrders(t *testing.T) {
	page, err := os.ReadFile("../../docs/developing/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("nodetest_test.go")
	if err != nil {
		t.Fatal(err)
	}
	_, example, found := strings.Cut(string(page), "```go\n")
	example, _, _ = strings.Cut(example, "```")
	if !found || !strings.Contains(string(source), example) {
		t.Errorf("the page's example differs from TestOrders:\n%s", example)
	}
}

func TestParallelClustersShareNothing(t *testing.T) {
	for i, nodes := range []int{1, 1, 3, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			db := nodetest.Start(t, nodetest.Nodes(nodes), nodetest.Setting("cluster_name", "the same"))
			db.Exec(fmt.Sprintf(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d};
				USE k; CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t (k) VALUES (%d);`, nodes, i))
			session, err := gocql.NewCluster(db.Hosts()[nodes-1]).CreateSession()
			if err != nil {
				t.Fatal(err)
			}
			defer session.Close()
			var count, k int
			err = session.Query("SELECT count(*), max(k) FROM k.t").Consistency(gocql.All).Scan(&count, &k)
			if err != nil || count != 1 || k != i || len(session.GetHosts()) != nodes {
				t.Errorf("%d rows up to %d on %d hosts: %v", count, k, len(session.GetHosts()), err)
			}
			answer, err := http.Get(db.URL() + "/readyz")
			if err != nil || answer.Body.Close() != nil || answer.StatusCode != http.StatusOK {
				t.Error(answer, err)
			}
		})
	}
}

// BenchmarkStart measures the start of one node, without its stop. The target is 100 ms.
func BenchmarkStart(b *testing.B) {
	var took []time.Duration
	for b.Loop() {
		begun := time.Now()
		nodetest.Start(b)
		took = append(took, time.Since(begun))
	}
	b.ReportMetric(slices.Min(took).Seconds()*1000, "best-ms")
}
