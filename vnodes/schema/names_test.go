package schema

import "testing"

func TestNewNamesAndIdentitiesWaitForTheUpgrade(t *testing.T) {
	withDefault := func(term string) *Change {
		return &Change{Op: AlterTable, More: More{SQL: &SQLChange{Edits: []ColumnEdit{{Default: &term}}}}}
	}
	for change, waits := range map[*Change]bool{
		{Op: CreateTable, Name: "a-b"}:                                 true,
		{Op: CreateTable, Name: "Ab"}:                                  false,
		{Op: DropTable, Name: "a-b", IfExists: true}:                   false,
		{Op: CreateIndex, Index: IndexDef{Name: "é"}}:                  true,
		{Op: AlterTable, More: More{SQL: &SQLChange{RenameTo: "a.b"}}}: true,
		withDefault("nextval(1, 'q', 'by default')"):                   false,
		withDefault("nextval(1, 'q q')"):                               true,
		withDefault("identity(1, 'q', 2, 1, 9, false)"):                true,
	} {
		if change.Version() >= 13 != waits {
			t.Errorf("%+v has version %d", change, change.Version())
		}
	}
}

func TestAKeyspaceAcceptsAnyNameForAUserType(t *testing.T) {
	create := Change{Op: CreateType, Keyspace: "ks", Name: `a.b-"c`, Columns: []ColumnDef{reg("x", "int")}}
	if create.Version() != 15 {
		t.Errorf("the change has version %d, which nodes that refuse the name would accept", create.Version())
	}
	outer := Change{Op: CreateType, Keyspace: "ks", Name: "outer", Columns: []ColumnDef{reg("y", `frozen<"a.b-""c">`)}}
	c, err := DecodeCatalog(apply(t, sample(t), create, outer).Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := c.Keyspaces["ks"].CreateType("outer"), "CREATE TYPE ks.outer (\n    y frozen<\"a.b-\"\"c\">\n);"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
