package schema

import (
	"bytes"
	"maps"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestDroppedColumnsAreStored(t *testing.T) {
	c := Empty()
	apply := func(ch Change) error {
		t.Helper()
		ch.Keyspace = "k"
		decoded, err := DecodeChange(ch.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		next, _, err := c.Apply(decoded, c.Epoch+1)
		if err != nil {
			return err
		}
		if c, err = DecodeCatalog(next.Append(nil)); err != nil || !bytes.Equal(c.Append(nil), next.Append(nil)) {
			t.Fatalf("the catalog doesn't read back: %v", err)
		}
		return nil
	}
	add := func(typ string) Change {
		return Change{Op: AlterTable, Name: "t", Columns: []ColumnDef{{Name: "v", Type: typ, Kind: Regular, Position: -1}}}
	}
	drop := func(d *Drop) Change {
		return Change{Op: AlterTable, Name: "t", Dropped: []string{"v"}, More: More{Drop: d}}
	}
	var unreadable row.Hidden
	for i, step := range []struct {
		change    Change
		refused   bool
		hidden    int
		purgeable int
	}{
		{change: Change{Op: CreateKeyspace, Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}}},
		{change: Change{Op: CreateTable, Name: "t", Columns: []ColumnDef{{Name: "p", Type: "int"}}}},
		{change: add("ascii")},
		{change: drop(&Drop{Timestamp: 7, KeepNewer: true})},
		{change: add("int"), refused: true},
		{change: add("text"), hidden: 1},
		{change: drop(&Drop{Timestamp: 9}), purgeable: 1},
		{change: add("int"), purgeable: 1},
		{change: drop(nil), purgeable: 2},
	} {
		if err := apply(step.change); (err != nil) != step.refused {
			t.Fatalf("step %d: %v", i, err)
		}
		if table, ok := c.Table("k", "t"); ok {
			if purgeable, _ := table.Purgeable(); len(purgeable) != step.purgeable || len(table.Hidden()) != step.hidden {
				t.Errorf("step %d: %v are purgeable, %v hidden", i, purgeable, table.Hidden())
			}
			if got, want := table.Unreadable(), table.findUnreadable(); !maps.Equal(got, want) {
				t.Errorf("step %d: %v are unreadable, want %v", i, got, want)
			}
			if n := testing.AllocsPerRun(1, func() { unreadable = table.Unreadable() }); n > 0 { // it is called for each row
				t.Errorf("step %d: %v allocations to list %v", i, n, unreadable)
			}
		}
	}
}
