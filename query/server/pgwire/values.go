package pgwire

import (
	"bytes"
	"context"
	"encoding/hex"
	"regexp"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// PostgreSQL counts from the year 2000.
const (
	epochDays   = 10957
	epochMillis = epochDays * 86_400_000
)

func oidOf(t *types.Type) uint32 { return sql.PostgresTypeOf(t).OID }

// hintOf is the type of a parameter; nil: that of its place, as of a text in quotes.
func hintOf(oid uint32) *types.Type {
	if oid == pgtype.TimestampOID {
		return types.TimestampType
	}
	for _, p := range sql.PostgresTypes {
		if p.OID == oid && len(p.Of) > 0 {
			return p.Of[0]
		}
	}
	return nil
}

func encode(v *operators.Vector, i int, format int16) []byte {
	if v.Null[i] {
		return nil
	}
	switch oid := oidOf(v.Type); {
	case oid == pgtype.JSONOID:
		return v.Type.AppendClientJSON(nil, v.Value(i))
	case oid == pgtype.TextOID || format == pgproto3.TextFormat:
		return []byte(textOf(v, i))
	case oid == pgtype.Int2OID:
		return types.AppendInt16(nil, int16(v.I[i]))
	case oid == pgtype.DateOID:
		return types.AppendInt32(nil, int32(v.I[i]-epochDays))
	case oid == pgtype.TimeOID:
		return types.AppendInt64(nil, v.I[i]/1e3)
	case oid == pgtype.TimestamptzOID:
		if ms := v.I[i] - epochMillis; ms*1e3/1e3 != ms {
			operators.Failf("%s is out of range for PostgreSQL's timestamps", v.Text(i))
		}
		return types.AppendInt64(nil, (v.I[i]-epochMillis)*1e3)
	case oid == pgtype.NumericOID:
		var n pgtype.Numeric
		operators.Check(n.Scan(v.Text(i)))
		return operators.Must(pgtype.NumericCodec{}.PlanEncode(nil, oid, pgproto3.BinaryFormat, n).Encode(n, nil))
	}
	return v.Value(i)
}

func textOf(v *operators.Vector, i int) string {
	switch v.Type.Kind {
	case types.Boolean:
		return v.Text(i)[:1]
	case types.Blob:
		return `\x` + hex.EncodeToString(v.Value(i))
	case types.Timestamp:
		return v.Text(i) + "+00"
	case types.Time:
		return time.Unix(0, v.I[i]).UTC().Format("15:04:05.999999")
	}
	return v.Text(i)
}

// zone is what JDBC writes behind a date or a time of day.
var zone = regexp.MustCompile(`^(\d+-\d+-\d+|\d+:[\d:.]+) ?[-+][\d:]+$`)

// decode gives a parameter as a value of its marker's type.
func decode(b []byte, oid uint32, format int16, to *types.Type) []byte {
	if b == nil {
		return nil
	}
	from := hintOf(oid)
	switch isText := format == pgproto3.TextFormat || oid == pgtype.TextOID || oid == pgtype.VarcharOID || oid == pgtype.JSONOID; {
	case isText && (to.Kind == types.List || to.Kind == types.Set) && bytes.HasPrefix(b, []byte("{")):
		var elements []string
		operators.Check(pgtype.NewMap().Scan(pgtype.TextArrayOID, pgproto3.TextFormat, b, &elements))
		list := types.AppendCount(nil, len(elements))
		for _, e := range elements {
			list = operators.Parse(to.Elems[0], e).AppendElement(list, 0)
		}
		return list
	case isText && len(to.Elems) > 0:
		return operators.Must(to.FromJSON(b))
	case isText && (to.Kind == types.Date || to.Kind == types.Time):
		return operators.Parse(to, zone.ReplaceAllString(string(b), "$1")).Value(0)
	case isText:
		return operators.Parse(to, string(b)).Value(0)
	case from == nil:
		operators.Failf("parameters of PostgreSQL's type %d aren't supported in binary; send a text", oid)
	}
	cast := operators.Cast(operators.Constant(from, fromBinary(b, from)), to)
	if cast == nil {
		operators.Failf("a parameter of type %s can't become %s", from, to)
	}
	return (&operators.Run{Ctx: context.Background()}).Scalar(cast).Value(0)
}

func fromBinary(b []byte, t *types.Type) []byte {
	if t.Kind == types.Decimal {
		var n pgtype.Numeric
		operators.Check(pgtype.NumericCodec{}.PlanScan(nil, pgtype.NumericOID, pgproto3.BinaryFormat, &n).Scan(b, &n))
		return operators.Parse(t, operators.Must(n.Value()).(string)).Value(0)
	}
	switch operators.Check(t.Validate(b)); {
	case len(b) == 0 && t.Kind != types.Blob:
		operators.Failf("a parameter of type %s has no bytes", t)
	case t.Kind == types.Date:
		return types.AppendUint32(nil, uint32(int64(types.Int32(b))+epochDays+types.DateCenter))
	case t.Kind == types.Time:
		return types.AppendInt64(nil, types.Integer(b)*1e3)
	case t.Kind == types.Timestamp:
		return types.AppendInt64(nil, time.UnixMicro(types.Integer(b)).UnixMilli()+epochMillis)
	}
	return b
}
