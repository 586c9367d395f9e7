package eval

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// AnyElement and AnyArray stand in the signature of an array function for one type and for its array.
var (
	AnyElement = &types.Type{Kind: types.Custom, Name: "anyelement"}
	AnyArray   = &types.Type{Kind: types.Custom, Name: "anyarray"}
)

// ArrayFunctions are the functions and operators whose signatures have AnyElement or AnyArray, by name. Each has one
// overload for each number of arguments. The map is filled during initialization only.
var ArrayFunctions = map[string][]*Function{}

// CallAs applies an array function whose result has the type t.
func (f *Function) CallAs(t *types.Type, args ...*Expr) *Expr {
	return call(f.Name, t, f.kernel, args...)
}

func defineArray(name string, k kernel, result *types.Type, args ...*types.Type) {
	ArrayFunctions[name] = append(ArrayFunctions[name], &Function{Name: name, Args: args, Result: result, kernel: k})
}

// byRow makes a kernel that gives NULL where one of its first `required` arguments is NULL.
func byRow(required int, f func(out *Vector, args []*Vector, i int)) kernel {
	return func(out *Vector, args []*Vector) {
		strict(out, args[:min(required, len(args))], func(i int) { f(out, args, i) })
	}
}

func init() {
	integer := types.IntType
	defineArray("cardinality", of1(arrayLength), integer, AnyArray)
	defineArray("array_length", byRow(2, upperBound), integer, AnyArray, bigint)
	defineArray("array_upper", byRow(2, upperBound), integer, AnyArray, bigint)
	lowerBound := byRow(2, func(out *Vector, args []*Vector, i int) {
		upperBound(out, args, i)
		out.I[i] = min(out.I[i], 1)
	})
	defineArray("array_lower", lowerBound, integer, AnyArray, bigint)
	defineArray("array_ndims", lowerBound, integer, AnyArray)
	defineArray("array_dims", byRow(1, func(out *Vector, args []*Vector, i int) {
		if out.Null[i] = arrayLength(args[0].S[i]) == 0; !out.Null[i] {
			out.S[i] = fmt.Sprintf("[1:%d]", arrayLength(args[0].S[i]))
		}
	}), text, AnyArray)

	defineArray("[]", byRow(2, elementAt), AnyElement, AnyArray, bigint)
	defineArray("[:]", byRow(3, func(out *Vector, args []*Vector, i int) {
		out.S[i] = sliceOf(out.open(args[0], i), args[1].I[i], args[2].I[i])
	}), AnyArray, AnyArray, bigint, bigint)
	defineArray("trim_array", byRow(2, trimArray), AnyArray, AnyArray, bigint)

	defineArray("array_cat", joinArrays(true, true), AnyArray, AnyArray, AnyArray)
	defineArray("array_append", joinArrays(true, false), AnyArray, AnyArray, AnyElement)
	defineArray("array_prepend", joinArrays(false, true), AnyArray, AnyElement, AnyArray)
	defineArray("array_remove", byRow(1, replaceElements), AnyArray, AnyArray, AnyElement)
	defineArray("array_replace", byRow(1, replaceElements), AnyArray, AnyArray, AnyElement, AnyElement)
	defineArray("array_fill", byRow(0, fillArray), AnyArray, AnyElement, types.NewArray(bigint))

	defineArray("array_position", byRow(1, firstPosition), integer, AnyArray, AnyElement)
	defineArray("array_position", byRow(1, firstPosition), integer, AnyArray, AnyElement, bigint)
	defineArray("array_positions", byRow(1, func(out *Vector, args []*Vector, i int) {
		found := positions(out.open(args[0], i), args[1], i)
		out.S[i] = ArrayOf(&Vector{Type: integer, Class: Ints, Null: make([]bool, len(found)), I: found})
	}), types.NewArray(integer), AnyArray, AnyElement)
	defineArray("@>", sharesElements(0, 1, true), boolean, AnyArray, AnyArray)
	defineArray("<@", sharesElements(1, 0, true), boolean, AnyArray, AnyArray)
	defineArray("&&", sharesElements(1, 0, false), boolean, AnyArray, AnyArray)

	defineArray("array_to_string", byRow(2, arrayToString), text, AnyArray, text)
	defineArray("array_to_string", byRow(2, arrayToString), text, AnyArray, text, text)
	define("string_to_array", byRow(1, stringToArray), Texts, text, text)
	define("string_to_array", byRow(1, stringToArray), Texts, text, text, text)
}

// upperBound gives NULL for an empty array, and for a dimension other than 1.
func upperBound(out *Vector, args []*Vector, i int) {
	n := arrayLength(args[0].S[i])
	if out.Null[i] = n == 0 || len(args) > 1 && args[1].I[i] != 1; !out.Null[i] {
		out.I[i] = n
	}
}

func elementAt(out *Vector, args []*Vector, i int) {
	at := args[1].I[i]
	if out.Null[i] = at < 1 || at > arrayLength(args[0].S[i]); out.Null[i] {
		return
	}
	out.Set(i, out.open(args[0], i), int(at-1))
	if out.Class == Strings {
		out.S[i] = strings.Clone(out.S[i]) // so that it doesn't keep the array in memory
	}
}

func sliceOf(elements *Vector, first, last int64) string {
	to := max(0, min(last, int64(len(elements.Null))))
	return ArrayOf(elements.Slice(int(min(max(first, 1)-1, to)), int(to)))
}

func trimArray(out *Vector, args []*Vector, i int) {
	length, n := arrayLength(args[0].S[i]), args[1].I[i]
	if n < 0 || n > length {
		FailAs("2202E", "number of elements to trim must be between 0 and %d", length)
	}
	out.S[i] = sliceOf(out.open(args[0], i), 1, length-n)
}

// joinArrays concatenates two arguments, each an array or one element. A NULL array counts as empty.
func joinArrays(isArray ...bool) kernel {
	return byRow(0, func(out *Vector, args []*Vector, i int) {
		if out.Null[i] = isArray[0] && isArray[1] && args[0].Null[i] && args[1].Null[i]; out.Null[i] {
			return
		}
		list, n := make([]byte, 4), 0
		for k, a := range args {
			if !isArray[k] {
				list, n = a.AppendElement(list, i), n+1
			} else if !a.Null[i] {
				list, n = append(list, a.S[i][4:]...), n+int(arrayLength(a.S[i]))
			}
		}
		textFits(int64(len(list)))
		types.AppendCount(list[:0], n)
		out.S[i] = string(list)
	})
}

// positions returns the subscripts of the elements that are not distinct from value i.
func positions(elements, value *Vector, i int) (found []int64) {
	for j, null := range elements.Null {
		if null == value.Null[i] && (null || compare(elements, j, value, i) == 0) {
			found = append(found, int64(j+1))
		}
	}
	return found
}

func firstPosition(out *Vector, args []*Vector, i int) {
	found, start := positions(out.open(args[0], i), args[1], i), int64(1)
	if len(args) > 2 {
		if start = args[2].I[i]; args[2].Null[i] && arrayLength(args[0].S[i]) > 0 && (!args[1].Null[i] || found != nil) {
			FailAs("22004", "initial position must not be null")
		}
	}
	at, _ := slices.BinarySearch(found, start)
	if out.Null[i] = at == len(found); !out.Null[i] {
		out.I[i] = found[at]
	}
}

// replaceElements is array_replace, and array_remove without a third argument.
func replaceElements(out *Vector, args []*Vector, i int) {
	elements := out.open(args[0], i)
	rows := UpTo(len(elements.Null))
	for _, at := range positions(elements, args[1], i) {
		if len(args) > 2 {
			elements.Set(int(at-1), args[2], i)
		} else {
			rows[at-1] = -1
		}
	}
	out.S[i] = ArrayOf(elements.Pick(slices.DeleteFunc(rows, func(r int32) bool { return r < 0 })))
}

func fillArray(out *Vector, args []*Vector, i int) {
	lengths := out.open(args[1], i)
	switch {
	case args[1].Null[i] || slices.Contains(lengths.Null, true):
		FailAs("22004", "the dimensions of array_fill cannot be null")
	case len(lengths.I) > 1:
		FailDimensions()
	}
	element, n := args[0].AppendElement(nil, i), append(lengths.I, 0)[0]
	if n < 0 || n > MaxText/int64(len(element)) {
		FailAs(sqlstate.ProgramLimitExceeded, "an array may have at most %d MiB, and no negative length", MaxText>>20)
	}
	out.works(2 * int(n) * len(element))
	out.S[i] = string(types.AppendCount(nil, int(n))) + strings.Repeat(string(element), int(n))
}

// sharesElements tests whether all, or any, of the elements of one argument are in the other. NULL is in no array.
func sharesElements(container, sought int, all bool) kernel {
	return func(out *Vector, args []*Vector) {
		var keys map[string]bool
		var keysOf string
		strict(out, args, func(i int) {
			if keys == nil || keysOf != args[container].S[i] {
				keys, keysOf = keysOfValues(out.open(args[container], i)), args[container].S[i]
			}
			elements, found := []*Vector{out.open(args[sought], i)}, 0
			var key []byte
			for j, null := range elements[0].Null {
				key = AppendKey(key[:0], elements, j)
				found += int(Truth(!null && keys[string(key)]))
			}
			out.I[i] = Truth(all && found == len(elements[0].Null) || !all && found > 0)
		})
	}
}

func arrayToString(out *Vector, args []*Vector, i int) {
	texts, size := out.outputs(out.open(args[0], i)), 0
	var parts []string
	for j, s := range texts.S {
		if texts.Null[j] {
			if len(args) < 3 || args[2].Null[i] {
				continue
			}
			s = args[2].S[i]
		}
		parts, size = append(parts, s), size+len(s)+len(args[1].S[i])
	}
	textFits(int64(size))
	out.S[i] = strings.Join(parts, args[1].S[i])
}

// stringToArray splits into characters if the separator is NULL, and not at all if it is empty.
func stringToArray(out *Vector, args []*Vector, i int) {
	s, separator := args[0].S[i], args[1].S[i]
	var parts []string
	switch {
	case s == "":
	case separator == "" && !args[1].Null[i]:
		parts = []string{s}
	default:
		out.works(2*len(s) + 2*slotBytes*strings.Count(s, separator))
		parts = strings.Split(s, separator)
	}
	v := &Vector{Type: text, Null: make([]bool, len(parts)), S: parts}
	for j, part := range parts {
		v.Null[j] = len(args) > 2 && !args[2].Null[i] && part == args[2].S[i]
	}
	out.S[i] = ArrayOf(v)
}

// EachSubscript yields the rows of generate_subscripts(array, dimension[, reverse]).
func EachSubscript(_ *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
	row, n := []*Vector{NewVector(types.IntType, 1)}, arrayLength(args[0].S[i])*Truth(args[1].I[i] == 1)
	for at := range n {
		if row[0].I[0] = at + 1; len(args) > 2 && args[2].I[i] != 0 {
			row[0].I[0] = n - at
		}
		if !emit(row, 0) {
			return false
		}
	}
	return true
}
