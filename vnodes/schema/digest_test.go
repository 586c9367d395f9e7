package schema

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

func numbered(i int) Change {
	ch := table(pk("k", "int"), reg("v", "list<text>"))
	ch.Name, ch.ID = fmt.Sprint("t", i), [16]byte{2, byte(i)}
	return ch
}

func TestANewTableChangesTheDigest(t *testing.T) {
	c := apply(t, Empty(), simple("ks"), flights("ks"))
	if next := apply(t, c, numbered(1)); next.Digest == c.Digest {
		t.Error("a new table has not changed the version")
	}
}

// A catalog that changes make is sealed step by step. It must equal one that is sealed at once.
func TestSummaryEqualsThatOfADecodedCatalog(t *testing.T) {
	changes := []Change{simple("ks"), simple("other"), flights("other")}
	for i := range 40 {
		changes = append(changes, numbered(i))
	}
	changes = append(changes, on(TruncateTable, "t1"), renaming("t2", "u"), on(DropTable, "t3"),
		with(on(AlterTable, "t4"), "comment", "x"), Change{Op: CreateRole, Name: "ann"},
		Change{Op: CreateIndex, Keyspace: "ks", Name: "t5", Index: IndexDef{Column: "v"}}, Change{Op: DropKeyspace, Keyspace: "ks"})
	c := Empty()
	for _, ch := range changes {
		before := c
		c = apply(t, c, ch)
		whole, err := DecodeCatalog(c.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		if c.Digest != whole.Digest || c.Size() != len(c.Append(nil)) || c.summary.nestedTypes != whole.summary.nestedTypes {
			t.Fatalf("after %+v: %+v, want %+v", ch, c.summary, whole.summary)
		}
		stored := map[row.StorageID]bool{}
		for _, one := range before.Stored() {
			stored[one.Storage] = true
		}
		for was, is := range c.ChangesSince(before) {
			if is == nil {
				delete(stored, was.Storage)
			} else {
				stored[is.Storage] = true
			}
		}
		lacking := func(one *Table) bool { return !stored[one.Storage] }
		if len(stored) != len(whole.Stored()) || slices.ContainsFunc(whole.Stored(), lacking) {
			t.Fatalf("after %+v the changes lead to %v", ch, stored)
		}
	}
}
