package colcodec

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// Where most items are near the base and some are far, no width suits them. Then each code, in its zigzag form, is cut
// into a class with a Huffman code, and its remaining bits:
//
//	| length uvarint | a huff0 block of each item's class | length uvarint | the remaining bits, the lowest first |
//
// The classes below 16 are those numbers. Each of the others has one length in bits, and the two bits after the first.
const (
	exactClasses = 16
	classBits    = 2
	// worthClasses is the bits an item from which on classes are tried.
	worthClasses = 1
)

// classOf also returns the number of remaining bits.
func classOf(code uint64) (class byte, rest int) {
	if code < exactClasses {
		return byte(code), 0
	}
	rest = bits.Len64(code) - 1 - classBits
	return byte(rest<<classBits + int(code>>rest) + exactClasses - 3<<classBits), rest
}

// sizeInClasses estimates the size of a plan's items in classes.
func (p *plan) sizeInClasses() (size float64) {
	var counts [256]int
	for _, q := range p.quotients {
		class, rest := classOf(zigzag(q))
		counts[class]++
		size += float64(rest)
	}
	for _, n := range counts {
		if n > 0 {
			size += float64(n) * max(1, math.Log2(float64(len(p.quotients))/float64(n)))
		}
	}
	return size
}

// appendClasses may append nothing. REQUIRES: appendCodes has planned the values.
func (s *Sequencer) appendClasses(dst []byte, values []int64) []byte {
	p, at := &s.plain, len(dst)
	out := append(dst, modeClasses)
	if d := &s.deltas; len(d.quotients) >= minHuffman && d.sizeInClasses() < p.sizeInClasses() {
		p, out[at] = d, modeClasses|modeDeltas
		out = binary.AppendVarint(out, values[0])
	}
	s.bytes, s.other = s.bytes[:0], s.other[:0]
	word, used := uint64(0), 0
	for _, q := range p.quotients {
		class, n := classOf(zigzag(q))
		rest := zigzag(q) & (1<<n - 1)
		s.bytes, word = append(s.bytes, class), word|rest<<used
		if used += n; used >= 64 {
			used -= 64
			s.other, word = binary.LittleEndian.AppendUint64(s.other, word), rest>>(n-used)
		}
	}
	s.other = binary.LittleEndian.AppendUint64(s.other, word)[:len(s.other)+(used+7)/8]
	h := huffmanWriters.Get().(*huffman)
	defer h.release(&huffmanWriters)
	block, err := h.compress(s.bytes)
	if err != nil {
		return dst
	}
	out = append(binary.AppendUvarint(p.appendBase(out, at, 0), uint64(len(block))), block...)
	return append(binary.AppendUvarint(out, uint64(len(s.other))), s.other...)
}

func (c *Cursor) classes(items []int64, base, step int64) {
	c.huffman(items, 0, 1)
	stored, at := c.Sized(), 0
	if c.Damaged {
		return
	}
	word := func(from int) uint64 {
		if from+8 <= len(stored) {
			return binary.LittleEndian.Uint64(stored[from:])
		}
		var last [8]byte
		copy(last[:], stored[min(from, len(stored)):])
		return binary.LittleEndian.Uint64(last[:])
	}
	for i, class := range items {
		code := uint64(class)
		if class >= exactClasses {
			n := int(class-exactClasses)>>classBits + 2
			rest := word(at/8) >> (at % 8)
			if n > 56 {
				rest |= word(at/8+8) << (64 - at%8)
			}
			code, at = (1<<classBits|code&(1<<classBits-1))<<n|rest&(1<<n-1), at+n
		}
		items[i] = base + step*(int64(code>>1)^-int64(code&1))
	}
	c.Require((at+7)/8 == len(stored))
}
