// Package vecmath has the inner loops of vector search: in assembly for AVX2 and NEON, and in Go for other processors.
// It imports nothing of nodedb. Start reading at Dot.
package vecmath

// Lanes is the number of dimensions that Dot multiplies at a time.
const Lanes = 16

// Block is the number of vectors that Sums and Above handle at a time.
const Block = 32

// MaxTerm is the largest value in a lookup table of Sums. Two of them must fit in a byte.
const MaxTerm = 127

// Dot returns the dot product of a and the first len(a) elements of b.
// REQUIRES: len(a) is a positive multiple of Lanes, and the sum fits in an int32.
func Dot(a []int16, b []int8) int32 { return dot(a, b[:len(a)]) }

// Sums adds up table lookups for a block of vectors that have one bit a dimension.
//
// Byte j of vector i is bits[j*Block+i]. Its low four bits select one of tables[j*32:][:16], and its high four bits one
// of the next 16. REQUIRES: len(tables) is a positive multiple of 32, no term exceeds MaxTerm, and the sums fit.
func Sums(tables, bits []byte, out *[Block]uint16) { sums(tables, bits[:len(tables)], out) }

// Factors turn the sums of a block into upper bounds of scores.
type Factors struct{ Slope, Base, Spread [Block]float32 }

// Terms are the part of that conversion which is the same for all vectors.
type Terms struct{ Step, Offset, Doubt, Bar float32 }

// Above returns a mask in which bit i is set unless
//
//	Slope[i]*(Step*sums[i] + Offset) + Base[i] + Spread[i]*Doubt < Bar
//
// A NaN therefore sets its bit. Processors may round differently.
func Above(sums *[Block]uint16, f *Factors, t *Terms) uint32 { return above(sums, f, t) }

func plainDot(a []int16, b []int8) (sum int32) {
	for i, x := range b[:len(a)] {
		sum += int32(a[i]) * int32(x)
	}
	return sum
}

func plainSums(tables, bits []byte, out *[Block]uint16) {
	*out = [Block]uint16{}
	for j := 0; j < len(tables); j += Block {
		table := (*[32]byte)(tables[j:])
		for i, b := range (*[Block]byte)(bits[j:]) {
			out[i] += uint16(table[b&15] + table[16+b>>4])
		}
	}
}

func plainAbove(sums *[Block]uint16, f *Factors, t *Terms) (mask uint32) {
	step, offset, doubt, bar := t.Step, t.Offset, t.Doubt, t.Bar
	for i, sum := range sums {
		if bound := f.Slope[i]*(step*float32(sum)+offset) + f.Base[i] + f.Spread[i]*doubt; !(bound < bar) {
			mask |= 1 << i
		}
	}
	return mask
}
