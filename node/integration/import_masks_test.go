package integration

import (
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestImportCopiesMasks(t *testing.T) {
	m := startFollowedMove(t, `CREATE TABLE s.t (k text MASKED WITH DEFAULT PRIMARY KEY, a text MASKED WITH mask_inner(1, null, '#'),
		b text MASKED WITH mask_replace('it''s'), "C" int MASKED WITH mask_replace(-1), d date MASKED WITH mask_replace('2020-01-02'),
		e frozen<list<int>> MASKED WITH mask_replace([1]), f int)`)
	m.wantText(m.run(migrate.Options{SchemaOnly: true}).Notes, "the column e gets the mask mask_null()")
	from, _ := m.from.Nodes[0].MetadataState().Catalog.Table("s", "t")
	to, _ := m.to.Nodes[0].MetadataState().Catalog.Table("s", "t")
	for _, want := range from.Columns {
		if want.Name == "e" {
			want = &schema.Column{Name: "e", Rules: schema.Rules{Mask: &schema.Mask{Function: "mask_null"}}}
		}
		if got, _ := to.Column(want.Name); !reflect.DeepEqual(got.Mask, want.Mask) {
			t.Errorf("column %s has the mask %v, want %v", want.Name, got.Mask, want.Mask)
		}
	}
}
