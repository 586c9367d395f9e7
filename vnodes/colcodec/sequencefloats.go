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

// exponentOf returns the least exponent that fits nearly all values of a sample that any fits, but for so many units in
// their last place.
func (p Precision) exponentOf(values []int64, tolerance int64) int {
	var least [maxExponent + 1]int
	fitting := 0
	for i := 0; i < len(values); i += 1 + len(values)/32 {
		for exponent := range least {
			n, exact := p.scale(values[i], math.Pow10(exponent))
			if off := values[i] - p.bits(float64(n)/math.Pow10(exponent)); exact || -tolerance <= off && off <= tolerance {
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
	// In place of an exponent:
	unscaled     = 0xFF
	corrected    = 0xFE
	inDictionary = 0xFD

	nearDecimal     = 8  // units in the last place, by which sums and products of decimal numbers miss one
	worthDictionary = 2  // bits a value
	worthTrying     = 12 // bits a scaled value, from which on compressing the raw values may be better
)

// AppendFloats writes floating-point values, which are given as their bits. Every bit is kept. The bits of a Single
// are extended by its sign.
//
//	| exponent u8 | sequence of the scaled values | n uvarint | sequence of n rows | sequence of their bits |
//	| 0xFF | length uvarint | compressed (compress.go): the little-endian bytes of the values |
//	| 0xFE | exponent u8 | sequence of the scaled values | sequence of what their bits lack |
//	| 0xFD | n uvarint | n distinct values, in another of these forms | sequence of each value's place among them |
//
// Writer.Floats explains the scaling and its n exceptions. The third form is for numbers such as 0.30000000000000004.
func (s *Sequencer) AppendFloats(dst []byte, values []int64, p Precision) []byte {
	if len(values) == 0 {
		return dst
	}
	at := len(dst)
	if dst = s.appendEachFloat(dst, values, p); s.Extended && len(values) >= minHuffman && 8*(len(dst)-at) >= worthDictionary*len(values) {
		end := len(dst)
		dst = smallerOf(s.appendDictionary(dst, values, p), at, end)
	}
	return dst
}

// appendDictionary appends nothing if most values differ.
func (s *Sequencer) appendDictionary(dst []byte, values []int64, p Precision) []byte {
	var seen [256]uint64 // a quick count, which collisions make a little low
	count := 0
	for _, v := range values {
		hash := uint64(v) * 0x9E3779B97F4A7C15 >> 50
		count += int(^seen[hash/64] >> (hash % 64) & 1)
		seen[hash/64] |= 1 << (hash % 64)
	}
	if 2*count > len(values) {
		return dst
	}
	distinct, places := slices.Compact(slices.Sorted(slices.Values(values))), make([]int64, len(values))
	for i, v := range values {
		place, _ := slices.BinarySearch(distinct, v)
		places[i] = int64(place)
	}
	dst = binary.AppendUvarint(append(dst, inDictionary), uint64(len(distinct)))
	return s.AppendInts(s.appendEachFloat(dst, distinct, p), places)
}

func (s *Sequencer) appendCorrected(dst []byte, values []int64, p Precision) []byte {
	exponent := p.exponentOf(values, nearDecimal)
	unit, previous := math.Pow10(exponent), int64(0)
	s.scaled, s.corrections = s.scaled[:0], s.corrections[:0]
	for _, bits := range values {
		if n, exact := p.scale(bits, unit); exact || n != 0 {
			previous = n
		}
		s.scaled, s.corrections = append(s.scaled, previous), append(s.corrections, bits-p.bits(float64(previous)/unit))
	}
	return s.AppendInts(s.AppendInts(append(dst, corrected, byte(exponent)), s.scaled), s.corrections)
}

func (s *Sequencer) appendEachFloat(dst []byte, values []int64, p Precision) []byte {
	at := len(dst)
	dst, exceptions := s.appendScaled(dst, values, p)
	if end := len(dst); s.Extended && end == at {
		dst = s.appendCorrected(dst, values, p)
	} else if s.Extended && exceptions > 0 {
		dst = smallerOf(s.appendCorrected(dst, values, p), at, end)
	}
	scaled := len(dst) > at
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

// appendScaled also counts the exceptions. It appends nothing if those are most values.
func (s *Sequencer) appendScaled(dst []byte, values []int64, p Precision) ([]byte, int) {
	exponent := p.exponentOf(values, 0)
	unit, previous := math.Pow10(exponent), int64(0)
	s.scaled = s.scaled[:0]
	var rows, exceptions []int64
	for i, bits := range values {
		if n, exact := p.scale(bits, unit); exact {
			previous = n
		} else if rows, exceptions = append(rows, int64(i)), append(exceptions, bits); 2*len(rows) > len(values) {
			return dst, len(rows)
		}
		s.scaled = append(s.scaled, previous)
	}
	dst = s.AppendInts(append(dst, byte(exponent)), s.scaled)
	return s.AppendInts(s.AppendInts(binary.AppendUvarint(dst, uint64(len(rows))), rows), exceptions), len(rows)
}

// Floats reads the bits of len(dst) values.
func (c *Cursor) Floats(dst []int64, p Precision) {
	if len(dst) == 0 {
		return
	}
	if len(c.Rest) == 0 || c.Rest[0] != inDictionary {
		c.eachFloat(dst, p)
		return
	}
	c.Byte()
	distinct := make([]int64, max(1, c.Count(len(dst))))
	c.eachFloat(distinct, p)
	c.Ints(dst)
	for i, place := range dst {
		if !c.Require(uint64(place) < uint64(len(distinct))) {
			return
		}
		dst[i] = distinct[place]
	}
}

func (c *Cursor) eachFloat(dst []int64, p Precision) {
	form := c.Byte()
	exponent := form
	if form == unscaled {
		c.rawFloats(dst, p)
		return
	}
	if form == corrected {
		exponent = c.Byte()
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
	if form == corrected {
		corrections := make([]int64, len(dst))
		c.Ints(corrections)
		for i, by := range corrections {
			dst[i] += by
		}
		return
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
	r := &Reader{in: Cursor{Rest: c.Sized()}}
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
