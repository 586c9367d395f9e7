package schema

import "testing"

// A release that doesn't know lookup tables must stop at one: it would delete the rows that it takes for others'.
func TestLookupTablesHaveVersionsOfTheirOwn(t *testing.T) {
	c := Empty()
	keyspace := &Change{Op: CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}}
	lookup := &Change{Op: CreateTable, Keyspace: "k", Name: "t", Columns: []ColumnDef{pk("k", "int")}, Options: map[string]string{"replicated": "everywhere"}}
	for i, ch := range []*Change{keyspace, lookup} {
		var err error
		if c, _, err = c.Apply(ch, uint64(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	again, err := DecodeCatalog(c.Append(nil))
	if err != nil || lookup.Version() != 6 || c.Append(nil)[0] != 7 || !again.Keyspaces["k"].Tables.Get("t").Options.Everywhere() {
		t.Errorf("versions %d and %d: %v", lookup.Version(), c.Append(nil)[0], err)
	}
}
