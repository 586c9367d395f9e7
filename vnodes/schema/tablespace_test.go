package schema

import (
	"strings"
	"testing"
)

func TestTablespaceOptions(t *testing.T) {
	keyspace := &Change{Op: CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}}
	empty, _, err := Empty().Apply(keyspace, 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		options map[string]string
		refusal string
	}{
		{map[string]string{"tablespace": "cold"}, ""},
		{map[string]string{"tablespace": "../cold"}, "expected a name"},
		{map[string]string{"tablespace": ""}, "expected a name"},
		{map[string]string{"tablespace": "cold", "memory": "true"}, "no files"},
		{map[string]string{"tablespace": "cold", "tablespace_after": "30d"}, "requires a series table"},
		{map[string]string{"tablespace_after": "soon"}, "a duration"},
	} {
		change := &Change{Op: CreateTable, Keyspace: "k", Name: "t", ID: [16]byte{1}, Options: c.options,
			Columns: []ColumnDef{{Name: "p", Type: "int", Kind: PartitionKey}}}
		next, _, err := empty.Apply(change, 2)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%v: got %v, want %q", c.options, err, c.refusal)
		}
		if err == nil && (change.Version() != 11 || next.version() != 12) {
			t.Errorf("%v: older nodes would get the change or the catalog", c.options)
		}
	}
}
