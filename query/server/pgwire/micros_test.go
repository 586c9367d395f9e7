package pgwire

import (
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestParameterOfCQLAcceptsATimeOrMicroseconds(t *testing.T) {
	const want = 946684800000007
	for _, p := range []struct {
		value  []byte
		oid    uint32
		format int16
	}{
		{[]byte("946684800000007"), pgtype.Int8OID, pgproto3.TextFormat},
		{[]byte("2000-01-01 00:00:00.000007"), pgtype.Int8OID, pgproto3.TextFormat},
		{types.AppendInt64(nil, want), pgtype.Int8OID, pgproto3.BinaryFormat},
		{types.AppendInt64(nil, 7), pgtype.TimestamptzOID, pgproto3.BinaryFormat},
	} {
		got, err := decodeIn(p.value, p.oid, p.format, types.MicrosType, eval.InputOf(nil, 0))
		if err != nil || types.Int64(got) != want {
			t.Errorf("%q of type %d is read as %x, %v", p.value, p.oid, got, err)
		}
	}
}
