package pgwire

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/postgres/arraytext"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The binary forms of arrays and jsonb. All numbers have 32 bits, and the length of NULL is -1.
//
//	array        | 1 | has NULLs | element OID | n | lower bound | n × ( length | element ) |
//	empty array  | 0 | 0 | element OID |
//	jsonb        | 01 | text |

const jsonbVersion = 1

// elementEncoder and elementDecoder are encode and decode for the elements of an array.
type (
	elementEncoder func(elements *eval.Vector, j int) ([]byte, error)
	elementDecoder func(b []byte, oid uint32, format int16, to *types.Type) ([]byte, error)
)

// isNested reports whether values of a type travel as an array, json or jsonb.
func isNested(t *types.Type) bool { return t.IsArray() || eval.IsJSON(t) }

// encodeNested encodes a value for which isNested holds, and which is not NULL.
func encodeNested(v *eval.Vector, i int, format int16, element elementEncoder) ([]byte, error) {
	switch oid := oidOf(v.Type); {
	case oid == pgtype.JSONBOID && format == pgproto3.BinaryFormat:
		return append([]byte{jsonbVersion}, v.Text(i)...), nil
	case !v.Type.IsArray():
		return []byte(v.Text(i)), nil
	case oid == pgtype.JSONOID: // its elements are collections
		return v.Type.AppendClientJSON(nil, v.Value(i)), nil
	}
	elements := v.ElementsAt(i)
	if elements.Type.IsArray() {
		return encodeRows(elements, format, element)
	}
	texts := eval.NewVector(types.VarcharType, len(elements.Null))
	var body []byte
	var hasNull int32
	for j, null := range elements.Null {
		b, err := element(elements, j)
		if err != nil {
			return nil, err
		}
		if null {
			hasNull = 1
		}
		if format == pgproto3.TextFormat {
			texts.S[j], texts.Null[j] = string(b), null
		} else {
			body = types.AppendElement(body, b)
		}
	}
	if format == pgproto3.TextFormat {
		return []byte(eval.JoinArray(texts)), nil
	}
	n := int32(len(elements.Null))
	var out []byte
	for _, word := range []int32{min(n, 1), hasNull, int32(sql.ElementOID(oidOf(v.Type))), n, 1}[:3+2*min(n, 1)] {
		out = types.AppendInt32(out, word)
	}
	return append(out, body...), nil
}

// encodeRows encodes arrays of one length as one array of two dimensions.
func encodeRows(rows *eval.Vector, format int16, row elementEncoder) ([]byte, error) {
	const flagAt, oidAt, boundsAt, elementsAt = 7, 8, 12, 20
	var encoded [][]byte
	for j, null := range rows.Null {
		if length := len(rows.ElementsAt(j).Null); null || length == 0 || length != len(rows.ElementsAt(0).Null) || rows.Type.Elems[0].IsArray() {
			return nil, sqlstate.Errorf("2202E", "the arrays in an array must have one dimension and the same length, and not be null or empty")
		}
		b, err := row(rows, j)
		if encoded = append(encoded, b); err != nil {
			return nil, err
		}
	}
	if format == pgproto3.TextFormat {
		return slices.Concat([]byte("{"), bytes.Join(encoded, []byte(",")), []byte("}")), nil
	}
	if encoded == nil {
		return types.AppendUint32(make([]byte, oidAt), sql.ElementOID(oidOf(rows.Type))), nil
	}
	out := append(types.AppendInt32(nil, 2), encoded[0][4:boundsAt]...)
	out = append(types.AppendInt32(types.AppendInt32(out, int32(len(encoded))), 1), encoded[0][boundsAt:elementsAt]...)
	for _, b := range encoded {
		out[flagAt] |= b[flagAt]
		out = append(out, b[elementsAt:]...)
	}
	return out, nil
}

// decodeNested decodes a parameter that is an array, json or jsonb. ok is false for all others.
func decodeNested(
	b []byte, oid uint32, format int16, to *types.Type, element elementDecoder,
) (value []byte, ok bool, err error) {
	isText := format == pgproto3.TextFormat || oid == pgtype.TextOID || oid == pgtype.VarcharOID
	isSequence := to.Kind == types.List || to.Kind == types.Set || to.Kind == types.Vector
	elementOID := sql.ElementOID(oid)
	if isSequence && !isText && isArrayForJSON(b, oid) {
		elementOID = binary.BigEndian.Uint32(b[8:])
	}
	var elements [][]byte
	switch {
	case oid == pgtype.JSONBOID && !isText:
		if len(b) == 0 || b[0] != jsonbVersion {
			return nil, true, sqlstate.Errorf(sqlstate.InvalidBinary, "a jsonb parameter in binary format must begin with version 1")
		}
		value, err = element(b[1:], oid, pgproto3.TextFormat, to)
		return value, true, err
	case isSequence && isText && len(b) > 0 && (bytes.HasPrefix(bytes.TrimSpace(b), []byte("{")) ||
		to.IsArray() && b[0] != '['): // […] is JSON
		elements, err = eval.ArrayLiteralElements(string(b))
		format = pgproto3.TextFormat
	case isSequence && !isText && elementOID != 0:
		elements, err = splitBinaryArray(b, elementOID)
	case to.IsText() && !isText && (oid == pgtype.TextArrayOID || oid == pgtype.VarcharArrayOID):
		if value, err = element(b, oid, format, eval.Texts); err == nil {
			value, err = eval.ValueText(eval.Texts, value)
		}
		return value, true, err
	default:
		return nil, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	for j, e := range elements {
		if elements[j], err = element(e, elementOID, format, to.Elems[0]); err != nil {
			return nil, true, err
		}
	}
	value, err = eval.ArrayValue(to, elements)
	return value, true, err
}

// decodeJSON decodes a collection that is given as JSON. The strings of an array may have CQL's or PostgreSQL's text,
// except for SQL's own timestamps, which CQL's reading would give the wrong unit.
func decodeJSON(b []byte, to *types.Type, element elementDecoder) ([]byte, error) {
	value, err := to.FromJSON(b)
	of := to.Elems[0]
	isMicros := of.Equal(eval.Timestamp) || of.Equal(eval.Timestamptz)
	var given []json.RawMessage
	if err == nil && !isMicros || to.Kind != types.List || len(of.Elems) > 0 || json.Unmarshal(b, &given) != nil ||
		given == nil || !utf8.Valid(b) {
		return value, err
	}
	elements := make([][]byte, len(given))
	for j, raw := range given {
		var text string
		if raw[0] == '"' && json.Unmarshal(raw, &text) == nil {
			elements[j], err = element([]byte(text), 0, pgproto3.TextFormat, of)
		} else {
			elements[j], err = of.FromJSON(raw)
		}
		if err != nil {
			return nil, err
		}
	}
	return eval.ArrayValue(to, elements)
}

// isArrayForJSON reports whether a parameter of type json has an array in binary format. A list is written as json but
// may be read as an array, and COPY gets back what was read. No JSON begins with a zero byte.
func isArrayForJSON(b []byte, oid uint32) bool {
	return oid == pgtype.JSONOID && len(b) >= 12 && b[0] == 0
}

func isTextOID(oid uint32) bool {
	return oid == pgtype.TextOID || oid == pgtype.VarcharOID || oid == pgtype.BPCharOID
}

// hasOtherLowerBound reports whether b is an array in binary format whose elements don't start at 1.
func hasOtherLowerBound(b []byte) bool {
	return len(b) > 20 && types.Int32(b) == 1 && types.Int32(b[16:]) != 1
}

// splitBinaryArray returns the elements of an array in binary format.
func splitBinaryArray(b []byte, elementOID uint32) (elements [][]byte, err error) {
	const emptyBytes, headBytes = 12, 20
	word := func(i int) uint32 { return binary.BigEndian.Uint32(b[4*i:]) }
	switch {
	case len(b) == emptyBytes && word(0) == 0:
		return nil, nil
	case len(b) < headBytes || word(0) == 0 || word(2) != elementOID && (!isTextOID(word(2)) || !isTextOID(elementOID)):
		return nil, sqlstate.Errorf(sqlstate.InvalidBinary,
			"the parameter is not an array of PostgreSQL type %d in binary format", elementOID)
	case word(0) > 1:
		return nil, arraytext.ErrDimensions
	}
	it := types.NewArray(types.BlobType).Elements(append(types.AppendUint32(nil, word(3)), b[headBytes:]...))
	for it.Next() {
		elements = append(elements, it.Value())
	}
	if it.Err() != nil {
		return nil, sqlstate.Errorf(sqlstate.InvalidBinary, "the length of an array parameter does not match its elements")
	}
	return elements, nil
}

// arrayHint is hintOf for an array type, and nil for others. As a text does, an array of texts takes its place's type.
func arrayHint(oid uint32) *types.Type {
	element := sql.ElementOID(oid)
	if element == 0 || hintOf(element) == nil {
		return nil
	}
	return types.NewArray(hintOf(element))
}

// arrayBytes estimates the memory that decoding an array needs beyond types.ParseBytes.
func arrayBytes(b []byte, oid uint32) int {
	const perByte = 32 // an element takes four bytes at least
	if sql.ElementOID(oid) == 0 && !isArrayForJSON(b, oid) {
		return 0
	}
	return perByte * len(b)
}
