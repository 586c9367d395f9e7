package eval

import (
	"encoding/binary"
	"errors"
	"math"
	"math/big"
	"math/bits"
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Batches travel between nodes as frames of 1 to MaxBatchRows rows, column by column. Both sides know the columns' types.
// Only nodes of one release exchange frames, and none is stored, so a frame has no version. Numbers are little-endian.
//
//	frame     | rows u16 | column … |
//	column    | 0 u8 | values |   or, if a value is NULL,   | 1 u8 | a bit for each row | values |
//
//	integers  | width u8 = 0, 1, 2, 4 or 8 | minimum i64 | value - minimum, in width bytes … |
//	floats    | f64 … |
//	strings   | lengths as integers | bytes |
//	decimals  | scales as integers | 0 u8 | unscaled values as integers |
//	                            or | 1 u8 | unscaled values as strings, each a sign byte and a big-endian magnitude |

var errFrame = errors.New("the encoded columns are malformed")

// AppendColumns appends some columns as DecodeColumns reads them. Several batches may be appended to one buffer.
func (b *Batch) AppendColumns(dst []byte, columns []int) []byte {
	var scratch []int64
	for at := 0; at < b.N; at += BatchRows {
		to := min(at+BatchRows, b.N)
		dst = binary.LittleEndian.AppendUint16(dst, uint16(to-at))
		for _, c := range columns {
			v := b.Cols[c]
			dst = appendNullBits(dst, v.Null[at:to])
			switch v.Class {
			case Ints:
				dst = appendNarrowed(dst, v.I[at:to])
			case Floats:
				for _, f := range v.F[at:to] {
					dst = binary.LittleEndian.AppendUint64(dst, math.Float64bits(f))
				}
			case Decimals:
				scratch = slices.Grow(scratch[:0], to-at)[:to-at]
				dst = appendDecimalColumn(dst, v.D[at:to], scratch)
			default:
				scratch = slices.Grow(scratch[:0], to-at)[:to-at]
				dst = appendStringColumn(dst, v.S[at:to], scratch)
			}
		}
	}
	return dst
}

func appendNullBits(dst []byte, nulls []bool) []byte {
	if !slices.Contains(nulls, true) {
		return append(dst, 0)
	}
	at := len(dst) + 1
	dst = append(append(dst, 1), make([]byte, (len(nulls)+7)/8)...)
	for i, null := range nulls {
		if null {
			dst[at+i/8] |= 1 << (i % 8)
		}
	}
	return dst
}

func appendNarrowed(dst []byte, list []int64) []byte {
	least, most := list[0], list[0]
	for _, n := range list {
		least, most = min(least, n), max(most, n)
	}
	width := int([...]byte{0, 1, 2, 4, 4, 8, 8, 8, 8}[(bits.Len64(uint64(most-least))+7)/8])
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(width)), uint64(least))
	if width == 0 {
		return dst
	}
	// Each value is written as eight bytes, and the next one overwrites those beyond the width.
	at := len(dst)
	dst = slices.Grow(dst, width*len(list)+8)
	room := dst[:cap(dst)]
	for _, n := range list {
		binary.LittleEndian.PutUint64(room[at:], uint64(n-least))
		at += width
	}
	return room[:at]
}

func appendStringColumn(dst []byte, list []string, scratch []int64) []byte {
	size := 0
	for i, s := range list {
		scratch[i] = int64(len(s))
		size += len(s)
	}
	dst = slices.Grow(appendNarrowed(dst, scratch), size)
	for _, s := range list {
		dst = append(dst, s...)
	}
	return dst
}

func appendDecimalColumn(dst []byte, list []Decimal, scratch []int64) []byte {
	large := false
	for i, d := range list {
		scratch[i] = int64(d.scale)
		large = large || d.large != nil
	}
	dst = appendNarrowed(dst, scratch)
	if large {
		texts := make([]string, len(list))
		for i, d := range list {
			n := d.unscaled()
			texts[i] = string(append([]byte{byte(Truth(n.Sign() < 0))}, n.Bytes()...))
		}
		return appendStringColumn(append(dst, 1), texts, scratch)
	}
	for i, d := range list {
		scratch[i] = d.small
	}
	return appendNarrowed(append(dst, 0), scratch)
}

// DecodeColumns reads all frames that AppendColumns wrote, and fails if they are malformed. It doesn't look inside
// texts and collections. The batches don't alias data.
func DecodeColumns(data []byte, columns []int, of []*types.Type) (list []*Batch) {
	r := &frameReader{rest: data}
	width := 0
	if len(columns) > 0 {
		width = slices.Max(columns) + 1
	}
	for len(r.rest) > 0 {
		b := &Batch{N: int(binary.LittleEndian.Uint16(r.take(2))), Cols: make([]*Vector, width)}
		if b.N == 0 || b.N > MaxBatchRows {
			Fail(errFrame)
		}
		for i, c := range columns {
			b.Cols[c] = NewVector(of[i], b.N)
			r.column(b.Cols[c])
		}
		list = append(list, b)
	}
	return list
}

// Check fails if a vector that DecodeColumns has read holds a value that its type cannot have, and that functions
// would trip over.
func (v *Vector) Check() {
	const most = types.MaxDecimalScale
	switch kind := v.Type.Kind; {
	case kind == types.Boolean && slices.ContainsFunc(v.I, func(n int64) bool { return n&^1 != 0 }),
		slices.ContainsFunc(v.D, func(d Decimal) bool { return d.scale > most || d.scale < -most }):
		Fail(errFrame)
	case v.Type.IsText() || kind == types.Blob || hasIntervals(v.Type):
		return
	}
	for _, s := range v.S {
		if s != "" {
			Check(v.Type.Validate([]byte(s)))
		}
	}
}

type frameReader struct {
	rest    []byte
	scratch []int64
}

func (r *frameReader) take(n int) []byte {
	if n > len(r.rest) {
		Fail(errFrame)
	}
	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *frameReader) column(v *Vector) {
	n := len(v.Null)
	if r.take(1)[0] != 0 {
		nulls := r.take((n + 7) / 8)
		for i := range v.Null {
			v.Null[i] = nulls[i/8]&(1<<(i%8)) != 0
		}
	}
	switch v.Class {
	case Ints:
		r.integers(v.I)
	case Floats:
		data := r.take(8 * n)
		for i := range v.F {
			v.F[i] = math.Float64frombits(binary.LittleEndian.Uint64(data[8*i:]))
		}
	case Decimals:
		r.decimals(v.D)
	default:
		r.strings(v.S)
	}
}

func (r *frameReader) integers(into []int64) {
	head := r.take(9)
	least, data := int64(binary.LittleEndian.Uint64(head[1:])), r.take(int(head[0])*len(into))
	switch head[0] {
	case 0:
		for i := range into {
			into[i] = least
		}
	case 1:
		for i := range into {
			into[i] = least + int64(data[i])
		}
	case 2:
		for i := range into {
			into[i] = least + int64(binary.LittleEndian.Uint16(data[2*i:]))
		}
	case 4:
		for i := range into {
			into[i] = least + int64(binary.LittleEndian.Uint32(data[4*i:]))
		}
	case 8:
		for i := range into {
			into[i] = least + int64(binary.LittleEndian.Uint64(data[8*i:]))
		}
	default:
		Fail(errFrame)
	}
}

// borrowed reads n integers that are valid until the next call.
func (r *frameReader) borrowed(n int) []int64 {
	r.scratch = slices.Grow(r.scratch[:0], n)[:n]
	r.integers(r.scratch)
	return r.scratch
}

func (r *frameReader) strings(into []string) {
	lengths, size := r.borrowed(len(into)), 0
	for _, n := range lengths {
		if n < 0 || n > int64(len(r.rest)) {
			Fail(errFrame)
		}
		size += int(n)
	}
	all := string(r.take(size))
	for i, n := range lengths {
		into[i], all = all[:n], all[n:]
	}
}

func (r *frameReader) decimals(into []Decimal) {
	for i, scale := range r.borrowed(len(into)) {
		into[i].scale = int32(scale)
	}
	if r.take(1)[0] == 0 {
		for i, n := range r.borrowed(len(into)) {
			into[i].small = n
		}
		return
	}
	texts := make([]string, len(into))
	r.strings(texts)
	for i, s := range texts {
		if s == "" {
			Fail(errFrame)
		}
		n := new(big.Int).SetBytes([]byte(s[1:]))
		if s[0] != 0 {
			n.Neg(n)
		}
		into[i] = decimalOf(n, into[i].scale)
	}
}
