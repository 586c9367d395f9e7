package pgwire

import (
	"bytes"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestDecodedParameterOutlivesItsMessage(t *testing.T) {
	for _, p := range []struct {
		value []byte
		oid   uint32
		to    *types.Type
	}{
		{[]byte("some text"), pgtype.TextOID, types.VarcharType},
		{[]byte("some text"), pgtype.VarcharOID, types.VarcharType},
		{[]byte("some bytes"), pgtype.ByteaOID, types.BlobType},
		{types.AppendInt32(nil, 7), pgtype.Int4OID, types.IntType},
		{types.AppendInt64(nil, 7), pgtype.Int8OID, types.BigintType},
	} {
		message := bytes.Clone(p.value)
		got, err := decodeIn(message, p.oid, pgproto3.BinaryFormat, p.to, eval.InputOf(nil))
		clear(message)
		if err != nil || !bytes.Equal(got, p.value) {
			t.Errorf("%q of type %d became %q, %v", p.value, p.oid, got, err)
		}
	}
}
