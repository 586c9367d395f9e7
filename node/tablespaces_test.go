package node

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestHiddenTablesFollowTheirTableToItsTablespace(t *testing.T) {
	c := schema.Empty()
	for _, change := range []*schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
		{
			Op: schema.CreateTable, Keyspace: "k", Name: "t", ID: [16]byte{1}, More: schema.More{Log: &schema.LogChange{Time: 1}},
			Options: map[string]string{schema.OptionTablespace: "cold", schema.OptionHistory: "1d"},
			Columns: []schema.ColumnDef{{Name: "p", Type: "int", Kind: schema.PartitionKey}, {Name: "v", Type: "int", Kind: schema.Regular}},
		},
		{Op: schema.CreateIndex, Keyspace: "k", Name: "t", Index: schema.IndexDef{Name: "x", Column: "v", Using: schema.ClassGlobal}},
	} {
		var err error
		if c, _, err = c.Apply(change, c.Epoch+1); err != nil {
			t.Fatal(err)
		}
	}
	placed, found := placementsOf(c, nil), 0
	for _, stored := range c.Stored() {
		if stored.Keyspace != "k" {
			continue
		}
		if found++; placed[stored.Storage].Tablespace != "cold" {
			t.Errorf("%s stays in the data directory", stored.Name)
		}
	}
	if found != 5 {
		t.Errorf("got %d tables, want the table, its index, its log, and the two of its history", found)
	}
}
