package eval

import (
	"encoding/binary"
	"math/big"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Decode reads n rows of CQL [bytes] values into a vector for each type. Nothing of rows is kept.
func Decode(rows []byte, n int, of []*types.Type) []*Vector {
	out, text := make([]*Vector, len(of)), ""
	for c, t := range of {
		if out[c] = NewVector(t, n); out[c].Class == Strings && text == "" {
			text = string(rows)
		}
	}
	at := 0
	for i := range n {
		for _, v := range out {
			size := int(int32(binary.BigEndian.Uint32(rows[at:])))
			at += 4
			switch {
			case size < 0 || size == 0 && !v.Type.IsText() && v.Type.Kind != types.Blob:
				v.Null[i] = true
				continue
			case v.Class == Strings:
				v.S[i] = text[at : at+size]
			default:
				v.decodeNumber(i, rows[at:at+size])
			}
			at += size
		}
	}
	return out
}

// AppendRows appends some columns as Decode reads them.
func (b *Batch) AppendRows(dst []byte, columns []int) []byte {
	for i := range b.N {
		for _, c := range columns {
			dst = b.Cols[c].AppendElement(dst, i)
		}
	}
	return dst
}

// ValueOf makes a vector of one valid CQL value; nil is NULL.
func ValueOf(t *types.Type, b []byte) *Vector {
	v := NewVector(t, 1)
	switch {
	case b == nil || len(b) == 0 && !t.IsText() && t.Kind != types.Blob:
		v.Null[0] = true
	case v.Class == Strings:
		v.S[0] = string(b)
	default:
		v.decodeNumber(0, b)
	}
	return v
}

func (v *Vector) decodeNumber(i int, b []byte) {
	switch v.Class {
	case Ints:
		v.I[i] = decodeInt(v.Type.Kind, b)
	case Floats:
		v.F[i] = decodeFloat(v.Type.Kind, b)
	default:
		v.D[i] = decodeExact(v.Type.Kind, b)
	}
}

func decodeInt(kind types.Kind, b []byte) int64 {
	switch kind {
	case types.Boolean:
		return Truth(types.Bool(b))
	case types.Date:
		return int64(types.Uint32(b)) - types.DateCenter
	}
	return types.Integer(b)
}

func decodeFloat(kind types.Kind, b []byte) float64 {
	if kind == types.Float {
		return float64(types.Float32(b))
	}
	return types.Float64(b)
}

func decodeExact(kind types.Kind, b []byte) Decimal {
	scale := int32(0)
	if kind == types.Decimal {
		scale, b = types.Int32(b[:4]), b[4:]
	}
	return decodeDecimal(b, scale)
}

// Value gives a value's CQL bytes; nil for NULL.
func (v *Vector) Value(i int) []byte {
	if v.Null[i] {
		return nil
	}
	return v.appendValue([]byte{}, i)
}

// AppendElement appends a value as a CQL [bytes].
func (v *Vector) AppendElement(dst []byte, i int) []byte {
	if v.Null[i] {
		return types.AppendElement(dst, nil)
	}
	dst, mark := types.BeginElement(dst)
	dst = v.appendValue(dst, i)
	types.EndElement(dst, mark)
	return dst
}

func (v *Vector) appendValue(dst []byte, i int) []byte {
	switch v.Type.Kind {
	case types.Boolean, types.Tinyint:
		return append(dst, byte(v.I[i]))
	case types.Smallint:
		return types.AppendInt16(dst, int16(v.I[i]))
	case types.Int:
		return types.AppendInt32(dst, int32(v.I[i]))
	case types.Date:
		return types.AppendUint32(dst, uint32(v.I[i]+types.DateCenter))
	case types.Bigint, types.Counter, types.Timestamp, types.Time:
		return types.AppendInt64(dst, v.I[i])
	case types.Float:
		return types.AppendFloat(dst, float32(v.F[i]))
	case types.Double:
		return types.AppendDouble(dst, v.F[i])
	case types.Decimal:
		return v.D[i].appendUnscaled(types.AppendInt32(dst, v.D[i].scale))
	case types.Varint:
		return v.D[i].appendUnscaled(dst)
	}
	return append(dst, v.S[i]...)
}

// appendUnscaled appends the digits as a varint.
func (d *Decimal) appendUnscaled(dst []byte) []byte {
	if d.large != nil {
		return types.AppendVarint(dst, d.large)
	}
	return types.AppendVarint(dst, big.NewInt(d.small)) // which stays on the stack
}

// Truth returns 1 for true and 0 for false, as a vector holds booleans.
func Truth(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
