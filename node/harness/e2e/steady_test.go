package e2e

import (
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/query/wire"
)

var (
	steady   = flag.Duration("steady", 0, "how long TestSteadyQueue and TestSteadyPeer run; the TTL is a sixtieth of it")
	peer     = flag.String("peer", "", "`ADDRESS` of a node of Cassandra's, for TestSteadyPeer and TestOverloadPeer. They make and drop keyspaces of their own")
	peerData = flag.String("peer-data", "", "its data `FOLDER`, for TestSteadyPeer")
)

// tenth is what was seen in a tenth of the time: the most bytes, and the p99 of reads.
type tenth struct {
	held, disk int64
	p99        time.Duration
}

// TestSteadyQueue: a queue that is read from its head, and a table with a TTL, are at the end as large and as fast as after a tenth of the time, within a factor of two.
func TestSteadyQueue(t *testing.T) {
	if *steady < time.Minute {
		t.Skip("run it with -steady 1h")
	}
	c := newCluster(t, 3, map[string]string{"purge-interval": (*steady / 60).String()})
	start(t, c, c.Nodes...)
	seen := queueAndTTL(t, dial(t, c.Nodes[0]), func() (held, disk int64) {
		var s node.Space
		if err := c.Nodes[0].GetJSON(deadline(t, wait), "/v1/tables", &s); err != nil {
			t.Fatal(err)
		}
		a, b := s.Tables[0].Nodes[0], s.Tables[1].Nodes[0]
		return a.LiveBytes + a.WaitingBytes + b.LiveBytes + b.WaitingBytes, int64(a.DiskBytes + b.DiskBytes)
	})
	if first, last := seen[1], seen[9]; last.held > 2*first.held || last.disk > 2*first.disk || last.p99 > max(2*first.p99, 20*time.Millisecond) {
		t.Error("it has grown")
	}
}

// TestSteadyPeer prints the same figures of Cassandra.
func TestSteadyPeer(t *testing.T) {
	if *steady < time.Minute || *peer == "" || *peerData == "" {
		t.Skip("run it with -steady 1h -peer ADDRESS -peer-data FOLDER")
	}
	client := dialApp(t, *peer)
	defer exec1(t, client, "DROP KEYSPACE IF EXISTS nodedb_steady")
	queueAndTTL(t, client, func() (_, disk int64) {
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
func queueAndTTL(t *testing.T, client *wire.Client, size func() (held, disk int64)) (seen [10]tenth) {
	const queue, events, table = "nodedb_steady.queue", "nodedb_steady.events", " (k int, c int, v blob, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0"
	exec1(t, client, "CREATE KEYSPACE nodedb_steady"+simpleRF3, "CREATE TABLE "+queue+table, fmt.Sprintf("CREATE TABLE %s%s AND default_time_to_live = %.0f", events, table, (*steady/60).Seconds()))
	tick, random, value, i := time.Tick(10*time.Millisecond), rand.NewChaCha8([32]byte{}), make([]byte, 2000), 0
	for n := range seen {
		var reads []time.Duration
		s := &seen[n]
		for begun := time.Now(); time.Since(begun) < *steady/10; i++ {
			<-tick
			_, _ = random.Read(value)
			row := fmt.Sprintf(" (k, c, v) VALUES (%d, %d, 0x%x)", i%4, i, value)
			exec1(t, client, "INSERT INTO "+queue+row, "INSERT INTO "+events+row)
			asked := time.Now()
			exec1(t, client, fmt.Sprintf("SELECT c FROM %s WHERE k = %d LIMIT 1", queue, i%4))
			reads = append(reads, time.Since(asked))
			exec1(t, client, fmt.Sprintf("DELETE FROM %s WHERE k = %d AND c = %d", queue, i%4, i))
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
