package measure

import (
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	peer     = flag.String("peer", "", "`ADDRESS` of a node of Cassandra's, for BenchmarkSteadyPeer. It makes and drops a keyspace there")
	peerData = flag.String("peer-data", "", "its data `FOLDER`, for BenchmarkSteadyPeer")
)

// steady is how long the load runs. The TTL is a sixtieth of it.
func steady() time.Duration { return testscale.Count(5*time.Minute, 5*time.Minute, time.Hour) }

// tenth is what was seen in a tenth of the time: the most bytes, and the p99 of reads.
type tenth struct {
	held, disk int64
	p99        time.Duration
}

// BenchmarkSteadyQueue: a queue that is read from its head, and a table with a TTL, are at the end as large and as fast as after a tenth of the time, within a factor of two.
func BenchmarkSteadyQueue(b *testing.B) {
	c := e2e.NewCluster(b, 3, map[string]string{"purge-interval": (steady() / 60).String()})
	e2e.Start(b, c, c.Nodes...)
	seen := queueAndTTL(b, e2e.Dial(b, c.Nodes[0]), func() (held, disk int64) {
		var s api.Space
		if err := c.Nodes[0].GetJSON(e2e.Deadline(b, e2e.Wait), "/v1/tables", &s); err != nil {
			b.Fatal(err)
		}
		x, y := s.Tables[0].Nodes[0], s.Tables[1].Nodes[0]
		return x.LiveBytes + x.WaitingBytes + y.LiveBytes + y.WaitingBytes, int64(x.DiskBytes + y.DiskBytes)
	})
	b.ReportMetric(float64(seen[9].disk)/float64(seen[1].disk), "disk-growth")
	b.ReportMetric(float64(seen[9].p99)/float64(seen[1].p99), "p99-growth")
	if first, last := seen[1], seen[9]; last.held > 2*first.held || last.disk > 2*first.disk || last.p99 > max(2*first.p99, 20*time.Millisecond) {
		missedTarget(b, "it has grown")
	}
}

// BenchmarkSteadyPeer prints the same figures of Cassandra.
func BenchmarkSteadyPeer(b *testing.B) {
	if *peer == "" || *peerData == "" {
		b.Skip("run it with -peer ADDRESS -peer-data FOLDER")
	}
	client := e2e.DialApp(b, *peer)
	defer e2e.Exec(b, client, "DROP KEYSPACE IF EXISTS nodedb_steady")
	queueAndTTL(b, client, func() (_, disk int64) {
		_ = filepath.Walk(filepath.Join(*peerData, "nodedb_steady"), func(_ string, f fs.FileInfo, err error) error {
			if err == nil && !f.IsDir() { // compactions remove files meanwhile
				disk += f.Size()
			}
			return nil
		})
		return 0, disk
	})
}

// queueAndTTL writes a hundred rows a second to each of two tables; of one it reads the head, and deletes it.
func queueAndTTL(t testing.TB, client *wire.Client, size func() (held, disk int64)) (seen [10]tenth) {
	const queue, events, table = "nodedb_steady.queue", "nodedb_steady.events", " (k int, c int, v blob, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0"
	e2e.Exec(t, client, "CREATE KEYSPACE nodedb_steady"+e2e.SimpleRF3, "CREATE TABLE "+queue+table, fmt.Sprintf("CREATE TABLE %s%s AND default_time_to_live = %.0f", events, table, (steady()/60).Seconds()))
	tick, random, value, i := time.Tick(10*time.Millisecond), rand.NewChaCha8([32]byte{}), make([]byte, 2000), 0
	for n := range seen {
		var reads []time.Duration
		s := &seen[n]
		for begun := time.Now(); time.Since(begun) < steady()/10; i++ {
			<-tick
			_, _ = random.Read(value)
			row := fmt.Sprintf(" (k, c, v) VALUES (%d, %d, 0x%x)", i%4, i, value)
			e2e.Exec(t, client, "INSERT INTO "+queue+row, "INSERT INTO "+events+row)
			asked := time.Now()
			e2e.Exec(t, client, fmt.Sprintf("SELECT c FROM %s WHERE k = %d LIMIT 1", queue, i%4))
			reads = append(reads, time.Since(asked))
			e2e.Exec(t, client, fmt.Sprintf("DELETE FROM %s WHERE k = %d AND c = %d", queue, i%4, i))
			if i%100 == 0 {
				held, disk := size()
				s.held, s.disk = max(s.held, held), max(s.disk, disk)
			}
		}
		slices.Sort(reads)
		s.p99 = reads[len(reads)*99/100]
		t.Logf("tenth %d: %d rows written; at most %d KiB held, %d KiB in files; reads: median %v, p99 %v", n+1, 2*i, s.held>>10, s.disk>>10, reads[len(reads)/2], s.p99)
	}
	return seen
}

// missedTarget notes that a measurement has missed its target. The benchmark doesn't fail, because the result depends on the
// machine, and go test prints no metrics of a benchmark that failed.
func missedTarget(b *testing.B, format string, args ...any) {
	b.Helper()
	b.Logf("TARGET MISSED: "+format, args...)
}
