package colcodec

import (
	"encoding/binary"
	"math"
	"slices"
)

// Precision is the number of bytes of a floating-point value.
type Precision int

// The precisions.
const (
	Single Precision = 4
	Double Precision = 8
)

// Value returns the number that some bits are. Those of a Single are the low 32.
func (p Precision) Value(bits int64) float64 {
	if p == Single {
		return float64(math.Float32frombits(uint32(bits)))
	}
	return math.Float64frombits(uint64(bits))
}

// bits rounds a number. The bits of a Single are extended by its sign.
func (p Precision) bits(v float64) int64 {
	if p == Single {
		return int64(int32(math.Float32bits(float32(v))))
	}
	return int64(math.Float64bits(v))
}

// scale returns the integer for a value, and whether dividing it by unit gives the same bits again.
func (p Precision) scale(bits int64, unit float64) (int64, bool) {
	rounded := math.RoundToEven(p.Value(bits) * unit)
	if math.IsNaN(rounded) || math.Abs(rounded) >= 1<<51 {
		return 0, false
	}
	n := int64(rounded)
	return n, p.bits(float64(n)/unit) == bits
}

// exponentOf returns the least exponent that fits nearly all values of a sample that any fits.
func (p Precision) exponentOf(values []int64) int {
	var least [maxExponent + 1]int
	fitting := 0
	for i := 0; i < len(values); i += 1 + len(values)/32 {
		for exponent := range least {
			if _, exact := p.scale(values[i], math.Pow10(exponent)); exact {
				least[exponent]++
				fitting++
				break
			}
		}
	}
	exponent := maxExponent
	for above := least[exponent]; exponent > 0 && above <= fitting/16; above += least[exponent] {
		exponent--
	}
	return exponent
}

const (
	unscaled    = 0xFF // in place of an exponent
	worthTrying = 12   // bits a scaled value, from which on compressing the raw values may be better
)

// AppendFloats writes floating-point values, which are given as their bits. Every bit is kept. The bits of a Single
// are extended by its sign.
//
//	| exponent u8 | sequence of the scaled values | n uvarint | sequence of n rows | sequence of their bits |
//	| 0xFF | length uvarint | compressed (compress.go): the little-endian bytes of the values |
//
// Writer.Floats explains the scaling and its n exceptions.
func (s *Sequencer) AppendFloats(dst []byte, values []int64, p Precision) []byte {
	if len(values) == 0 {
		return dst
	}
	at := len(dst)
	dst, scaled := s.appendScaled(dst, values, p)
	if scaled && (!s.Dense || 8*(len(dst)-at) < worthTrying*len(values)) {
		return dst
	}
	s.bytes = s.bytes[:0]
	for _, bits := range values {
		s.bytes = binary.LittleEndian.AppendUint64(s.bytes, uint64(bits))[:len(s.bytes)+int(p)]
	}
	method := None
	if s.Dense {
		method = Zstd
	}
	raw := method.append(nil, s.bytes)
	if scaled && len(dst)-at <= len(raw)+3 {
		return dst
	}
	return append(binary.AppendUvarint(append(dst[:at], unscaled), uint64(len(raw))), raw...)
}

func (s *Sequencer) appendScaled(dst []byte, values []int64, p Precision) (_ []byte, written bool) {
	exponent := p.exponentOf(values)
	unit, previous := math.Pow10(exponent), int64(0)
	s.scaled = s.scaled[:0]
	var rows, exceptions []int64
	for i, bits := range values {
		if n, exact := p.scale(bits, unit); exact {
			previous = n
		} else if rows, exceptions = append(rows, int64(i)), append(exceptions, bits); 2*len(rows) > len(values) {
			return dst, false
		}
		s.scaled = append(s.scaled, previous)
	}
	dst = s.AppendInts(append(dst, byte(exponent)), s.scaled)
	return s.AppendInts(s.AppendInts(binary.AppendUvarint(dst, uint64(len(rows))), rows), exceptions), true
}

// Floats reads the bits of len(dst) values.
func (c *Cursor) Floats(dst []int64, p Precision) {
	if len(dst) == 0 {
		return
	}
	exponent := c.Byte()
	if exponent == unscaled {
		c.rawFloats(dst, p)
		return
	}
	c.Require(exponent <= maxExponent)
	c.Ints(dst)
	if exponent == 0 && p == Double {
		for i, n := range dst {
			dst[i] = int64(math.Float64bits(float64(n)))
		}
	} else {
		unit := math.Pow10(int(exponent))
		for i, n := range dst {
			dst[i] = p.bits(float64(n) / unit)
		}
	}
	n := c.Count(len(dst))
	exceptions := make([]int64, 2*n)
	c.Ints(exceptions[:n])
	c.Ints(exceptions[n:])
	for i, r := range exceptions[:n] {
		if c.Require(r >= 0 && r < int64(len(dst))) {
			dst[r] = exceptions[n+i]
		}
	}
}

func (c *Cursor) rawFloats(dst []int64, p Precision) {
	r := &Reader{rest: slices.Concat(c.Sized(), make([]byte, padding))}
	raw := r.decompressed(int(p) * len(dst))
	if !c.Require(r.Close() == nil) {
		return
	}
	for i := range dst {
		if p == Single {
			dst[i] = int64(int32(binary.LittleEndian.Uint32(raw[4*i:])))
		} else {
			dst[i] = int64(binary.LittleEndian.Uint64(raw[8*i:]))
		}
	}
}
