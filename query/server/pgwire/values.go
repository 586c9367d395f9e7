package pgwire

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

func oidOf(t *types.Type) uint32 { return sql.PostgresTypeOf(t).OID }

func oidsOf(columns []*eval.Vector) []uint32 {
	oids := make([]uint32, len(columns))
	for i, v := range columns {
		oids[i] = oidOf(v.Type)
	}
	return oids
}

// hintOf is the type of a parameter; nil: that of its place, as of a text in quotes.
func hintOf(oid uint32) *types.Type {
	if oid == pgtype.JSONOID || sql.ElementOID(oid) != 0 { // json also stands for collections
		return arrayHint(oid)
	}
	for _, p := range sql.PostgresTypes {
		if p.OID == oid && len(p.Of) > 0 {
			return p.Of[0]
		}
	}
	return nil
}

// textStyle is what the text format of a value takes from the session.
type textStyle struct {
	zone         *time.Location
	isoIntervals bool
	escapesBytea bool
	client       *conn // is warned of values that lose digits; may be nil
}

func (c *conn) textStyle() textStyle {
	s := c.state.Settings()
	return textStyle{
		zone: s.Zone(), isoIntervals: s.Values[settings.IntervalStyle] == settings.ISOIntervals,
		escapesBytea: s.Values[settings.ByteaOutput] == "escape", client: c,
	}
}

// input returns how a statement reads bind parameters and the fields of COPY.
func (c *conn) input(p *plan.Plan) eval.Input {
	in := eval.InputOf(c.state.Settings(), p.Rules)
	in.Client = c
	return in
}

// Caution warns about a value, once for each statement.
func (c *conn) Caution(warning string) {
	if c.warned != c.arrived {
		c.warned = c.arrived
		c.notify("WARNING", sqlstate.Warning, warning)
	}
}

func encodeIn(v *eval.Vector, i int, format int16, style textStyle) ([]byte, error) {
	return encodeAs(v, i, oidOf(v.Type), format, style)
}

// encodeAs is encodeIn for a caller that has looked up the OID of the vector's type.
func encodeAs(v *eval.Vector, i int, oid uint32, format int16, style textStyle) ([]byte, error) {
	if v.Null[i] {
		return nil, nil
	}
	if b := encodeCatalogValue(v, i, oid, format); b != nil {
		return b, nil
	}
	switch {
	case eval.IsRecord(v.Type):
		return encodeRecord(v, i, format, func(f *eval.Vector) ([]byte, error) { return encodeIn(f, 0, format, style) })
	case isNested(v.Type):
		return encodeNested(v, i, format, func(v *eval.Vector, i int) ([]byte, error) { return encodeIn(v, i, format, style) })
	case eval.IsTime(v.Type):
		return encodeTime(v, i, format, style)
	case oid == pgtype.JSONOID:
		return v.Type.AppendClientJSON(nil, v.Value(i)), nil
	case oid == pgtype.ByteaOID && format == pgproto3.TextFormat && style.escapesBytea:
		return eval.EscapeBytes(v.S[i]), nil
	case oid == pgtype.TextOID || format == pgproto3.TextFormat:
		return []byte(textOf(v, i, style.zone)), nil
	case oid == pgtype.InetOID:
		return encodeInet(v.S[i]), nil
	case oid == pgtype.Int2OID:
		return types.AppendInt16(nil, int16(v.I[i])), nil
	case oid == pgtype.OIDOID:
		if v.I[i] != int64(uint32(v.I[i])) {
			return nil, fmt.Errorf("%d is out of range for oid", v.I[i])
		}
		return types.AppendUint32(nil, uint32(v.I[i])), nil
	case oid == pgtype.NumericOID:
		return encodeNumeric(v.Text(i))
	}
	return v.Value(i), nil
}

func textOf(v *eval.Vector, i int, zone *time.Location) string {
	switch v.Type.Kind {
	case types.Boolean:
		return v.Text(i)[:1]
	case types.Blob:
		return `\x` + hex.EncodeToString(v.Value(i))
	}
	return v.TextIn(i, zone)
}

// decodeIn gives a parameter as a value of its marker's type. It only borrows b, and the caller owns the result.
func decodeIn(b []byte, oid uint32, format int16, to *types.Type, in eval.Input) ([]byte, error) {
	if b == nil {
		return nil, nil
	}
	if value := decodeInteger(b, oid, format, to); value != nil && fault.PlainParameters.Take() {
		return value, nil
	}
	if oid == pgtype.TextOID && to == types.VarcharType && to.Validate(b) == nil && fault.PlainParameters.Take() {
		return bytes.Clone(b), nil
	}
	b, oid = asPlainParameter(b, oid, format)
	element := func(b []byte, oid uint32, format int16, to *types.Type) ([]byte, error) {
		return decodeIn(b, oid, format, to, in)
	}
	if value, ok, err := decodeNested(b, oid, format, to, element); ok {
		if err == nil && format == pgproto3.BinaryFormat && hasOtherLowerBound(b) {
			return nil, errorf(sqlstate.FeatureNotSupported, "an array's lower bound cannot be stored: send an array that starts at 1")
		}
		return value, err
	}
	from := hintOf(oid)
	isText := format == pgproto3.TextFormat || oid == pgtype.TextOID || oid == pgtype.VarcharOID || oid == pgtype.JSONOID
	if to.IsMicros() && (from != nil && eval.IsTime(from) || isText && !wholeNumber.Match(b)) {
		to = sql.TypeInSQL(to) // a parameter of CQL accepts a time as well as microseconds
	}
	switch {
	case format == pgproto3.BinaryFormat && (oid == pgtype.InetOID || to.Kind == types.Inet && isBinaryInet(b)):
		text, err := inetText(b)
		if err != nil {
			return nil, err
		}
		return eval.ParseValue(to, string(text), in)
	case isText && len(to.Elems) > 0:
		return decodeJSON(b, to, element)
	case from != nil && eval.IsTime(from) && (!isText || eval.IsTime(to)):
		return decodeTime(b, isText, from, to, in)
	case isText && eval.IsTime(to):
		return decodeTime(b, isText, to, to, in)
	case isText:
		return eval.ParseValue(to, string(b), in)
	case from == nil:
		return nil, fmt.Errorf("parameters of PostgreSQL type %d aren't supported in binary format; use text format", oid)
	}
	value, err := fromBinary(b, from)
	if err != nil {
		return nil, err
	}
	value, err = eval.CastValue(value, from, to)
	if errors.Is(err, eval.ErrNoCast) {
		return nil, fmt.Errorf("a parameter of type %s cannot be converted to %s", from, to)
	}
	return value, err
}

// decodeInteger returns nil unless a parameter is a plainly written integer or bigint, for a marker of the same type.
func decodeInteger(b []byte, oid uint32, format int16, to *types.Type) []byte {
	const longest = len("-9223372036854775808")
	size := 8
	if oid == pgtype.Int4OID && to == types.IntType {
		size = 4
	} else if oid != pgtype.Int8OID || to != types.BigintType {
		return nil
	}
	if format == pgproto3.BinaryFormat && len(b) == size {
		return bytes.Clone(b)
	}
	if format == pgproto3.TextFormat && len(b) <= longest {
		if n, err := strconv.ParseInt(string(b), 10, 8*size); err == nil {
			return types.AppendInt64(nil, n)[8-size:]
		}
	}
	return nil
}

var wholeNumber = regexp.MustCompile(`^\s*[-+]?\d+\s*$`)

func fromBinary(b []byte, t *types.Type) ([]byte, error) {
	if t.Kind == types.Decimal {
		var n pgtype.Numeric
		scan := pgtype.NumericCodec{}.PlanScan(nil, pgtype.NumericOID, pgproto3.BinaryFormat, &n)
		if err := scan.Scan(b, &n); err != nil {
			return nil, err
		}
		if n.Int != nil && n.Int.Sign() == 0 { // pgtype drops the scale of zero
			return eval.ParseValue(t, fmt.Sprint("0e-", uint16(types.Int16(b[6:]))), eval.Input{})
		}
		text, err := n.Value()
		if err != nil {
			return nil, err
		}
		return eval.ParseValue(t, text.(string), eval.Input{})
	}
	if oidOf(t) == pgtype.OIDOID { // four bytes without a sign
		b = append(make([]byte, 4), b...)
	}
	if err := t.Validate(b); err != nil {
		return nil, err
	}
	if len(b) == 0 && t.Kind != types.Blob {
		return nil, fmt.Errorf("a parameter of type %s cannot be empty", t)
	}
	return b, nil
}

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
