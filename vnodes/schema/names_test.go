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
