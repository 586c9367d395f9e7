package schema

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestJSONColumnNeedsTheNewVersions(t *testing.T) {
	c := apply(t, Empty(), simple("ks"), table(pk("k", "int")))
	add := Change{Op: AlterTable, Keyspace: "ks", Name: "t", Columns: []ColumnDef{reg("j", "jsonb")}}
	if _, _, err := c.Apply(&add, c.Epoch+1); err == nil {
		t.Fatal("a change that older nodes would read, and refuse, adds a json column")
	}
	add.MarkJSON(c)
	stored := apply(t, c, add).Append(nil)
	c, err := DecodeCatalog(stored)
	if err != nil || add.Version() != 8 || stored[0] != 9 {
		t.Fatalf("the change has version %d and the catalog %d: %v", add.Version(), stored[0], err)
	}
	if table, _ := c.Table("ks", "t"); !strings.Contains(table.Create(false), "j json\n") {
		t.Errorf("got %s", table.Create(false))
	}
}

func TestJSONRules(t *testing.T) {
	empty := apply(t, Empty(), simple("ks"))
	userType := Change{Op: CreateType, Keyspace: "ks", Name: "json", Columns: []ColumnDef{reg("a", "int")}}
	withColumn := apply(t, empty, withSQL(table(pk("k", "int"), reg("j", "json")), SQLChange{}))
	withType := apply(t, empty, userType)
	for _, step := range []struct {
		before *Catalog
		change Change
		want   string
	}{
		{empty, table(pk("k", "json")), "not supported for PRIMARY KEY"},
		{empty, table(pk("k", "int"), reg("l", "list<json>")), "not allowed inside"},
		{empty, Change{Op: CreateType, Keyspace: "ks", Name: "u", Columns: []ColumnDef{reg("j", "json")}}, "not allowed inside"},
		{withColumn, Change{Op: CreateIndex, Keyspace: "ks", Name: "t", Index: IndexDef{Column: "j"}}, "not supported on json"},
		{withColumn, userType, "cannot be called json"},
		{withType, table(pk("k", "int"), reg("j", "jsonb")), "has a user type called json"},
	} {
		change := withSQL(step.change, SQLChange{})
		if _, _, err := step.before.Apply(&change, step.before.Epoch+1); err == nil || !strings.Contains(err.Error(), step.want) {
			t.Errorf("%+v: got %v, want %q", step.change, err, step.want)
		}
	}

	older := table(pk("k", "int"), reg("j", "json"))
	older.MarkJSON(withType)
	c, err := DecodeCatalog(apply(t, withType, older).Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	if table, _ := c.Table("ks", "t"); older.Version() != 1 || table.Regulars[0].Type.Kind != types.UDT {
		t.Errorf("a user type called json has become %+v, in a change of version %d", table.Regulars[0].Type, older.Version())
	}
}
