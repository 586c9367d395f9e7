package eval

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"
	"unsafe"

	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Class is how the values of a type are held.
type Class uint8

// The classes.
const (
	Strings  Class = iota // text, and the CQL bytes of whatever has no class of its own
	Ints                  // integers; booleans; dates in days and timestamps in ms since 1970; times in ns
	Floats                // float and double
	Decimals              // decimal and varint
)

// ClassOf gives a type's class.
func ClassOf(t *types.Type) Class {
	switch t.Kind {
	case types.Tinyint, types.Smallint, types.Int, types.Bigint, types.Counter, types.Boolean, types.Date, types.Timestamp, types.Time:
		return Ints
	case types.Float, types.Double:
		return Floats
	case types.Decimal, types.Varint:
		return Decimals
	}
	return Strings
}

// Vector is some values of one column. The slice of its class is as long as Null, and holds the zero value for NULL; the others are nil.
type Vector struct {
	Type  *types.Type
	Class Class
	Null  []bool
	I     []int64
	F     []float64
	S     []string
	D     []Decimal

	// Texts that repeat have numbers besides, by which they are hashed and compared once: their places in dictionary, whose first is NULL.
	codes      []int32
	dictionary *Vector

	maker *Run // is charged while a kernel fills the vector; nil otherwise
}

// NewVector makes n zero values, none of them NULL.
func NewVector(t *types.Type, n int) (v *Vector) {
	class := ClassOf(t)
	switch class {
	case Ints:
		made, values := allocate[int64](n)
		v, made.I = made, values
	case Floats:
		made, values := allocate[float64](n)
		v, made.F = made, values
	case Decimals:
		made, values := allocate[Decimal](n)
		v, made.D = made, values
	default:
		made, values := allocate[string](n)
		v, made.S = made, values
	}
	v.Type, v.Class = t, class
	return v
}

// allocate returns a vector that has only Null, and room for its values. A single value, as of a parameter or of a row
// that was read by key, shares one allocation with its vector.
func allocate[T value](n int) (*Vector, []T) {
	if n != 1 {
		return &Vector{Null: make([]bool, n)}, make([]T, n)
	}
	single := &struct {
		Vector
		value [1]T
		null  [1]bool
	}{}
	single.Null = single.null[:]
	return &single.Vector, single.value[:]
}

// Nulls makes n NULLs.
func Nulls(t *types.Type, n int) *Vector {
	v := NewVector(t, n)
	for i := range v.Null {
		v.Null[i] = true
	}
	return v
}

// HasNulls reports whether any value is NULL. It is much faster than a loop over the values.
func (v *Vector) HasNulls() bool {
	return bytes.IndexByte(unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(v.Null))), len(v.Null)), 1) >= 0
}

// value is what vectors hold.
type value interface {
	int64 | float64 | string | Decimal
}

// valuesOf gives the slice of a vector's class.
func valuesOf[T value](v *Vector) (list []T) {
	switch p := any(&list).(type) {
	case *[]int64:
		*p = v.I
	case *[]float64:
		*p = v.F
	case *[]string:
		*p = v.S
	case *[]Decimal:
		*p = v.D
	}
	return list
}

// PickFrom copies some items of a list. A negative row number gives absent.
func PickFrom[T any](from []T, rows []int32, absent T) []T {
	if from == nil {
		return nil
	}
	out := make([]T, len(rows))
	for i, r := range rows {
		if r >= 0 {
			out[i] = from[r]
		} else {
			out[i] = absent
		}
	}
	return out
}

// Pick gives the values of some rows; a negative one is NULL.
func (v *Vector) Pick(rows []int32) *Vector {
	out := &Vector{v.Type, v.Class, v.pickNulls(rows), PickFrom(v.I, rows, 0), PickFrom(v.F, rows, 0),
		PickFrom(v.S, rows, ""), PickFrom(v.D, rows, Decimal{}),
		PickFrom(v.codes, rows, 0), v.dictionary, nil}
	out.CheckTexts()
	return out
}

func (v *Vector) pickNulls(rows []int32) []bool {
	if len(v.Null) > 16*len(rows) || v.HasNulls() {
		return PickFrom(v.Null, rows, true)
	}
	nulls := make([]bool, len(rows))
	for i, r := range rows {
		if r < 0 {
			nulls[i] = true
		}
	}
	return nulls
}

// repeated gives the first value n times.
func (v *Vector) repeated(n int) *Vector {
	out := &Vector{Type: v.Type, Class: v.Class}
	out.Null, out.I, out.F, out.S, out.D = times(v.Null, n), times(v.I, n), times(v.F, n), times(v.S, n), times(v.D, n)
	out.CheckTexts()
	return out
}

func times[T any](list []T, n int) []T {
	if list == nil {
		return nil
	}
	return slices.Repeat(list[:1], n)
}

// CheckTexts fails if the texts are too large for a batch. Call it after repeating values, which costs nothing until
// they are copied.
func (v *Vector) CheckTexts() {
	size := 0
	for _, s := range v.S {
		size += len(s)
	}
	if size > MaxBatchText*(1+(len(v.S)-1)/MaxBatchRows) {
		Failf("a column may hold at most %d MiB per %d rows", MaxBatchText>>20, MaxBatchRows)
	}
}

func cut[T any](list []T, from, to int) []T {
	if list == nil {
		return nil
	}
	return list[from:to:to]
}

// Slice returns the values [from, to), without a copy.
func (v *Vector) Slice(from, to int) *Vector {
	return &Vector{v.Type, v.Class, cut(v.Null, from, to), cut(v.I, from, to), cut(v.F, from, to), cut(v.S, from, to),
		cut(v.D, from, to), cut(v.codes, from, to), v.dictionary, nil}
}

// Set copies value j of o, a vector of the same class, to value i.
func (v *Vector) Set(i int, o *Vector, j int) {
	v.Null[i] = o.Null[j]
	switch v.Class {
	case Ints:
		v.I[i] = o.I[j]
	case Floats:
		v.F[i] = o.F[j]
	case Decimals:
		v.D[i] = o.D[j]
	default:
		v.S[i] = o.S[j]
	}
}

// Push appends a copy of value j of o, and says how many bytes that takes.
func (v *Vector) Push(o *Vector, j int) int {
	v.Null = append(v.Null, o.Null[j])
	switch v.Class {
	case Ints:
		v.I = append(v.I, o.I[j])
	case Floats:
		v.F = append(v.F, o.F[j])
	case Decimals:
		v.D = append(v.D, o.D[j])
		return 1 + o.D[j].bytes()
	default:
		v.S = append(v.S, strings.Clone(o.S[j]))
		return 17 + len(o.S[j])
	}
	return 9
}

// extend appends all of o. Texts are copied, so that a few that are kept don't hold on to the pages that they came in.
func (v *Vector) extend(x *Run, o *Vector) {
	v.Null, v.I, v.F = Grow(x, v.Null, len(o.Null)), Grow(x, v.I, len(o.I)), Grow(x, v.F, len(o.F))
	v.D, v.S = Grow(x, v.D, len(o.D)), Grow(x, v.S, len(o.S))
	v.Null, v.I, v.F, v.D = append(v.Null, o.Null...), append(v.I, o.I...), append(v.F, o.F...), append(v.D, o.D...)
	all := strings.Join(o.S, "")
	if len(o.S) == 1 {
		all = strings.Clone(all)
	}
	for _, s := range o.S {
		v.S, all = append(v.S, all[:len(s)]), all[len(s):]
	}
}

// Bytes is the memory that the values take.
func (v *Vector) Bytes() int {
	n := len(v.Null) + 8*len(v.I) + 8*len(v.F) + 16*len(v.S) + 4*len(v.codes)
	for _, s := range v.S {
		n += len(s)
	}
	for i := range v.D {
		n += v.D[i].bytes()
	}
	return n
}

// compare orders two values of one type that aren't NULL.
func compare(a *Vector, i int, b *Vector, j int) int {
	switch a.Class {
	case Ints:
		return cmp.Compare(a.I[i], b.I[j])
	case Floats:
		return cmp.Compare(-b.F[j], -a.F[i]) // NaN is the largest
	case Decimals:
		return a.D[i].compare(b.D[j])
	}
	switch a.Type.Kind {
	case types.Varchar, types.Ascii, types.Blob:
		if a.Type.IsJSONText() && a.S[i] != b.S[j] {
			return compareJSONTexts(a.S[i], b.S[j])
		}
		return strings.Compare(a.S[i], b.S[j])
	case types.UUID:
		if a.Type.Name != TimeOrderedUUID.Name {
			return strings.Compare(a.S[i], b.S[j])
		}
	case types.Inet:
		return compareAddresses(a.S[i], b.S[j])
	case types.JSON:
		return jsontree.Compare(treeAt(a, i), treeAt(b, j))
	case types.List:
		if a.Type.IsArray() {
			return compareArrays(a.ElementsAt(i), b.ElementsAt(j))
		}
	case types.Duration:
		aDays, aNanos := lengthOf(a.Type, a.S[i])
		bDays, bNanos := lengthOf(b.Type, b.S[j])
		return cmp.Or(cmp.Compare(aDays, bDays), cmp.Compare(aNanos, bNanos))
	}
	if IsRecord(a.Type) {
		return compareRecords(a, i, b, j)
	}
	return a.Type.Compare([]byte(a.S[i]), []byte(b.S[j]))
}

// AppendKey appends bytes that are equal for equal rows, NULL being equal to NULL.
func AppendKey(dst []byte, columns []*Vector, i int) []byte {
	for _, v := range columns {
		switch {
		case v.Null[i]:
			dst = append(dst, 0)
		case v.Class == Ints:
			dst = binary.LittleEndian.AppendUint64(append(dst, 1), uint64(v.I[i]))
		case v.Class == Floats:
			dst = appendFloatKey(dst, v.F[i])
		case v.Class == Decimals:
			dst = v.D[i].appendKey(dst)
		case v.Type.Kind == types.Duration:
			days, nanos := lengthOf(v.Type, v.S[i])
			dst = binary.AppendVarint(binary.AppendVarint(append(dst, 1), days), nanos)
		case v.Type.Kind == types.JSON:
			dst = treeAt(v, i).AppendKey(append(dst, 1))
		case v.Type.IsJSONText():
			dst = jsontree.AppendTextKey(append(dst, 1), v.S[i])
		case v.Type.IsArray():
			dst = appendArrayKey(dst, v.ElementsAt(i))
		case len(v.Type.Elems) > 0:
			dst = appendNestedKey(dst, v.Type, []byte(v.S[i]))
		default:
			dst = appendBytesKey(dst, v.S[i])
		}
	}
	return dst
}

func appendFloatKey(dst []byte, f float64) []byte {
	switch {
	case f == 0: // of either sign
		return append(dst, 2)
	case math.IsNaN(f):
		return append(dst, 3)
	}
	return binary.LittleEndian.AppendUint64(append(dst, 1), math.Float64bits(f))
}

// Zone returns the session's time zone. REQUIRES: v is the vector that a kernel is filling.
func (v *Vector) Zone() *time.Location {
	if v.maker == nil {
		return time.UTC
	}
	return v.maker.Session.Zone()
}

// AnyNull reports whether row i is NULL in any of the columns.
func AnyNull(columns []*Vector, i int) bool {
	for _, v := range columns {
		if v.Null[i] {
			return true
		}
	}
	return false
}

// NoNulls returns a list that nobody may change.
func NoNulls(n int) []bool {
	if n > len(neverNull) {
		return make([]bool, n)
	}
	return neverNull[:n:n]
}
