package schema

import (
	"bytes"
	"testing"
)

// A catalog with a global index has version 11, and keeps the state of its build.
func TestGlobalIndexInTheCatalog(t *testing.T) {
	create := index("i", "v", IndexValue)
	create.Index.Using = "GLOBAL"
	c := apply(t, Empty(), simple("ks"), table(pk("k", "int"), reg("v", "int")), create)
	expect := func(building bool) *Index {
		t.Helper()
		stored := c.Append(nil)
		read, err := DecodeCatalog(stored)
		if err != nil || stored[0] != 11 || !bytes.Equal(read.Append(nil), stored) {
			t.Fatalf("a catalog of version %d reads back with %v", stored[0], err)
		}
		_, x := read.Keyspaces["ks"].Index("i")
		if list := read.Stored(); !x.IsGlobal() || x.Building != building || len(list) != 2 || list[1].Storage != x.Storage {
			t.Fatalf("the index is %+v, among %d stored tables", x, len(list))
		}
		return x
	}
	report := func(x *Index, stage UniqueStage) Change {
		return Change{Op: AlterTable, Keyspace: "ks", Name: "t", More: More{Txn: &TxnChange{Advance: &UniqueProgress{x.Storage, stage}}}}
	}
	first := expect(true)
	c = apply(t, c, report(first, UniqueFailed), create, report(first, UniqueReady)) // the last comes too late
	c = apply(t, c, report(expect(true), UniqueReady))
	built := expect(false)
	if c = apply(t, c, Change{Op: TruncateTable, Keyspace: "ks", Name: "t"}); expect(false).Storage == built.Storage {
		t.Error("TRUNCATE keeps the entries")
	}
	if c = apply(t, c, Change{Op: DropIndex, Keyspace: "ks", Name: "i"}); c.Append(nil)[0] != 1 || len(c.Stored()) != 1 {
		t.Error("DROP INDEX leaves something behind")
	}
}
