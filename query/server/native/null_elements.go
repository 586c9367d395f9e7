package native

import (
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The compiled decoder of Python's driver drops its connection at a null element of a list. It reads an empty element
// as None, unless that is a text or a blob. So it gets empty elements instead where it can.

// pythonDriver ends the DRIVER_NAME of that driver and its forks.
const pythonDriver = "Python Driver"

func readsEmptyAsNull(c query.ColumnSpec) bool {
	if c.Type.Kind != types.List || !c.Type.AllowsNulls() {
		return false
	}
	element := c.Type.Elems[0]
	return !element.IsText() && element.Kind != types.Blob && element.Kind != types.JSON && element.Kind != types.Custom
}

// withEmptyElements returns the rows of a result with empty elements in place of null ones.
func withEmptyElements(res *query.Result) []byte {
	if !slices.ContainsFunc(res.Columns, readsEmptyAsNull) {
		return res.Rows
	}
	const lengthBytes = 4
	rows := slices.Clone(res.Rows) // a cursor keeps its last page
	in := wire.NewDecoder(rows)
	for i := range res.RowCount * len(res.Columns) {
		list := in.Bytes()
		if !readsEmptyAsNull(res.Columns[i%len(res.Columns)]) {
			continue
		}
		for at := lengthBytes; at+lengthBytes <= len(list); {
			length := max(0, types.Int32(list[at:at+lengthBytes]))
			binary.BigEndian.PutUint32(list[at:], uint32(length))
			at += lengthBytes + int(length)
		}
	}
	return rows
}
