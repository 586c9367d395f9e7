package pgwire

import (
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// encodeRecord writes a row value, with a function that encodes a field in the same format. The binary format is the
// number of fields, then the OID, the length and the bytes of each.
func encodeRecord(
	v *eval.Vector, i int, format int16, encodeField func(*eval.Vector) ([]byte, error),
) ([]byte, error) {
	if format == pgproto3.TextFormat {
		return eval.EncodeRecordText(v, i, encodeField)
	}
	fields, err := eval.RecordFields(v, i)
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
