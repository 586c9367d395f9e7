package integration

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
)

// TestAllocationsOfRequests guards the most common requests against creeping cost. The counts include the client's
// allocations. If a change needs another one, measure its cost, and give the reason in the commit.
func TestAllocationsOfRequests(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE k.t (p int, c int, v text, PRIMARY KEY (p, c))`)
	client, err := wire.Dial(t.Context(), db.Hosts()[0], wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }() // nothing is in flight
	checkAllocations(t, client, "INSERT INTO k.t (p, c, v) VALUES (?, ?, 'a value')", 2, 7)
	checkAllocations(t, client, "SELECT v FROM k.t WHERE p = ? AND c = ?", 2, 9)
	checkAllocations(t, client, "SELECT v FROM k.t WHERE p = ?", 1, 19)
}

// checkAllocations runs a statement over partitions of ten rows, binding the first columns of the key. Caches that fill
// and background jobs only add allocations, so the lowest of several rounds counts.
func checkAllocations(t *testing.T, client *wire.Client, statement string, columns, most int) {
	t.Helper()
	const rounds, rows, quorum = 5, 300, 4
	prepared, err := client.Prepare(t.Context(), statement)
	if err != nil {
		t.Fatal(err)
	}
	key := [][]byte{make([]byte, 4), make([]byte, 4)}
	params := &wire.Params{Consistency: quorum, Values: key[:columns], SkipMetadata: true}
	n := uint32(0)
	counts := make([]float64, rounds)
	for i := range counts {
		counts[i] = testing.AllocsPerRun(rows, func() {
			n = (n + 1) % rows
			binary.BigEndian.PutUint32(key[0], n/10)
			binary.BigEndian.PutUint32(key[1], n%10)
			if _, err := client.Execute(t.Context(), prepared, params); err != nil {
				t.Fatal(err)
			}
		})
	}
	if got := int(slices.Min(counts)); got > most {
		t.Errorf("%s: %d allocations, want at most %d", statement, got, most)
	}
}
