package ivf

import (
	"math"
	"slices"
	"unsafe"

	"github.com/nodedb/nodedb/vnodes/vector/vecmath"
)

// The bytes of an entry, for a point x in the list of centroid c. Floats are little-endian float32.
//
//	| step | error | square | slope | base | spread | signs: width/8 bytes | codes: width bytes |
//
//	codes   x, in multiples of step. error is their distance from x, and square is their squared length
//	signs   bit i%8 of byte i/8 is set where element i of x-c is positive; s stands for them as ±1
//	slope   with base and spread: the score of x for q is about slope*(q·s) + base + q·c, with a standard error of
//	        spread*|q-c|
const entryHeader = 24

func entryBytes(width int) int { return entryHeader + width/8 + width }

// appendEntry appends the entry of a point.
func appendEntry(dst []byte, point, centroid []float32, squareWeight float32) []byte {
	width, at := len(point), len(dst)
	dst = append(dst, make([]byte, entryBytes(width))...)
	signs, codes := dst[at+entryHeader:][:width/8], dst[at+entryHeader+width/8:][:width]
	largest, square := extent(point)
	step := stepFor(largest, math.MaxInt8)
	perStep := 1 / step
	var codeSquare, errorSquare, restSquare, restSum, centroidRest, centroidSigns float32
	for i, x := range point {
		code := nearestInt(x * perStep)
		codes[i] = byte(code)
		rounded := float32(code) * step
		codeSquare += rounded * rounded
		off := x - rounded
		errorSquare += off * off

		c := centroid[i]
		rest := x - c
		sign := math.Float32bits(rest) & (1 << 31)
		signs[i/8] |= byte(^sign>>31) << (i % 8)
		restSquare += rest * rest
		restSum += abs(rest)
		centroidRest += c * rest
		centroidSigns += math.Float32frombits(math.Float32bits(c) ^ sign)
	}
	var slope float32
	if restSum > 0 {
		slope = restSquare / restSum
	}
	base := centroidRest - slope*centroidSigns - squareWeight*square
	spread := sqrt((slope*slope*float32(width) - restSquare) / float32(width-1))
	appendFloats(dst[:at], step, sqrt(errorSquare), codeSquare, slope, base, spread)
	return dst
}

// scale is what the codes of an entry stand for.
type scale struct{ step, err, square float32 }

// List holds entries in the layout that a search reads. They are numbered from 0, in the order in which they were added.
// Several searches may read a list at a time, but not during Add.
type List struct {
	width   int
	signs   []byte // block by block, as vecmath.Sums reads them
	factors []vecmath.Factors
	scales  []scale
	codes   []int8
}

// NewList returns an empty list.
func (m *Model) NewList() *List { return &List{width: m.width} }

// Reset empties the list, and keeps its room.
func (l *List) Reset() {
	l.signs, l.factors, l.scales, l.codes = l.signs[:0], l.factors[:0], l.scales[:0], l.codes[:0]
}

// Len is the number of entries.
func (l *List) Len() int { return len(l.scales) }

// Bytes is the list's size in memory.
func (l *List) Bytes() int {
	return cap(l.signs) + cap(l.codes) + cap(l.scales)*int(unsafe.Sizeof(scale{})) +
		cap(l.factors)*int(unsafe.Sizeof(vecmath.Factors{}))
}

// Clone returns a copy without spare room.
func (l *List) Clone() *List {
	return &List{l.width, slices.Clone(l.signs), slices.Clone(l.factors), slices.Clone(l.scales), slices.Clone(l.codes)}
}

// Add copies an entry that Model.Encode made.
func (l *List) Add(entry []byte) error {
	if len(entry) != entryBytes(l.width) {
		return ErrFormat
	}
	l.add(entry)
	return nil
}

func (l *List) add(entry []byte) {
	lane, blockBytes := l.Len()%vecmath.Block, vecmath.Block*l.width/8
	if lane == 0 {
		l.signs, l.factors = append(l.signs, make([]byte, blockBytes)...), append(l.factors, vecmath.Factors{})
	}
	block, f := l.signs[len(l.signs)-blockBytes:], &l.factors[len(l.factors)-1]
	for j, b := range entry[entryHeader:][:l.width/8] {
		block[j*vecmath.Block+lane] = b
	}
	f.Slope[lane], f.Base[lane], f.Spread[lane] = floatAt(entry, 3), floatAt(entry, 4), floatAt(entry, 5)
	l.scales = append(l.scales, scale{floatAt(entry, 0), floatAt(entry, 1), floatAt(entry, 2)})
	l.codes = append(l.codes, unsafe.Slice((*int8)(unsafe.Pointer(&entry[len(entry)-l.width])), l.width)...)
}
