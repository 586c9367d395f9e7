package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node"
)

var steady = flag.Duration("steady", 0, "how long TestSteadyQueue runs; TTL and grace are a sixtieth of it")

// TestSteadyQueue: a queue that is read from its head, and a table with a TTL, are at the end as large and as fast as after a tenth of the time, within a factor of two.
func TestSteadyQueue(t *testing.T) {
	if *steady < time.Minute {
		t.Skip("run it with -steady 1h")
	}
	life := *steady / 60
	c := newCluster(t, 3, map[string]string{"purge-interval": life.String()})
	start(t, c, c.Nodes...)
	client, table := dial(t, c.Nodes[0]), "(k int, c int, v blob, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0"
	exec1(t, client, "CREATE KEYSPACE k"+simpleRF3, "CREATE TABLE k.queue "+table, fmt.Sprintf("CREATE TABLE k.events %s AND default_time_to_live = %.0f", table, life.Seconds()))
	var p99 [10]time.Duration
	var held, disk [10]int64
	tick, random, value := time.Tick(10*time.Millisecond), rand.NewChaCha8([32]byte{}), make([]byte, 2000)
	for i, tenth := 0, 0; tenth < 10; tenth++ {
		var reads []time.Duration
		for begun := time.Now(); time.Since(begun) < *steady/10; i++ {
			<-tick
			_, _ = random.Read(value)
			row := fmt.Sprintf(" (k, c, v) VALUES (%d, %d, 0x%x)", i%4, i, value)
			exec1(t, client, "INSERT INTO k.queue"+row, "INSERT INTO k.events"+row)
			asked := time.Now()
			exec1(t, client, fmt.Sprintf("SELECT c FROM k.queue WHERE k = %d LIMIT 1", i%4))
			reads = append(reads, time.Since(asked))
			exec1(t, client, fmt.Sprintf("DELETE FROM k.queue WHERE k = %d AND c = %d", i%4, i))
			if i%100 == 0 {
				var s node.Space
				if err := c.Nodes[0].GetJSON(deadline(t, wait), "/v1/tables", &s); err != nil {
					t.Fatal(err)
				}
				a, b := s.Tables[0].Nodes[0], s.Tables[1].Nodes[0]
				held[tenth], disk[tenth] = max(held[tenth], a.LiveBytes+a.WaitingBytes+b.LiveBytes+b.WaitingBytes), max(disk[tenth], int64(a.DiskBytes+b.DiskBytes))
			}
		}
		slices.Sort(reads)
		p99[tenth] = reads[len(reads)*99/100]
		t.Logf("tenth %d: %d rows written; at most %d KiB held, %d KiB in files; p99 of reads %v", tenth+1, 2*i, held[tenth]>>10, disk[tenth]>>10, p99[tenth])
	}
	if held[9] > 2*held[1] || disk[9] > 2*disk[1] || p99[9] > max(2*p99[1], 20*time.Millisecond) {
		t.Error("it has grown")
	}
}
