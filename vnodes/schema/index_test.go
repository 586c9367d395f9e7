package schema

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

// index makes one on a column of ks.t.
func index(name, column string, target IndexTarget) Change {
	return Change{Op: CreateIndex, Keyspace: "ks", Name: "t", Index: IndexDef{Name: name, Column: column, Target: target}}
}

// TestIndexIDs: whatever happens to a table and its indexes, an id that was given is never given again, to a table neither.
func TestIndexIDs(t *testing.T) {
	c := apply(t, Empty(), simple("ks"), table(pk("k", "int"), reg("v", "int"), reg("w", "int")))
	given := map[row.StorageID]string{1: "t"}
	fresh := func(what string, id row.StorageID) {
		t.Helper()
		if was, twice := given[id]; twice || id > c.Highest {
			t.Errorf("%s has the id %d, which %q had; the highest is %d", what, id, was, c.Highest)
		}
		given[id] = what
	}
	at := func() *Table { return c.Keyspaces["ks"].Tables.Get("t") }

	c = apply(t, c, index("", "v", IndexValue), index("w", "w", IndexValue))
	fresh("t_v_idx", at().Indexes[0].Storage)
	fresh("w", at().Indexes[1].Storage)

	c = apply(t, c, Change{Op: TruncateTable, Keyspace: "ks", Name: "t"})
	fresh("t, empty", at().Storage)
	fresh("t_v_idx, empty", at().Indexes[0].Storage)
	fresh("w, empty", at().Indexes[1].Storage)

	before := at().Epoch
	c = apply(t, c, Change{Op: DropIndex, Keyspace: "ks", Name: "w"}, index("w", "w", IndexValue))
	fresh("w again", at().Indexes[1].Storage)
	if at().Epoch == before {
		t.Error("an index doesn't change its table's epoch: plans would outlive it")
	}

	other := table(pk("k", "int"))
	other.Name, other.ID = "u", [16]byte{2}
	c = apply(t, c, Change{Op: DropTable, Keyspace: "ks", Name: "t"}, other)
	fresh("u", c.Keyspaces["ks"].Tables.Get("u").Storage)
}

// TestCatalogsWithoutIndexes keep the layout that older releases read, also when there were some.
func TestCatalogsWithoutIndexes(t *testing.T) {
	c := apply(t, Empty(), simple("ks"), table(pk("k", "int"), reg("v", "int")))
	for _, step := range []struct {
		ch      Change
		version byte
	}{{index("i", "v", IndexValue), 2}, {Change{Op: DropIndex, Keyspace: "ks", Name: "i"}, 1}} {
		if c = apply(t, c, step.ch); c.Append(nil)[0] != step.version {
			t.Errorf("after %+v the catalog has version %d, want %d", step.ch, c.Append(nil)[0], step.version)
		}
	}
}

// TestNoIndexTwice: what is there already is an error, and with IF NOT EXISTS nothing to do, unless it has other options.
func TestNoIndexTwice(t *testing.T) {
	attached := func(name string, options map[string]string) Change {
		ch := index(name, "v", IndexValue)
		ch.Index.Using, ch.Index.Options = "sai", options
		return ch
	}
	c := apply(t, Empty(), simple("ks"), table(pk("k", "int"), reg("v", "text")), attached("a", nil))
	for _, step := range []struct {
		ch       Change
		ifExists bool
		kind     error
	}{
		{attached("b", nil), false, ErrExists},
		{attached("b", nil), true, nil},
		{attached("b", map[string]string{"ascii": "true"}), true, ErrExists},
		{attached("a", map[string]string{"ascii": "true"}), true, nil}, // by its name
	} {
		step.ch.IfExists = step.ifExists
		next, target, err := c.Apply(&step.ch, 9)
		if !errors.Is(err, step.kind) || err == nil && (next != c || target != Target{}) {
			t.Errorf("%+v: %+v, %v", step.ch, target, err)
		}
	}
}

// TestTooManyIndexes: the limit is told.
func TestTooManyIndexes(t *testing.T) {
	def := table(pk("k", "int"))
	for i := range MaxIndexes + 1 {
		def.Columns = append(def.Columns, reg("v"+string(rune('a'+i/26))+string(rune('a'+i%26)), "int"))
	}
	c := apply(t, Empty(), simple("ks"), def)
	for i, col := range def.Columns[1:] {
		ch := index("", col.Name, IndexValue)
		next, _, err := c.Apply(&ch, c.Epoch+1)
		if full := i >= MaxIndexes; full != errors.Is(err, ErrInvalid) {
			t.Fatalf("index %d: %v", i+1, err)
		} else if !full {
			c = next
		}
	}
	names := map[string]bool{}
	for _, x := range c.Keyspaces["ks"].Tables.Get("t").Indexes {
		names[x.Name] = true
	}
	if len(slices.Collect(maps.Keys(names))) != MaxIndexes {
		t.Errorf("%d names for %d indexes", len(names), MaxIndexes)
	}
}
