package message

import (
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A new field of ReadSpec fails this test until a message carries it, or until it moves to LocalOptions.
func TestAllOfAReadIsSentExceptLocal(t *testing.T) {
	filter, err := keyfilter.New(keyfilter.Term{Op: keyfilter.Equal, Name: "host", Value: "a"})
	if err != nil {
		t.Fatal(err)
	}
	specs := []storeapi.ReadSpec{
		{Storage: 1, Token: 2, Key: []byte("k"), Slices: []storeapi.Slice{{Start: []byte("a")}}, Reverse: true, Now: 3},
		{Range: vnodes.Range{Start: 1, End: 9}, After: &row.Position{Token: 2, Key: []byte("k"), Done: true}},
		{Within: &storeapi.Within{Descending: true}},
		{Match: &storeapi.Match{Index: 3}, Between: &storeapi.Between{Low: []byte{1}}},
		{Nearest: &storeapi.Nearest{Column: 1, Vector: []byte{0, 0, 0, 0}, Rows: 2}},
		{Keys: filter, Samples: 2},
		{Among: []vnodes.Range{{Start: 1, End: 2}}, Base: 4},
		{NoRows: true, Count: true, Clip: true},
		{OmitDead: 5, Elements: []row.Elements{{Column: 2, Start: []byte("a"), End: []byte("b")}}},
		{Equal: &storeapi.Equal{Column: 2, Value: []byte("a")}, ReadLimit: 5, OmitDead: 5},
		{RowLimit: 1, PartitionRows: 2, ByteLimit: 3, WorkLimit: 4, ReadLimit: 5, TimeLimit: 6},
	}
	for _, want := range specs {
		m := ReadMessage{Spec: want}
		m.Spec.Local = storeapi.LocalOptions{Columns: []row.ColumnID{1}, Once: true, Until: &row.Position{Token: 7}}
		m.Encode(func(body []byte) {
			if got, err := DecodeRead(body); err != nil || !reflect.DeepEqual(got.Spec, want) {
				t.Errorf("%+v arrived as %+v (%v)", want, got.Spec, err)
			}
		})
	}
	for field := range reflect.TypeFor[storeapi.ReadSpec]().Fields() {
		isSet := func(s storeapi.ReadSpec) bool { return !reflect.ValueOf(s).FieldByName(field.Name).IsZero() }
		if field.Name != "Local" && field.Name != "Remains" && !slices.ContainsFunc(specs, isSet) { // Remains is a verb
			t.Errorf("no case sends ReadSpec.%s", field.Name)
		}
	}
}
