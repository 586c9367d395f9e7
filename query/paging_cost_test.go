package query

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// quorumNode returns pages in memory of their own, as a coordinator does when it compares replicas.
type quorumNode struct {
	*oneNode
	unusedRooms int
}

func (n *quorumNode) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	if r.Room != nil {
		n.unusedRooms++
	}
	without := *r
	without.Room = nil
	n.oneNode.Read(ctx, &without, done)
}

func TestSmallReadsDoNotEachLoseAPageBuffer(t *testing.T) {
	_, node, s := smallTable(t)
	quorum := &quorumNode{oneNode: node}
	e := NewEngine(quorum, plainOptions())
	must(t, e, s, "INSERT INTO t (k, c, v) VALUES (1, 1, 'a')")
	for range 100 {
		must(t, e, s, "SELECT * FROM t")
	}
	if quorum.unusedRooms != 1 {
		t.Errorf("100 scans of one row lost %d page buffers, want 1", quorum.unusedRooms)
	}
}

func TestPagesOfSchemaColumnsBuildOnlyTheirRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e, _, s := smallTable(t)
	var columns strings.Builder
	for i := range 49 {
		fmt.Fprintf(&columns, ", c%d int", i)
	}
	for i := range 100 {
		must(t, e, s, fmt.Sprintf("CREATE TABLE t%d (k int PRIMARY KEY%s)", i, &columns))
	}
	run := func(text string, p *Params) (*Result, error) { return e.Query(t.Context(), s, text, p) }
	const all = "SELECT keyspace_name, table_name, column_name FROM system_schema.columns"
	for text, page := range map[string]int{
		all: 75,
		all + " WHERE keyspace_name = 'ks' ORDER BY table_name DESC":                    75,
		all + " WHERE keyspace_name IN ('system', 'ks')":                                50,
		all + " WHERE kind = 'partition_key' ALLOW FILTERING":                           7,
		all + " PER PARTITION LIMIT 3":                                                  4,
		"SELECT DISTINCT keyspace_name FROM system_schema.columns":                      2,
		"SELECT count(*) FROM system_schema.columns GROUP BY keyspace_name, table_name": 30,
	} {
		if got, want := ask(t, run, text, page), ask(t, run, text, 0); !slices.Equal(got, want) {
			t.Errorf("%s: the %d rows in pages of %d differ from the %d without pages", text, len(got), page, len(want))
		}
	}
	allocations := func(page int) float64 { return testing.AllocsPerRun(1, func() { ask(t, run, all, page) }) }
	if paged, whole := allocations(250), allocations(0); paged > 3*whole {
		t.Errorf("%.0f allocations in pages of 250 rows, and %.0f without pages", paged, whole)
	}
}
