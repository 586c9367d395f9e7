package pgwire

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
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
		got, err := decodeIn(message, p.oid, pgproto3.BinaryFormat, p.to, eval.InputOf(nil, 0))
		clear(message)
		if err != nil || !bytes.Equal(got, p.value) {
			t.Errorf("%q of type %d became %q, %v", p.value, p.oid, got, err)
		}
	}
}

func TestPlainParametersAreDecodedAsOthersAre(t *testing.T) {
	texts := []string{
		"", "0", "-0", "+7", " 7", "007", "1_0", "2147483647", "2147483648", "-2147483649", "-9223372036854775808",
		"9223372036854775808", "é", "\xff", "a\x00", "{a}", "2026-02-28", "2026-02-28 23:59:59.123456", "infinity",
		"2026-02-28 23:59:59+05", "12:00:00.5", "1 mon -2 days 00:00:03",
	}
	oids := []uint32{
		pgtype.Int4OID, pgtype.Int8OID, pgtype.TextOID, pgtype.DateOID, pgtype.TimeOID, pgtype.TimestampOID,
		pgtype.TimestamptzOID, pgtype.IntervalOID,
	}
	in := eval.Input{Zone: time.UTC}
	shortcuttest.Compare(t, fault.PlainParameters, 10_000, func(random *rand.Rand) string {
		oid, format := shortcuttest.Pick(random, oids...), int16(pgproto3.TextFormat)
		to := shortcuttest.Pick(random, hintOf(oid), hintOf(oid), hintOf(shortcuttest.Pick(random, oids...)),
			shortcuttest.Pick(random, types.MicrosType, types.TimestampType, types.DurationType, types.AsciiType))
		to = cmp.Or(to, types.VarcharType) // A text has no hint.
		b := []byte(shortcuttest.Pick(random, texts...))
		if random.IntN(2) == 0 {
			format, b = pgproto3.BinaryFormat, nil
			for range 2 {
				b = types.AppendInt64(b, random.Int64()>>random.IntN(64)*shortcuttest.Pick[int64](random, 1, -1))
			}
			b = b[16-shortcuttest.Pick(random, 0, 4, 8, 16):]
		}
		given := fmt.Sprintf("%q of type %d in format %d as %s", b, oid, format, to)
		value, err := decodeIn(b, oid, format, to, in)
		clear(b) // The result must not alias it.
		return fmt.Sprintf("%s: %#v, %v", given, value, err)
	})
}
