package integration

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A replica misses a write to b, and takes one to a. It may be the only one of a later quorum that has the new a, so
// its entry needs the right b.
func TestAWriteBringsAllColumnsOfAnIndexToItsReplicas(t *testing.T) {
	nodes := replicas(startSQL(t, 3, 3))
	c := nodes[2]
	c.params.Level = consistency.All
	c.must("CREATE SCHEMA app")
	c.session.Keyspace = "app"
	c.must("CREATE TABLE t (k int PRIMARY KEY, a int, b int)")
	c.must("CREATE TABLE truth (k int PRIMARY KEY, a int, b int)")
	c.must("CREATE INDEX ON t (a, b)")
	cases := []struct{ missed, using, b string }{
		{"UPDATE truth USING TIMESTAMP 200 AND UPSERT SET b = 2 WHERE k = %d", "", "2"},
		{"UPDATE truth USING TIMESTAMP 200 AND UPSERT SET b = 2 WHERE k = %d", "USING TIMESTAMP 300 AND UPSERT", "2"},
		{"DELETE b FROM truth USING TIMESTAMP 200 WHERE k = %d", "USING TIMESTAMP 300 AND UPSERT", ""},
		{"DELETE FROM truth USING TIMESTAMP 200 WHERE k = %d", "USING TIMESTAMP 300 AND UPSERT", ""},
	}
	for k, test := range cases {
		c.must("INSERT INTO t (k, a, b) VALUES (%d, 1, 1) USING TIMESTAMP 100", k)
		c.must(test.missed, k)
		nodes.deliver(c.stored("truth", k), 0, 1)
	}
	c.params.Level = consistency.Quorum
	nodes[0].stop()
	table, _ := c.Engine().SQL().Cluster.View().Catalog.Table("app", "t")
	b, _ := table.Column("b")
	for k, test := range cases {
		c.must("UPDATE t %s SET a = 2 WHERE k = %d", test.using, k)
		got := ""
		if cell, ok := row.View(c.stored("t", k)[0].Rows[0].Fragment).Find(b.ID); ok && cell.Kind == row.Live {
			got = fmt.Sprint(binary.BigEndian.Uint32(cell.Value))
		}
		if got != test.b {
			t.Errorf("after missing %q, and a write %s, the replica has b = %q, want %q", test.missed, test.using, got, test.b)
		}
		if test.using == "" {
			continue
		}
		c.must("UPDATE t USING TIMESTAMP 201 SET b = 3 WHERE k = %d", k)
		if got := c.must("SELECT b FROM t WHERE k = %d", k); got != "3" {
			t.Errorf("a write %s has given b a newer timestamp: the next one leaves %q", test.using, got)
		}
	}
}

// A write that has the only column of an index may skip the read of its row. Whichever cell wins or expires, the row has an entry.
func TestSortedIndexFollowsWritesInAnyOrder(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	fault.IndexOrder.Switch(true)
	defer fault.IndexOrder.Reset()
	c.must("CREATE SCHEMA app")
	c.session.Keyspace = "app"
	c.must("CREATE TABLE t (k int, c int, a int, b int, PRIMARY KEY (k, c))")
	writes := []string{
		"UPDATE t USING TIMESTAMP %[1]d AND UPSERT SET a = %[3]d WHERE k = %[2]d AND c = 0",
		"UPDATE t USING TIMESTAMP %[1]d AND TTL 100 AND UPSERT SET a = %[3]d WHERE k = %[2]d AND c = 0",
		"UPDATE t USING TIMESTAMP %[1]d AND UPSERT SET b = %[3]d WHERE k = %[2]d AND c = 0",
		"UPDATE t USING TIMESTAMP %[1]d AND UPSERT SET a = null, b = %[3]d WHERE k = %[2]d AND c = 0",
		"INSERT INTO t (k, c, a) VALUES (%[2]d, 0, %[3]d) USING TIMESTAMP %[1]d AND UPSERT",
		"INSERT INTO t (k, c) VALUES (%[2]d, 0) USING TIMESTAMP %[1]d AND UPSERT",
		"DELETE FROM t USING TIMESTAMP %[1]d WHERE k = %[2]d AND c = 0",
	}
	r := rand.New(rand.NewPCG(1, 0))
	for i, at := range r.Perm(1200) {
		if i == 900 { // the build leaves no stale entries, which could stand in for missing ones
			c.must("CREATE INDEX ON t (a)")
		}
		c.must(writes[r.IntN(len(writes))], 1+at, i%300, r.IntN(4))
	}
	for _, later := range []int64{0, 200} {
		c.params.HasNow, c.params.NowSeconds = true, time.Now().Unix()+later
		for _, is := range []string{"IS NULL", "= 1"} {
			want := sorted(c.must("SELECT k FROM t x WHERE a + 0 %s", is))
			taken := fault.IndexOrder.Taken()
			got := sorted(c.must("SELECT k FROM t x WHERE a %s LIMIT 500", is))
			if !slices.Equal(got, want) || fault.IndexOrder.Taken() == taken {
				t.Errorf("%d s later, for a %s the index was not read, or has %q, want %q", later, is, got, want)
			}
		}
	}
}
