package clients

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// splitURLs gives three nodes a span each of the only ordered table, whose key is a text. The spans end at the keys
// https://example.org/033 and https://example.org/066, which have the same token.
func splitURLs(t *testing.T, c *localcluster.Cluster, table string) error {
	t.Helper()
	after := vnodes.FirstBoundary
	for i, n := range c.Nodes[:3] {
		through := vnodes.LastBoundary
		if i < 2 {
			key, _ := types.VarcharType.AppendKey(nil, fmt.Appendf(nil, "https://example.org/%03d", 33*(i+1)), false) // it is valid
			through = vnodes.Boundary{Token: (&schema.Ordered{Shards: 1}).TokenIn(0, key), Key: string(key)}
		}
		path := fmt.Sprintf("/v1/spans/%s/move?after=%s&through=%s&to=%s", strings.Replace(table, ".", "/", 1), after, through, n.Address)
		if err := c.Nodes[0].PostJSON(e2e.Deadline(t, time.Minute), path, new(api.RingPlan)); err != nil {
			return err
		}
		after = through
	}
	e2e.Eventually(t, func() string {
		var plan api.RingPlan
		if err := c.Nodes[0].GetJSON(e2e.Deadline(t, time.Minute), "/v1/ring-plan", &plan); err != nil {
			return err.Error()
		}
		return e2e.Not(!slices.ContainsFunc(plan.Ordered[0].Spans, func(s api.Span) bool { return s.MovingTo != nil }), "the spans have moved")
	})
	return nil
}

// orderedTablesAreReadWhole has one replica of each span, so a request that went by the driver's token would miss it.
func (r *gocqlRun) orderedTablesAreReadWhole(t *testing.T) {
	driverExec(t, r.session, "CREATE TABLE single.urls (k text PRIMARY KEY, v int) WITH ordered = true")
	if err := splitURLs(t, r.cluster, "single.urls"); err != nil {
		t.Fatal(err)
	}
	var all []string
	for i := 0; i < 100; i += 3 {
		all = append(all, fmt.Sprintf("https://example.org/%03d", i))
		driverExec(t, r.session, "INSERT INTO single.urls (k, v) VALUES (?, ?)", all[len(all)-1], i)
	}
	keys := func(where string, values ...any) (list []string) {
		iter := r.session.Query("SELECT k FROM single.urls "+where, values...).Consistency(gocql.One).PageSize(5).Iter()
		for k := ""; iter.Scan(&k); {
			list = append(list, k)
		}
		if err := iter.Close(); err != nil {
			t.Fatalf("%s: %v", where, err)
		}
		return list
	}
	for i, k := range all {
		e2e.WantRows(t, keys("WHERE k = ?", k), all[i:i+1])
	}
	e2e.WantRows(t, keys("WHERE k > ? AND k <= ?", all[4], all[30]), all[5:31])
	e2e.WantRows(t, slices.Concat(keys("WHERE token(k) <= ?", int64(0)), keys("WHERE token(k) > ?", int64(0))), all)
	slices.Reverse(all)
	e2e.WantRows(t, keys("ORDER BY k DESC"), all)
	driverExec(t, r.session, "DROP TABLE single.urls") // or its spans would merge during later checks
}
