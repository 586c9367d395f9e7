package kinds

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestSizesCountTheFirstRow requires a size above 0 for every kind of table, before and after a flush.
func TestSizesCountTheFirstRow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	d := startDatabase(t, 1)
	d.createKeyspaces(t, "")
	tables := newTables(chosenFixtures(), "")
	must(t, forEach(tables, func(tb *table) error { return tb.create(d.admin, tb) }))
	must(t, forEach(tables, func(tb *table) error { return tb.add(d.admin) }))
	for _, when := range []string{"before a flush", "after a flush"} {
		var space api.Space
		var stats api.TableStats
		must(t, d.Nodes[0].GetJSON(t.Context(), "/v1/tables", &space))
		must(t, d.Nodes[0].GetJSON(t.Context(), "/v1/node/tables", &stats))
		sizes := map[string][]uint64{}
		for _, s := range space.Tables {
			sizes[s.Table] = append(sizes[s.Table], s.Nodes[0].DiskBytes)
		}
		for _, s := range stats.Tables {
			sizes[s.Table] = append(sizes[s.Table], s.Bytes)
		}
		for _, tb := range tables {
			if got := sizes[tb.tableName]; len(got) == 0 || slices.Contains(got, 0) {
				t.Errorf("%s, the sizes of %s are %v", when, tb, got)
			}
		}
		out, err := nodedb("status", d.host())
		if err != nil || strings.Contains(out, " 0 B ") {
			t.Errorf("%s, nodedb status fails with %v, or shows no data:\n%s", when, err, out)
		}
		must(t, run([]string{"nodetool", "flush", d.host()}))
	}
}
