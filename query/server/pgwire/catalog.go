package pgwire

import (
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has the formats of the types that only the catalog has.

const int2VectorOID, oidVectorOID = 22, 30

// encodeCatalogValue returns nil unless a value has another format than the type that it is an alias of.
func encodeCatalogValue(v *eval.Vector, i int, oid uint32, format int16) []byte {
	switch isText := format == pgproto3.TextFormat; {
	case eval.IsLabelled(v.Type):
		number, name := eval.SplitLabelled(v.S[i])
		if isText {
			return []byte(name)
		}
		return types.AppendUint32(nil, uint32(number))
	case oid == int2VectorOID, oid == oidVectorOID:
		return encodeOIDVector(v.ElementsAt(i), isText)
	case isText:
	case oid == pgtype.QCharOID:
		return append([]byte(v.S[i]), 0)[:1]
	case oid == pgtype.XIDOID:
		return types.AppendUint32(nil, uint32(v.I[i]))
	}
	return nil
}

// encodeOIDVector encodes an int2vector or an oidvector. In binary format, it is an array with the lower bound 0.
func encodeOIDVector(elements *eval.Vector, isText bool) (out []byte) {
	if isText {
		var numbers []string
		for _, n := range elements.I {
			numbers = append(numbers, strconv.FormatInt(n, 10))
		}
		return []byte(strings.Join(numbers, " "))
	}
	oid := oidOf(elements.Type)
	for _, word := range []uint32{1, 0, oid, uint32(len(elements.I)), 0} {
		out = types.AppendUint32(out, word)
	}
	for _, n := range elements.I {
		out = types.AppendElement(out, types.AppendInt64(nil, n)[8-typeSizes[oid]:])
	}
	return out
}

// asPlainParameter returns a parameter of an alias as one of the type that it is an alias of.
func asPlainParameter(b []byte, oid uint32, format int16) ([]byte, uint32) {
	switch oid {
	case pgtype.QCharOID:
		return []byte(strings.TrimSuffix(string(b), "\x00")), pgtype.TextOID
	case pgtype.NameOID:
		return b, pgtype.TextOID
	case pgtype.XIDOID:
		return b, pgtype.OIDOID
	case int2VectorOID, oidVectorOID:
		if format == pgproto3.TextFormat {
			b = []byte(eval.OIDVectorAsArray(string(b)))
		}
		if oid == int2VectorOID {
			return b, pgtype.Int2ArrayOID
		}
		return b, pgtype.OIDArrayOID
	}
	return b, oid
}
