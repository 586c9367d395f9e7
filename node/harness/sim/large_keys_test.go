package sim

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

const (
	keysKeyspace = "many"
	keysTable    = keysKeyspace + ".keys"
	keyWriters   = 4
	keyInterval  = 400 * time.Millisecond // of each writer
)

// keyWriter inserts keys all the time, through any node, and later deletes some of them. The model has only a few
// partitions, whereas these keys reach all ranges of a large ring.
type keyWriter struct {
	inserts, deletes []*request // by key
	cancel           context.CancelFunc
	working          sync.WaitGroup
}

// startKeys creates the table, inserts some keys, and starts the writers.
func (c *largeCluster) startKeys(initial int) {
	c.ddl(model.Accept, "CREATE KEYSPACE %s WITH replication = %s", keysKeyspace, model.Replication{"east": 3}.CQL())
	c.ddl(model.Accept, "CREATE TABLE %s (k int PRIMARY KEY) WITH gc_grace_seconds = 0", keysTable)
	ctx, cancel := context.WithCancel(context.Background())
	c.keys = &keyWriter{cancel: cancel}
	for range initial {
		c.writeKey()
	}
	for i := range keyWriters {
		c.keys.working.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(keyInterval + time.Duration(i+1))
				c.writeKey()
			}
		})
	}
}

func (w *keyWriter) stop() {
	if w != nil {
		w.cancel()
		w.working.Wait()
	}
}

// writeKey inserts the next key, and may delete an old one. A key's timestamps come from one clock, as a driver's do.
func (c *largeCluster) writeKey() {
	w := c.keys
	write := func(q *request, format string, key int) {
		q.do(func() history.Outcome {
			s := history.Statement{
				CQL: fmt.Sprintf(format, keysTable, key), Level: consistency.Quorum, Timestamp: time.Now().UnixMicro(),
			}
			return c.nodes.all[c.anyNode()].client.Run(context.Background(), &s).Outcome
		})
	}
	key := len(w.inserts)
	w.inserts, w.deletes = append(w.inserts, &request{}), append(w.deletes, &request{})
	write(w.inserts[key], "INSERT INTO %s (k) VALUES (%d)", key)
	if old := key / 2; key%6 == 0 && !w.inserts[old].ended.IsZero() {
		write(w.deletes[old], "DELETE FROM %s WHERE k = %d", old)
	}
}

// checkKeys scans the keys. It must see each write that was acknowledged before it began.
func (c *largeCluster) checkKeys() {
	w, via, begun := c.keys, c.anyNode(), time.Now()
	found := map[string]int{}
	for _, row := range c.insist(via, nil, history.Statement{CQL: "SELECT k FROM " + keysTable, Level: consistency.Quorum}) {
		found[row]++
	}
	acknowledged := func(q *request) bool { return !q.ended.IsZero() && q.ended.Before(begun) && q.done() }
	count := 0
	for key, insert := range w.inserts {
		deletion, times := w.deletes[key], found[strconv.Itoa(key)]
		if times > 1 || times == 0 && acknowledged(insert) && !deletion.sent || times == 1 && acknowledged(deletion) {
			c.failf("wrong data", "node %d returns the key %d %d times; its insert is %v, and its deletion is %v",
				via, key, times, insert, deletion)
		}
		if acknowledged(insert) {
			count++
		}
	}
	if count < len(w.inserts)*9/10 {
		c.failf("unavailable", "only %d of %d inserts were acknowledged", count, len(w.inserts))
	}
	c.note("%d of %d inserts were acknowledged, and a scan is right", count, len(w.inserts))
}
