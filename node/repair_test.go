package node

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// asker gives what runs statements on a node at ALL, and counts the rows of the last.
func asker(t *testing.T, n *instance) func(...string) int {
	c, err := wire.Dial(t.Context(), n.Endpoints().CQL, wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return func(statements ...string) (rows int) {
		t.Helper()
		for _, cql := range statements {
			res, err := c.Query(t.Context(), cql, &wire.Params{Consistency: uint16(consistency.All)})
			if err != nil {
				t.Fatalf("%s: %v", cql, err)
			}
			for rows = 0; res.Next(); {
				rows++
			}
		}
		return rows
	}
}

func TestRepairMendsTheEntriesOfAnotherNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startThree(t)
	ask := asker(t, nodes[0])
	ask("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}", "CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c))", "CREATE INDEX x ON k.t (v)",
		"CREATE MATERIALIZED VIEW k.w AS SELECT * FROM k.t WHERE p IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, p, c)", "SELECT * FROM k.w")
	catalog := nodes[2].cluster.Catalog()
	table, _ := catalog.Table("k", "t")
	keep := func(indexes []storeapi.Index) {
		if err := nodes[2].engine.SetTables(map[row.StorageID]core.TableKind{table.Storage: core.OnDisk}, catalog.Highest, indexes...); err != nil {
			t.Fatal(err)
		}
	}
	blind := indexesOf(table)
	for i := range blind {
		blind[i].Place = func([]byte, []byte, row.View, int64) (row.Position, bool) { return row.Position{}, false }
	}
	keep(blind)
	ask("INSERT INTO k.t (p, c, v) VALUES (1, 2, 3)")
	keep(indexesOf(table))
	for _, name := range []string{"w", "x"} {
		for _, step := range []struct {
			verify, want string
			differs      bool
		}{
			{"true", nameIn(nodes[0].log.State(), nodes[2].cluster.self) + ": p = 1 AND c = 2 (no entry)", true},
			{"false", "3 entries checked: 1 missing entries were written", true},
			{"true", "3 entries checked: 0 are missing", false},
		} {
			p, err := api.FollowRepair(callAdmin(t, nodes[0], "repair", name, "verify="+step.verify, nil), nil, false)
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			if api.PrintRepair(&out, p, step.verify == "true"); !strings.Contains(out.String(), step.want) || p.Differs() != step.differs || len(p.Problems) > 0 {
				t.Errorf("%s: want %+v, got %q\n%s", name, step, p.Problems, &out)
			}
		}
	}
}
