package load

import (
	"context"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// indexes answers with one row for each index, which has this one option.
type indexes struct {
	Conn
	options []string
}

func (c indexes) Query(context.Context, string, *wire.Params) (*wire.Result, error) {
	var rows []byte
	for _, name := range c.options {
		rows = wire.AppendBytes(rows, wire.AppendBytes(wire.AppendBytes([]byte{0, 0, 0, 1}, []byte(name)), []byte("true")))
	}
	meta := wire.EncodeMetadata([]wire.Column{{Name: "options", Type: types.BlobType}}, wire.V4)
	r := wire.Response{Header: wire.Header{Op: wire.OpResult, Version: wire.V4}}
	r.Body = meta.AppendRows(nil, wire.RowsOptions{}, len(c.options), rows)
	return r.Result(nil)
}

func TestUniqueIndexesMakeBatchesSmall(t *testing.T) {
	for want, options := range map[int][]string{DefaultBatchRows: {"target"}, 16: {"unique"}, 5: {"unique", "unique", "target", "unique"}} {
		var l loader
		l.o.BatchRows = DefaultBatchRows
		if err := l.fitUniqueIndexes(t.Context(), indexes{options: options}, nil); err != nil || l.o.BatchRows != want {
			t.Errorf("%v: batches of %d rows, want %d: %v", options, l.o.BatchRows, want, err)
		}
	}
}
