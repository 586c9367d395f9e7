package native

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestPythonGetsEmptyElementsExceptForText(t *testing.T) {
	list := func(row, last []byte) []byte {
		elements := types.AppendElement([]byte{0, 0, 0, 2}, []byte{255, 255, 255, 255})
		return types.AppendElement(row, types.AppendElement(elements, last))
	}
	numbers, texts := types.NewStoredArray(types.IntType), types.NewStoredArray(types.VarcharType)
	null := types.AppendElement(nil, nil)
	res := &query.Result{Columns: []query.ColumnSpec{{Type: numbers}, {Type: numbers}, {Type: texts}}, RowCount: 1}
	res.Rows = list(list(bytes.Clone(null), nil), nil)
	if got, want := withEmptyElements(res), list(list(null, []byte{}), nil); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}
