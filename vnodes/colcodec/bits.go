package colcodec

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
)

// packed is a list of integers in frame-of-reference form. Value i is base + step × code i, modulo 2^64.
//
//	| base varint | step uvarint | largest code uvarint | codes |
//
// Each code takes as many bits as the largest, the lowest bit first. Above 56 bits it takes 64, so that one load
// always reads a whole code.
type packed struct {
	base          int64
	step, largest uint64
	width         uint
	codes         []byte // followed by the padding
}

const widestPacked = 56

func widthOf(largest uint64) uint {
	if width := uint(bits.Len64(largest)); width <= widestPacked {
		return width
	}
	return 64
}

func packedBytes(n int, width uint) int { return (n*int(width) + 7) / 8 }

// divisor divides its multiples by a multiplication (Granlund and Montgomery, 1994).
type divisor struct {
	inverse uint64 // of its odd factor, modulo 2^64
	twos    int
	limit   uint64 // the largest quotient
}

func divisorOf(n uint64) divisor {
	twos := bits.TrailingZeros64(n)
	odd := n >> twos
	inverse := odd
	for inverse*odd != 1 { // Each step doubles the number of correct bits.
		inverse *= 2 - odd*inverse
	}
	return divisor{inverse, twos, math.MaxUint64 / n}
}

// quotient is above the limit unless n is a multiple.
func (d divisor) quotient(n uint64) uint64 { return bits.RotateLeft64(n*d.inverse, -d.twos) }

// frameOf chooses the base, step and width for some values.
func frameOf(values []int64) packed {
	if len(values) == 0 {
		return packed{step: 1}
	}
	least, most := values[0], values[0]
	for _, v := range values {
		least, most = min(least, v), max(most, v)
	}
	step := max(uint64(most-least), 1)
	by := divisorOf(step)
	for i := 0; i < len(values) && step > 1; i++ { // the greatest common divisor
		if rest := uint64(values[i] - least); by.quotient(rest) > by.limit {
			for rest != 0 {
				step, rest = rest, step%rest
			}
			by = divisorOf(step)
		}
	}
	largest := uint64(most-least) / step
	return packed{base: least, step: step, largest: largest, width: widthOf(largest)}
}

// append encodes the values that the frame was chosen for.
func (p packed) append(dst []byte, values []int64) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(binary.AppendVarint(dst, p.base), p.step), p.largest)
	return p.appendCodes(dst, values)
}

func (p packed) appendCodes(dst []byte, values []int64) []byte {
	if p.width == 0 {
		return dst
	}
	end := len(dst) + packedBytes(len(values), p.width)
	dst = slices.Grow(dst, end-len(dst)+padding)
	writeCodes(dst[len(dst):end+padding], values, p.base, divisorOf(p.step), p.width)
	return dst[:end]
}

func writeCodes(dst []byte, values []int64, base int64, step divisor, width uint) {
	word, used, at := uint64(0), uint(0), 0
	for _, v := range values {
		code := step.quotient(uint64(v - base))
		word |= code << (used % 64)
		if used += width; used >= 64 {
			binary.LittleEndian.PutUint64(dst[at:at+8], word)
			at, used = at+8, used-64
			word = code >> 1 >> ((width - used - 1) % 64)
		}
	}
	binary.LittleEndian.PutUint64(dst[at:], word)
}

func appendPacked(dst []byte, values []int64) []byte { return frameOf(values).append(dst, values) }

// holding packs the values that the frame was chosen for in memory of their own.
func (p packed) holding(values []int64) packed {
	p.codes = append(p.appendCodes(nil, values), make([]byte, padding)...)
	return p
}

func (r *Reader) packed(n int) packed {
	p := packed{base: r.in.Varint(), step: r.in.Uvarint(), largest: r.in.Uvarint()}
	p.width = widthOf(p.largest)
	codes := r.in.Take(packedBytes(n, p.width))
	if r.in.Require(p.step > 0) {
		p.codes = codes[:len(codes)+padding]
	}
	return p
}

// unpacked reads a packed list and decodes it; nil if the chunk is damaged.
func (r *Reader) unpacked(n int) []int64 {
	p := r.packed(n)
	if r.in.Damaged {
		return nil
	}
	values := make([]int64, n)
	read(&p, values, 0)
	return values
}

func (p *packed) mask() uint64 { return 1<<p.width - 1 }

// load returns at least 57 bits from a bit's position on, or 64 from a byte's.
func load(codes []byte, bit uint) uint64 {
	at := bit / 8
	return binary.LittleEndian.Uint64(codes[at:at+8]) >> (bit % 8)
}

// read decodes len(dst) values from a row on.
func read[T int32 | int64](p *packed, dst []T, from int) {
	codes, width, mask, base, step := p.codes, p.width, p.mask(), uint64(p.base), p.step
	bit := uint(from) * width
	if width <= widestPacked/4 {
		for shift := width % 64; len(dst) >= 4; dst = dst[4:] {
			word := load(codes, bit)
			dst[0] = T(base + word&mask*step)
			word >>= shift
			dst[1] = T(base + word&mask*step)
			word >>= shift
			dst[2] = T(base + word&mask*step)
			word >>= shift
			dst[3] = T(base + word&mask*step)
			bit += 4 * width
		}
	}
	for i := range dst {
		dst[i] = T(base + load(codes, bit)&mask*step)
		bit += width
	}
}

// pick decodes the values of some rows, which ascend.
func pick[T int32 | int64](p *packed, dst []T, rows []int32) {
	dst = dst[:len(rows)]
	if contiguous(rows) {
		read(p, dst, int(rows[0]))
		return
	}
	codes, width, mask, base, step := p.codes, p.width, p.mask(), uint64(p.base), p.step
	for i, r := range rows {
		dst[i] = T(base + load(codes, uint(r)*width)&mask*step)
	}
}
