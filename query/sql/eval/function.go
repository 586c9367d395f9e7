package eval

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Bounds of what functions make, in bytes.
const (
	MaxText      = 16 << 20  // one value
	MaxBatchText = 256 << 20 // the values of one batch
)

// The types, by names that keep signatures short.
var (
	boolean   = types.BooleanType
	bigint    = types.BigintType
	double    = types.DoubleType
	decimal   = types.DecimalType
	text      = types.VarcharType
	date      = types.DateType
	timestamp = types.TimestampType
	duration  = types.DurationType
)

// Function is one overload of a scalar function or operator. It gives NULL where an argument is NULL.
type Function struct {
	Name   string
	Args   []*types.Type
	Result *types.Type
	kernel kernel
}

// Call applies it. REQUIRES: the arguments have its types.
func (f *Function) Call(args ...*Expr) *Expr { return call(f.Name, f.Result, f.kernel, args...) }

// functions is filled by init functions only.
var functions = map[string][]*Function{}

// Overloads gives the functions of a name, those of narrower types first.
func Overloads(name string) []*Function { return functions[name] }

// FunctionNames lists scalar, aggregate and window functions.
func FunctionNames() []string {
	return slices.Concat(slices.Collect(maps.Keys(functions)), slices.Collect(maps.Keys(folds)), slices.Collect(maps.Keys(WindowArgs)))
}

func define(name string, k kernel, result *types.Type, args ...*types.Type) {
	functions[name] = append(functions[name], &Function{name, args, result, k})
}

// nullsOf makes the rows NULL in which an argument is.
func nullsOf(out *Vector, args []*Vector) {
	for _, a := range args {
		if !a.HasNulls() {
			continue
		}
		for i, null := range a.Null {
			if null {
				out.Null[i] = true
			}
		}
	}
}

// strict calls f for each row without a NULL, and makes the others NULL.
func strict(out *Vector, args []*Vector, f func(i int)) {
	nullsOf(out, args)
	made, uncharged := 0, 0
	for i, null := range out.Null {
		if null {
			continue
		}
		f(i)
		if out.S != nil {
			uncharged += len(out.S[i])
		} else if out.D != nil {
			uncharged += out.D[i].largeBytes()
		}
		if uncharged < chargeEvery {
			continue
		}
		if made += uncharged; made > MaxBatchText {
			Failf("a function may produce at most %d MiB of text per %d rows", MaxBatchText>>20, len(out.Null))
		}
		if out.maker != nil {
			out.maker.Checkpoint()
			out.maker.Reserve(uncharged)
		}
		uncharged = 0
	}
	if uncharged > 0 {
		out.maker.Reserve(uncharged)
	}
}

func of1[A, R value](f func(A) R) kernel {
	return func(out *Vector, args []*Vector) {
		r, a := valuesOf[R](out), valuesOf[A](args[0])
		strict(out, args, func(i int) { r[i] = f(a[i]) })
	}
}

func of2[A, B, R value](f func(A, B) R) kernel {
	return func(out *Vector, args []*Vector) {
		r, a, b := valuesOf[R](out), valuesOf[A](args[0]), valuesOf[B](args[1])
		if out.Class == Strings || out.Class == Decimals {
			strict(out, args, func(i int) { r[i] = f(a[i], b[i]) })
			return
		}
		nullsOf(out, args)
		for i, null := range out.Null { // arithmetic: a call less for each row
			if !null {
				r[i] = f(a[i], b[i])
			}
		}
	}
}

func of3[A, B, C, R value](f func(A, B, C) R) kernel {
	return func(out *Vector, args []*Vector) {
		r, a, b, c := valuesOf[R](out), valuesOf[A](args[0]), valuesOf[B](args[1]), valuesOf[C](args[2])
		strict(out, args, func(i int) { r[i] = f(a[i], b[i], c[i]) })
	}
}

// comparisons says what each gives for less, equal and greater.
var comparisons = map[string][3]int64{"=": {0, 1, 0}, "<>": {1, 0, 1}, "<": {1, 0, 0}, "<=": {1, 1, 0}, ">": {0, 0, 1}, ">=": {0, 1, 1}}

// outcome is the place of an order in comparisons.
func outcome(order int) int { return 1 + max(-1, min(order, 1)) }

// Compare is one of = <> < <= > >= of two values of one type.
func Compare(op string, a, b *Expr) *Expr {
	gives := comparisons[op]
	return call(op, boolean, func(out *Vector, args []*Vector) {
		a, b := args[0], args[1]
		for i := range out.I {
			if out.Null[i] = a.Null[i] || b.Null[i]; !out.Null[i] {
				out.I[i] = gives[outcome(compare(a, i, b, i))]
			}
		}
	}, a, b)
}

// CompareBothWays is Compare, but calls differs for a row in which another order of the CQL values has the other result.
func CompareBothWays(op string, a, b *Expr, other func(a, b []byte) int, differs func(args []*Vector, i int)) *Expr {
	gives, plain := comparisons[op], Compare(op, a, b)
	if ClassOf(a.Type) != Strings { // the fast paths compare numbers without the kernel, if they know the operator
		op += " (AS STORED)"
	}
	return call(op, boolean, func(out *Vector, args []*Vector) {
		plain.kernel(out, args)
		var left, right []byte
		for i, null := range out.Null {
			if null {
				continue
			}
			left, right = args[0].appendValue(left[:0], i), args[1].appendValue(right[:0], i)
			if gives[outcome(other(left, right))] != out.I[i] {
				differs(args, i)
			}
		}
	}, a, b)
}

// OpSame is the equality by which NULL is NULL.
const OpSame = "IS NOT DISTINCT FROM"

// Same is OpSame of two values of one type.
func Same(a, b *Expr) *Expr {
	return call(OpSame, boolean, func(out *Vector, args []*Vector) {
		a, b := args[0], args[1]
		for i := range out.I {
			out.I[i] = Truth(a.Null[i] == b.Null[i] && (a.Null[i] || compare(a, i, b, i) == 0))
		}
	}, a, b)
}

// IsNull is IS NULL.
func IsNull(a *Expr) *Expr {
	return call("is_null", boolean, func(out *Vector, args []*Vector) {
		for i, null := range args[0].Null {
			out.I[i] = Truth(null)
		}
	}, a)
}

// OpUnmarked is the Op of Unmarked.
const OpUnmarked = "is_no_staleness_mark"

// Unmarked is true unless a double is a mark. Only a NaN may be one.
func Unmarked(a *Expr, isMark func(float64) bool) *Expr {
	return call(OpUnmarked, boolean, func(out *Vector, args []*Vector) {
		for i, null := range args[0].Null {
			v := args[0].F[i]
			out.I[i] = Truth(null || !math.IsNaN(v) || !isMark(v))
		}
	}, a)
}

// Not is NOT.
func Not(a *Expr) *Expr { return call("NOT", boolean, of1(func(v int64) int64 { return 1 - v }), a) }

// Extreme is "least" or "greatest" of values of one type; NULLs are left out.
func Extreme(name string, args ...*Expr) *Expr {
	direction := 1 - 2*int(Truth(name == "least"))
	return call(name, args[0].Type, func(out *Vector, args []*Vector) {
		for i := range out.Null {
			out.Null[i] = true
			for _, a := range args {
				if !a.Null[i] && (out.Null[i] || compare(a, i, out, i)*direction > 0) {
					out.Set(i, a, i)
				}
			}
		}
	}, args...)
}

// elementsOf gives the elements of a list or set, or the keys and the values of a map.
func elementsOf(v *Vector, i int) []*Vector {
	b := []byte(v.S[i])
	return Decode(b[4:], types.Count(b[:4]), v.Type.Elems)
}

// elementsBytes estimates the memory of elementsOf.
func elementsBytes(v *Vector, i int) int {
	return 2*len(v.S[i]) + slotBytes*len(v.Type.Elems)*types.Count([]byte(v.S[i][:4]))
}

// Elements gives those of one collection, of a map its values; of NULL none.
func Elements(v *Vector) *Vector {
	last := len(v.Type.Elems) - 1
	if v.Null[0] {
		return NewVector(v.Type.Elems[last], 0)
	}
	return elementsOf(v, 0)[last]
}

// ValueOfKey gives a map's value for a key, or NULL.
func ValueOfKey(of, key *Expr) *Expr {
	return call("[]", of.Type.Elems[1], byRow(2, func(out *Vector, args []*Vector, i int) {
		out.needs(elementsBytes(args[0], i))
		entries := elementsOf(args[0], i)
		for k := range entries[0].Null {
			if compare(entries[0], k, args[1], i) == 0 {
				if out.Set(i, entries[1], k); out.Class == Strings {
					out.S[i] = strings.Clone(out.S[i]) // so that it doesn't keep the map in memory
				}
				return
			}
		}
		out.Null[i] = true
	}), of, key)
}

// Contains says whether a value is among a collection's elements of the type Elems[part].
func Contains(op string, collection, element *Expr, part int) *Expr {
	return call(op, boolean, func(out *Vector, args []*Vector) {
		var list *Vector
		strict(out, args, func(i int) {
			if list == nil || !collection.Fixed() {
				out.needs(elementsBytes(args[0], i))
				list = elementsOf(args[0], i)[part]
			}
			for j, null := range list.Null {
				out.I[i] |= Truth(!null && compare(list, j, args[1], i) == 0)
			}
		})
	}, collection, element)
}

// WindowArgs are the functions that need OVER, with how many arguments they take at least and at most.
var WindowArgs = map[string][2]int{
	"row_number": {}, "rank": {}, "dense_rank": {}, "percent_rank": {}, "cume_dist": {}, "ntile": {1, 1},
	"lag": {1, 3}, "lead": {1, 3}, "first_value": {1, 1}, "last_value": {1, 1}, "nth_value": {2, 2},
}

// Required is a value, and fails for a row in which a condition is not true.
func Required(value, condition *Expr, state, message string) *Expr {
	return call("required", value.Type, func(out *Vector, args []*Vector) {
		if slices.Contains(args[1].I, 0) {
			FailAs(state, "%s", message)
		}
		out.copyAt(0, args[0])
	}, value, condition)
}

// Comparison is the result of an operator such as <= when its left side is less than, equal to and greater than its right.
type Comparison [3]int64

// ComparisonOf returns the comparison with a name.
func ComparisonOf(op string) Comparison { return comparisons[op] }

// Test returns 1 if the comparison holds for two values that aren't NULL, and otherwise 0.
func (c *Comparison) Test(a *Vector, i int, b *Vector, j int) int64 {
	return c[outcome(compare(a, i, b, j))]
}
