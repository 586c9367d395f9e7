package pgwire

import (
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// encodeRecord writes a row value, with a function that encodes a field in the same format. The binary format is the
// number of fields, then the OID, the length and the bytes of each.
func encodeRecord(
	v *operators.Vector, i int, format int16, encodeField func(*operators.Vector) ([]byte, error),
) (out []byte, err error) {
	defer operators.Catch(&err)
	if format == pgproto3.TextFormat {
		text := func(field *operators.Vector) string { return string(operators.Must(encodeField(field))) }
		return []byte(operators.RecordText(v, i, text)), nil
	}
	out = types.AppendCount(nil, len(v.Type.Elems))
	for _, field := range operators.FieldsOf(v, i) {
		out = types.AppendElement(types.AppendUint32(out, oidOf(field.Type)), operators.Must(encodeField(field)))
	}
	return out, nil
}
