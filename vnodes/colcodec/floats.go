package colcodec

import (
	"encoding/binary"
	"math"
	"slices"
)

// Floats writes a section of doubles. Every bit is kept, also of NaNs and of -0.
//
//	| floatsScaled u8 | exponent u8 | integers (ints.go) | exceptions uvarint | their rows, packed | their bits, packed |
//	| floatsRaw u8 | compressed (compress.go): a little-endian u64 for each row |
//
// Most stored doubles began as decimal numbers. Such a value is an integer divided by 10^exponent, as in ALP (Afroozeh,
// Kuffo and Boncz, 2023). The values that this division does not restore are listed as exceptions.
func (w *Writer) Floats(values []float64) {
	w.checkRows(len(values))
	if w.scaledFloats(values) {
		return
	}
	room := byteLists.take(8 * len(values))
	defer byteLists.release(room)
	raw := *room
	for i, v := range values {
		if w.isNull(i) {
			v = 0
		}
		binary.LittleEndian.PutUint64(raw[8*i:], math.Float64bits(v))
	}
	w.out = w.compression.append(append(w.out, floatsRaw), raw)
}

const (
	maxExponent      = 18
	rowsPerException = 8  // with more exceptions, the section is raw
	exponentSample   = 64 // values
)

// scale returns the integer for a value, and whether dividing it by unit gives the same bits again.
func scale(v, unit float64) (int64, bool) {
	rounded := math.RoundToEven(v * unit)
	if math.Abs(rounded) < 1<<51 { // A NaN is not.
		n := int64(rounded)
		return n, math.Float64bits(float64(n)/unit) == math.Float64bits(v)
	}
	return 0, false
}

// exponentOf returns the least exponent that fits the most values of a sample.
func (w *Writer) exponentOf(values []float64) (best int) {
	most := 0
	for exponent := range maxExponent + 1 {
		fitting := 0
		for i := 0; i < len(values); i += 1 + len(values)/exponentSample {
			if _, exact := scale(values[i], math.Pow10(exponent)); exact && !w.isNull(i) {
				fitting++
			}
		}
		if fitting > most {
			best, most = exponent, fitting
		}
	}
	return best
}

func (w *Writer) scaledFloats(values []float64) (written bool) {
	exponent := w.exponentOf(values)
	room, gaps := intLists.take(len(values)), boolLists.take(len(values))
	defer intLists.release(room)
	defer boolLists.release(gaps)
	unit, scaled, missing := math.Pow10(exponent), *room, *gaps
	var rows, exceptions []int64
	for i, v := range values {
		n, exact := scale(v, unit)
		scaled[i], missing[i] = n, !exact || w.isNull(i)
		if exact || w.isNull(i) {
			continue
		}
		rows, exceptions = append(rows, int64(i)), append(exceptions, int64(math.Float64bits(v)))
		if len(rows) > len(values)/rowsPerException {
			return false
		}
	}
	if w.nulls != nil || rows != nil {
		fillGaps(scaled, missing)
	}
	w.out = appendInts(append(w.out, floatsScaled, byte(exponent)), scaled)
	w.out = appendPacked(appendPacked(binary.AppendUvarint(w.out, uint64(len(rows))), rows), exceptions)
	return true
}

// Floats is a section of doubles.
type Floats struct {
	values packed
	unit   float64 // 0: the values are the doubles' bits
	nulls  []bool

	exceptionRows, exceptionBits []int64
}

// Floats opens the next section.
func (r *Reader) Floats() *Floats {
	c, encoding := &Floats{nulls: r.Nulls}, r.in.Byte()
	if encoding == floatsRaw {
		raw := r.decompressed(8 * r.Rows)
		c.values = packed{step: 1, width: 64, codes: raw}
		return c
	}
	exponent := r.in.Byte()
	r.in.Require(encoding == floatsScaled && exponent <= maxExponent)
	c.unit, c.values = math.Pow10(int(exponent)), r.ints()
	n := r.in.Count(r.Rows)
	c.exceptionRows = r.unpacked(n)
	c.exceptionBits = r.unpacked(n)
	r.in.Require(slices.IsSorted(c.exceptionRows))
	return c
}

// Pick sets dst[i] to the value of rows[i]. The rows ascend.
func (c *Floats) Pick(dst []float64, rows []int32) {
	var buffer [256]int64
	for at, unit := 0, c.unit; at < len(rows); at += len(buffer) {
		part := buffer[:min(len(buffer), len(rows)-at)]
		out := dst[at:][:len(part)]
		pick(&c.values, part, rows[at:at+len(part)])
		if unit == 0 {
			for i, n := range part {
				out[i] = math.Float64frombits(uint64(n))
			}
			continue
		}
		for i, n := range part {
			out[i] = float64(n) / unit
		}
	}
	if len(rows) > 0 {
		e, _ := slices.BinarySearch(c.exceptionRows, int64(rows[0]))
		for ; e < len(c.exceptionRows) && c.exceptionRows[e] <= int64(rows[len(rows)-1]); e++ {
			if i, found := slices.BinarySearch(rows, int32(c.exceptionRows[e])); found {
				dst[i] = math.Float64frombits(uint64(c.exceptionBits[e]))
			}
		}
	}
	zeroNulls(dst, c.nulls, rows)
}

// Bytes is the memory that the section holds, without the NULLs.
func (c *Floats) Bytes() int { return len(c.values.codes) + 16*len(c.exceptionRows) }
