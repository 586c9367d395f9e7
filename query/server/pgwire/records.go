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
) ([]byte, error) {
	if format == pgproto3.TextFormat {
		return operators.EncodeRecordText(v, i, encodeField)
	}
	fields, err := operators.RecordFields(v, i)
	if err != nil {
		return nil, err
	}
	out := types.AppendCount(nil, len(fields))
	for _, field := range fields {
		b, err := encodeField(field)
		if err != nil {
			return nil, err
		}
		out = types.AppendElement(types.AppendUint32(out, oidOf(field.Type)), b)
	}
	return out, nil
}
