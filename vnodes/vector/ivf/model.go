// Package ivf is the arithmetic of an approximate vector index: an inverted file, whose posting lists hold the vectors
// that are nearest to each of some centroids. It has no I/O, clock or goroutine; vnodes/storage stores the lists.
// Start reading at Search.
//
// A vector is centred, rotated, and quantized twice:
//
//   - to one bit a dimension: the signs of its difference from its list's centroid. These give an unbiased estimate of a
//     score with a known standard error (Gao and Long, "RaBitQ", SIGMOD 2024), in a few nanoseconds;
//   - to one byte a dimension. These are used only where the first estimate comes close to the best scores so far.
//
// Rejected: a graph (HNSW). Each write would read and change dozens of nodes, where an entry of a list is one blind
// write. A graph also needs repairs after deletes, and can't skip to a token range.
package ivf

import (
	"encoding/binary"
	"errors"
	"math"
	"sync"

	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

// outlierList is the list of the vectors that are too long for float32 arithmetic. Every search offers all of them.
const outlierList = 0

// ErrFormat says that bytes are not a model or an entry.
var ErrFormat = errors.New("ivf: invalid format")

// Model assigns vectors to lists and quantizes them. Immutable, and safe for concurrent use.
type Model struct {
	space
	centroids []float32 // width for each list but the outliers
	routes    *List     // the same, quantized, to find the nearest quickly
	searches  sync.Pool // of *Search
}

func newModel(s space, centroids []float32) *Model {
	m := &Model{space: s, centroids: centroids}
	m.routes = m.NewList()
	origin, entry := make([]float32, s.width), []byte(nil)
	for at := 0; at < len(centroids); at += s.width {
		entry = appendEntry(entry[:0], centroids[at:][:s.width], origin, 0.5)
		m.routes.add(entry)
	}
	return m
}

// Lists is the number of lists. They are numbered from 0.
func (m *Model) Lists() int { return 1 + m.routes.Len() }

// Bytes is the model's size in memory.
func (m *Model) Bytes() int { return 4*len(m.centroids) + m.routes.Bytes() }

func (m *Model) centroid(list int) []float32 { return m.centroids[(list-1)*m.width:][:m.width] }

// Encode appends the entry of a vector of big-endian floats to dst, and returns the list that the entry belongs in.
// ok is false for a vector that no search can find: one of another size, with NaN or infinity, or without a direction.
func (m *Model) Encode(dst, vector []byte) (entry []byte, list int, ok bool) {
	s := m.search()
	defer s.Release()
	switch m.project(s.point, vector, true) {
	case incomparable:
		return dst, 0, false
	case outlier:
		return append(dst, make([]byte, entryBytes(m.width))...), outlierList, true
	default:
		list = s.route()
		return appendEntry(dst, s.point, m.centroid(list), m.squareWeight()), list, true
	}
}

// The bytes of a model. Floats are little-endian float32. The version also stands for the rotation and for the layout
// of entries.
//
//	| version u8 = 1 | measure u8 | dimensions u32 LE | radius | centre: dimensions floats | centroids: width floats each |
const (
	modelVersion = 1
	modelHeader  = 10
)

// Append appends the model's bytes to dst.
func (m *Model) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, modelVersion, byte(m.measure)), uint32(len(m.centre)))
	return appendFloats(appendFloats(appendFloats(dst, m.radius), m.centre...), m.centroids...)
}

// DecodeModel reads what Append wrote.
func DecodeModel(b []byte) (*Model, error) {
	if len(b) < modelHeader || b[0] != modelVersion || sketch.Measure(b[1]) > sketch.Euclidean || (len(b)-modelHeader)%4 != 0 {
		return nil, ErrFormat
	}
	floats := make([]float32, (len(b)-modelHeader)/4)
	for i := range floats {
		floats[i] = floatAt(b[modelHeader:], i)
	}
	dimensions := int(binary.LittleEndian.Uint32(b[2:]))
	if dimensions < 1 || dimensions >= len(floats) || (len(floats)-dimensions)%widthOf(dimensions) != 0 {
		return nil, ErrFormat
	}
	s := newSpace(sketch.Measure(b[1]), floats[:dimensions])
	s.radius = floatAt(b[6:], 0)
	return newModel(s, floats[dimensions:]), nil
}

func appendFloats(dst []byte, floats ...float32) []byte {
	for _, f := range floats {
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(f))
	}
	return dst
}

func floatAt(b []byte, i int) float32 {
	return math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
}
