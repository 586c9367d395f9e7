package distributed

import (
	"fmt"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Nodes of different releases compare marks during a rolling upgrade.
func TestResultMarkIsAsReleased(t *testing.T) {
	type releasedSpec struct {
		Keyspace, Table, Name string
		Type                  *types.Type
	}
	table := &schema.Table{ID: [16]byte{1, 2, 3}}
	for _, columns := range [][]releasedSpec{nil, {{"ks", "t", "k", types.IntType}, {"", "", "a b", types.VarcharType}}} {
		p := &plan.Plan{Text: `SELECT k, v AS "a b" FROM ks.t`, Tables: []*schema.Table{table}}
		for _, c := range columns {
			spec := plan.ColumnSpec{Keyspace: c.Keyspace, Table: c.Table, Name: c.Name, Type: c.Type, ID: 7}
			p.Columns = append(p.Columns, spec)
		}
		want := xxhash.Sum64(append(fmt.Appendf(nil, "%q %v", p.Text, columns), table.ID[:]...))
		if got := resultMark(p); got != want {
			t.Errorf("%v: the mark is %x, want %x", columns, got, want)
		}
	}
}
