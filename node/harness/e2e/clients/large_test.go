package clients

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestARowGrowsToItsLimit has a map grow by elements that may each be written, beyond what one mutation and one frame between nodes may have. A node that joins then gets it, and
// it is read through either. It doesn't grow for ever; what is deleted makes room.
func TestARowGrowsToItsLimit(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 1, map[string]string{"read-request-timeout": "1m", "write-request-timeout": "1m"}) // a busy disk takes seconds for so much
	e2e.Start(t, c, c.Nodes...)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}", "CREATE TABLE ks.t (k int PRIMARY KEY, m map<int, blob>)")
	ctx := e2e.Deadline(t, 3*time.Minute)
	const size = 6 << 20
	element := make([]byte, size)
	grow := func(ctx context.Context, i int) error {
		_, err := client.Query(ctx, fmt.Sprintf("UPDATE ks.t SET m[%d] = ? WHERE k = 1", i),
			&wire.Params{Consistency: uint16(consistency.One), Serial: wire.NoSerial, Values: [][]byte{element}})
		return err
	}
	i := 0
	for ; i*size <= limits.Row; i++ {
		if err := grow(ctx, i); err != nil {
			t.Fatalf("%d MiB: %v", i*size>>20, err)
		}
	}
	if _, err := c.Add(ctx); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		e2e.AllUp(t, ctx, n, 2)
	}
	for _, n := range c.Nodes {
		rows, err := localcluster.Ask(ctx, e2e.Dial(t, n), consistency.All, "SELECT k FROM ks.t WHERE k = 1")
		if err != nil || len(rows) != 1 {
			t.Errorf("through %s: %v, %v", n.Address, rows, err)
		}
	}
	var err error
	for most := 3 * i; err == nil && i < most; i++ {
		err = grow(ctx, i)
	}
	if err == nil || !strings.Contains(err.Error(), fmt.Sprint("may not grow beyond ", limits.Row)) {
		t.Fatalf("a row of %d MiB: %v, want an error that names the limit", i*size>>20, err)
	}
	e2e.Exec(t, client, "DELETE m FROM ks.t WHERE k = 1")
	if err := grow(ctx, 0); err != nil {
		t.Errorf("after the map was deleted: %v", err)
	}
}
