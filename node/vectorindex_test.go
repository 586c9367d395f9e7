package node

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

func awaitBuilt(t *testing.T, nodes []*instance, index row.StorageID) {
	look, late := time.Tick(time.Millisecond), time.After(time.Minute)
	for _, n := range nodes {
		for !n.engine.Indexes.Built(index) {
			select {
			case <-look:
			case <-late:
				t.Fatal("the index is not built")
			}
		}
	}
}

// An index reads all lists of a table this small, so its answers equal a scan's, whatever the filter and however the
// replicas differ.
func TestApproximateIndexInACluster(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes, rng := startThree(t), rand.New(rand.NewPCG(1, 2))
	for keyspace, replicas := range map[string]int{"one": 1, "three": 3} {
		search, scan := &searched{cluster: nodes[0].cluster}, &searched{cluster: nodes[0].cluster, scans: true}
		scan.rows(t, "CREATE KEYSPACE %s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", keyspace, replicas)
		scan.rows(t, "CREATE TABLE %s.t (p int, c int, v vector<float, 2>, tenth int, big int, PRIMARY KEY (p, c))", keyspace)
		scan.rows(t, "CREATE INDEX ON %s.t (big) USING 'sai'", keyspace)
		for p := range 150 {
			var batch strings.Builder
			for c := range 20 {
				fmt.Fprintf(&batch, "INSERT INTO %s.t (p, c, v, tenth, big) VALUES (%d, %d, [%f, %f], %d, %d);",
					keyspace, p, c, rng.NormFloat64(), rng.NormFloat64(), rng.IntN(10), min(p, 1))
			}
			scan.rows(t, "BEGIN UNLOGGED BATCH USING TIMESTAMP 1 %s APPLY BATCH", &batch)
		}
		scan.rows(t, "CREATE INDEX ON %s.t (v) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean', 'exact_rows': '10'}", keyspace)
		table, _ := scan.Catalog().Table(keyspace, "t")
		awaitBuilt(t, nodes[:], table.Indexes[1].Storage)
		compare := func(where string, mostOfTable float64) {
			t.Helper()
			search.bytes.Store(0)
			scan.bytes.Store(0)
			const cql = "SELECT * FROM %s.t %s ORDER BY v ANN OF [0.5, 0.1] LIMIT 3 ALLOW FILTERING"
			got := search.rows(t, cql, keyspace, where)
			scan.rows(t, "SELECT * FROM %s.t", keyspace)
			share := float64(search.bytes.Load()) / float64(scan.bytes.Load())
			if !bytes.Equal(got, scan.rows(t, cql, keyspace, where)) || replicas == 3 && share > mostOfTable {
				t.Errorf("%s %q differs from a scan, or read %.2f of the table", keyspace, where, share)
			}
		}
		compare("", 0.01)
		compare("WHERE token(p) > 0", 0.01)
		compare("WHERE c > 17", 0.01)
		compare("WHERE tenth = 3", 0.1)
		compare("WHERE big = 0", 0.01)
		compare("WHERE big = 1", 1.1)
		compare("WHERE tenth = 11", 4)
		if replicas == 3 {
			for p := range 90 { // each of these partitions is deleted on one replica
				key, done := types.AppendInt32(nil, int32(p)), make(chan error, 1)
				header := row.Header{Deletion: 2}
				m := row.Mutation{Storage: table.Storage, Token: vnodes.PartitionToken(key), Key: key, Header: header.Append(nil)}
				nodes[p%3].engine.Apply([]row.Mutation{m}, func(err error) { done <- err })
				if err := <-done; err != nil {
					t.Fatal(err)
				}
			}
			compare("", 0.1)
		}
	}
}
