package admin

import (
	"testing"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestRepairStatusHidesTheKeysOfOrderedTables(t *testing.T) {
	var rec antientropy.Status
	rec.Range.End = 424242
	catalog := schema.Empty()
	for _, c := range []struct {
		role    string
		ordered *schema.Ordered
		want    string
	}{{"", &schema.Ordered{}, "424242"}, {"ann", nil, "424242"}, {"ann", &schema.Ordered{}, ""}} {
		table := &schema.Table{Keyspace: "ks", Name: "t", Ordered: c.ordered}
		if got := repairRangeFor(catalog, c.role, table, &rec).End; got != c.want {
			t.Errorf("role %q sees the end %q, want %q", c.role, got, c.want)
		}
	}
}
