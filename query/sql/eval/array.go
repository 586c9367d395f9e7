package eval

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// An array (types.NewArray) has one dimension and starts at 1. Its bytes are those of a CQL list, and may hold NULLs.
// So a stored list or set becomes an array without a copy.

// OpInArray is `value = ANY (array)` where the array is the same for all rows.
const OpInArray = "= ANY"

// Texts is the type text[].
var Texts = types.NewArray(text)

// ArrayOf returns all values of a vector as one array.
func ArrayOf(v *Vector) string {
	list := types.AppendCount(nil, len(v.Null))
	for j := range v.Null {
		list = v.AppendElement(list, j)
		textFits(int64(len(list)))
	}
	return string(list)
}

// TextArray returns a value of Texts.
func TextArray(list []string) string {
	return ArrayOf(&Vector{Type: text, Null: make([]bool, len(list)), S: list})
}

// ElementsAt returns the elements of array i. NULL has none.
func (v *Vector) ElementsAt(i int) *Vector {
	if v.Null[i] {
		return NewVector(v.Type.Elems[0], 0)
	}
	return elementsOf(v, i)[0]
}

// works is called by a kernel before it works on a value in so much memory.
func (v *Vector) works(bytes int) {
	if v.needs(bytes); bytes > chargeEvery && v.maker != nil {
		v.maker.Checkpoint()
	}
}

// open is ElementsAt for a kernel that fills v.
func (v *Vector) open(array *Vector, i int) *Vector {
	if !array.Null[i] {
		v.works(2 * elementsBytes(array, i))
	}
	return array.ElementsAt(i)
}

func arrayLength(array string) int64 { return int64(types.Count([]byte(array[:4]))) }

// MakeArray is ARRAY[…]. REQUIRES: all arguments have the element type.
func MakeArray(element *types.Type, args ...*Expr) *Expr {
	return call("ARRAY", types.NewArray(element), func(out *Vector, args []*Vector) {
		strict(out, nil, func(i int) {
			list := types.AppendCount(nil, len(args))
			for _, a := range args {
				list = a.AppendElement(list, i)
				textFits(int64(len(list)))
			}
			out.S[i] = string(list)
		})
	}, args...)
}

// inArray evaluates OpInArray.
func (x *Run) inArray(e *Expr, b *Batch) *Vector {
	keys := lookupTable(x, e, e.Args[1:], func() map[string]bool {
		array, held := x.Scalar(e.Args[1]), Account{Run: x}
		var keys map[string]bool
		if !array.Null[0] {
			held.Grow(2 * elementsBytes(array, 0))
			keys = keysOfValues(array.ElementsAt(0))
		}
		return keys
	})
	if keys == nil {
		return Nulls(boolean, b.N)
	}
	out, v, hasNull := NewVector(boolean, b.N), x.EvalAll(e.Args[:1], b), keys["\x00"]
	var key []byte
	for i, null := range v[0].Null {
		if key = AppendKey(key[:0], v, i); !null && keys[string(key)] {
			out.I[i] = 1
		} else {
			out.Null[i] = len(keys) > 0 && (null || hasNull)
		}
	}
	return out
}

func keysOfValues(v *Vector) map[string]bool {
	keys, columns := map[string]bool{}, []*Vector{v}
	var key []byte
	for j := range v.Null {
		key = AppendKey(key[:0], columns, j)
		keys[string(key)] = true
	}
	return keys
}

// Quantified is `value op ANY (array)`, or ALL. test is op over column 0, the value, and column 1, an element.
func Quantified(op string, all bool, test, value, array *Expr) *Expr {
	name, decides := op+" ANY OF", Truth(!all)
	if all {
		name = op + " ALL OF"
	}
	return call(name, boolean, func(out *Vector, args []*Vector) {
		x := out.maker
		strict(out, args[1:], func(i int) {
			mark, elements := x.scratch.Used(), out.open(args[1], i)
			unknown, decided := false, false
			(&Batch{N: len(elements.Null), Cols: []*Vector{nil, elements}}).EachPiece(func(b *Batch) bool {
				x.Checkpoint()
				b.Cols[0] = args[0].Slice(i, i+1).Pick(Zeros(b.N))
				v := x.Eval(test, b)
				for j, null := range v.Null {
					unknown, decided = unknown || null, decided || !null && v.I[j] == decides
				}
				return !decided
			})
			out.Null[i] = unknown && !decided
			out.I[i] = Truth(!out.Null[i] && decided != all)
			x.scratch.ReleaseTo(mark)
		})
	}, value, array)
}

// compareArrays orders arrays element by element. NULL is the largest element.
func compareArrays(a, b *Vector) int {
	for j := range min(len(a.Null), len(b.Null)) {
		order := int(Truth(a.Null[j]) - Truth(b.Null[j]))
		if !a.Null[j] && !b.Null[j] {
			order = compare(a, j, b, j)
		}
		if order != 0 {
			return order
		}
	}
	return len(a.Null) - len(b.Null)
}

// appendArrayKey is AppendKey for an array.
func appendArrayKey(dst []byte, elements *Vector) []byte {
	dst = types.AppendCount(append(dst, 1), len(elements.Null))
	columns := []*Vector{elements}
	for j := range elements.Null {
		dst = AppendKey(dst, columns, j)
	}
	return dst
}

// IsSequence reports whether values of a type can be used as arrays.
func IsSequence(t *types.Type) bool {
	return t.Kind == types.List || t.Kind == types.Set || t.Kind == types.Vector
}

// widensToArray reports whether a list, set or array stands for an array type without CAST.
func widensToArray(from, to *types.Type) bool {
	return to.IsArray() && (from.Kind == types.List || from.Kind == types.Set) && Widens(from.Elems[0], to.Elems[0])
}

// castArray is Cast from or to an array. It returns nil if there is no such cast.
func castArray(e *Expr, to *types.Type) *Expr {
	from := e.Type
	switch {
	case from.IsText() && to.Equal(Texts):
		return call(OpCast, to, func(out *Vector, args []*Vector) {
			strict(out, args, func(i int) {
				out.works(types.ParseBytes(to, args[0].S[i]))
				out.S[i] = ArrayOf(SplitArray(args[0].S[i]))
			})
		}, e)
	case from.IsText():
		return Cast(castArray(e, Texts), to)
	case to.IsText():
		return Cast(call(OpCast, text, func(out *Vector, args []*Vector) {
			strict(out, args, func(i int) { out.S[i] = JoinArray(out.outputs(out.open(args[0], i))) })
		}, e), to)
	case !IsSequence(from) || !IsSequence(to):
		return nil
	case to.IsArray() && from.Kind != types.Vector && from.Elems[0].Freeze().Equal(to.Elems[0]):
		return call(OpCast, to, nil, e)
	}
	element := Cast(Column(0, "element", from.Elems[0]), to.Elems[0])
	if element == nil {
		return nil
	}
	return call(OpCast, to, func(out *Vector, args []*Vector) {
		strict(out, args, func(i int) { out.S[i] = sequenceOf(to, out.mapped(element, out.openSequence(args[0], i))) })
	}, e)
}

// openSequence is open for a CQL vector too.
func (v *Vector) openSequence(sequence *Vector, i int) *Vector {
	t := sequence.Type
	if t.Kind != types.Vector {
		return v.open(sequence, i)
	}
	v.works(4*len(sequence.S[i]) + slotBytes*t.Dim)
	var rows []byte
	for it := t.Elements([]byte(sequence.S[i])); it.Next(); {
		rows = types.AppendElement(rows, it.Value())
	}
	return Decode(rows, t.Dim, t.Elems)[0]
}

// mapped evaluates an expression of column 0 for some elements, in a kernel that fills v.
func (v *Vector) mapped(e *Expr, elements *Vector) *Vector {
	x := v.maker
	defer x.scratch.ReleaseTo(x.scratch.Used())
	return x.Eval(e, &Batch{N: len(elements.Null), Cols: []*Vector{elements}})
}

// outputs converts elements to the text that stands for them in an array, in a kernel that fills v.
func (v *Vector) outputs(elements *Vector) *Vector {
	if elements.Type.Kind == types.Boolean || elements.Type.Kind == types.Blob {
		return elementTexts(elements)
	}
	return v.mapped(Cast(Column(0, "element", elements.Type), text), elements)
}

// sequenceOf makes a value of an array, list, set or vector type.
func sequenceOf(t *types.Type, elements *Vector) string {
	list := ArrayOf(elements)
	switch {
	case t.IsArray():
		return list
	case !t.AllowsNulls() && slices.Contains(elements.Null, true):
		FailAs("22004", "a stored %s cannot hold NULL elements; remove them with array_remove(array, NULL)", t)
	case t.Kind == types.Vector && len(elements.Null) != t.Dim:
		FailAs(sqlstate.InvalidParameterValue, "%s requires %d elements, but the array has %d", t, t.Dim, len(elements.Null))
	case t.Kind == types.Vector:
		return string(Must(t.FromJSON(types.NewList(t.Elems[0], true).AppendClientJSON(nil, []byte(list)))))
	}
	return string(t.Canonical([]byte(list)))
}
