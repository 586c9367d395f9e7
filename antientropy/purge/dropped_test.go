package purge

import (
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A consumer of whole rows that was down has to learn which rows had values only in the dropped column.
func TestTheCopyBehindWholeRowsKeepsADroppedColumn(t *testing.T) {
	for cdc, kept := range map[string]bool{`{"enabled":"true","whole_rows":"true"}`: true, "true": false} {
		st := &metalog.State{Catalog: schema.Empty()}
		for _, change := range []*schema.Change{
			{Op: schema.CreateKeyspace, Keyspace: "ks", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
			{Op: schema.CreateTable, Keyspace: "ks", Name: "t", ID: [16]byte{1}, Options: map[string]string{"cdc": cdc, "history": "1d"},
				Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}, {Name: "v", Type: "int", Kind: schema.Regular}},
				More:    schema.More{Log: &schema.LogChange{Time: 1}}},
			{Op: schema.AlterTable, Keyspace: "ks", Name: "t", Dropped: []string{"v"}, More: schema.More{Drop: &schema.Drop{Timestamp: 100}}},
		} {
			var err error
			if st.Catalog, _, err = st.Catalog.Apply(change, st.Catalog.Epoch+1); err != nil {
				t.Fatal(err)
			}
		}
		table, _ := st.Catalog.Table("ks", "t")
		delayed, _ := st.Catalog.TableByStorage(table.Log.History[0].Copy)
		if len(Of(st, table).Dropped) != 1 || (Of(st, delayed).Dropped == nil) != kept || delayed.KeepsDropped(100) {
			t.Errorf("with cdc = %s, the table loses %v and its copy %v", cdc, Of(st, table).Dropped, Of(st, delayed).Dropped)
		}
	}
}
