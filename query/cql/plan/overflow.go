package plan

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A number that its type cannot hold is an error. Cassandra returns the low bits of such an integer, and Infinity for a float.

// overflow is the error of an operation whose result is out of range for a type. e may be nil.
func overflow(e *Expr, operation string, t *types.Type, advice string) error {
	place := ""
	if e != nil {
		place = where(e.at)
	}
	kind := "Integer"
	if isFloating(t) {
		kind = "Floating-point"
	}
	return wire.Errorf(wire.CodeInvalid, "%s%s overflow: the result of %s is out of range for type %s. %s",
		place, kind, operation, t, advice).WithState(sqlstate.NumericValueOutOfRange)
}

func errTimeOverflow(t *types.Type) error {
	return overflow(nil, "a computation with times", t, "Check that each number counts milliseconds")
}

func isOverflow(err error) bool { return sqlstate.Of(err) == sqlstate.NumericValueOutOfRange }

// isBounded reports an integer type of at most 64 bits.
func isBounded(t *types.Type) bool { return rank(t) > 0 && rank(t) <= rank(types.BigintType) }

func isFloating(t *types.Type) bool { return kindOf(t, types.Float, types.Double) }

func isFinite(f float64) bool { return f-f == 0 }

// widerType returns the name of a type that holds more than t.
func widerType(t *types.Type) string {
	switch {
	case t.Kind == types.Float:
		return "double"
	case t.Kind == types.Double:
		return "decimal"
	case rank(t) < rank(types.BigintType):
		return "bigint"
	}
	return "varint"
}

// fitsFloat reports whether f is finite in a floating-point type.
func fitsFloat(t *types.Type, f float64) bool {
	if t.Kind == types.Float {
		f = float64(float32(f))
	}
	return isFinite(f)
}

// checkFloat fails if the expression's function has made an infinite result of a finite argument.
func (e *Expr) checkFloat(t *types.Type, argument number, result float64) error {
	if fitsFloat(t, result) || argument.kind == 'f' && !isFinite(argument.f) {
		return nil
	}
	return overflow(e, e.Func.Name+"()", t, "Use a wider type, such as "+widerType(t))
}

// checkSum fails if a sum is outside the range of its type. A sum of integers that left the range and came back is correct.
func (s *Accumulator) checkSum(ofCollection bool) error {
	t := s.a.Type
	switch {
	case isFloating(t) && (s.infinite != 0 || fitsFloat(t, s.floatResult())):
		return nil
	case !isFloating(t) && (s.a.Kind == AggAvg || s.high == s.sum>>63 && fitsInteger(t, s.sum)):
		return nil
	}
	name := map[AggKind]string{AggSum: "sum", AggAvg: "avg"}[s.a.Kind]
	if !ofCollection {
		return overflow(s.a.Arg, name+"()", t, "Write "+name+"(CAST(… AS "+widerType(t)+"))")
	}
	return overflow(nil, "collection_"+name+"()", t, "Apply SQL's "+name+"() to the result of unnest()")
}

// checkOperation fails if the result of a op b is outside the range of the expression's type.
func (e *Expr) checkOperation(op byte, a, b number) error {
	t, overflows := e.Type, false
	switch {
	case isBounded(t):
		v, err := integers(op, a.i, b.i)
		overflows = err == nil && (exceeds64Bits(op, a.i, b.i, v) || !fitsInteger(t, v))
	case isFloating(t): // A division by zero is no overflow.
		x, y := a.float(), b.float()
		overflows = isFinite(x) && isFinite(y) && y != 0 && !fitsFloat(t, operateFloats(op, x, y))
	}
	if !overflows {
		return nil
	}
	return overflow(e, "'"+e.Func.Name+"'", t, "Use a wider type, as with CAST(… AS "+widerType(t)+")")
}

// exceeds64Bits reports whether v, the result of a op b, has wrapped around.
func exceeds64Bits(op byte, a, b, v int64) bool {
	switch op {
	case '+':
		return (v > a) != (b > 0)
	case '-':
		return (v < a) != (b > 0)
	case '*':
		return a != 0 && (v/a != b || a == -1 && b == math.MinInt64)
	}
	return op == '/' && a == math.MinInt64 && b == -1
}

func fitsInteger(t *types.Type, v int64) bool {
	switch t.Kind {
	case types.Tinyint:
		return v == int64(int8(v))
	case types.Smallint:
		return v == int64(int16(v))
	case types.Int:
		return v == int64(int32(v))
	}
	return true
}

// RoundedAverage returns the type of an average of the query that CQL rounds to the digits of its argument, or nil.
func (s *Select) RoundedAverage() *types.Type {
	for _, a := range s.Aggregates {
		if a.Kind == AggAvg && !isFloating(a.Type) {
			return a.Type
		}
	}
	return nil
}

// CheckCollectionAverages refuses a collection_avg that drops its fraction. Only a driver's CQL may have one, because its
// application decodes Cassandra's type.
func (s *Select) CheckCollectionAverages() error {
	rounds := func(x *Expr) bool {
		return x.hasCall(func(call *Expr) bool {
			return call.Func.Keyspace == "" && call.Func.Name == "collection_avg" && !isFloating(call.Type)
		})
	}
	if !slices.ContainsFunc(s.Exprs, rounds) && !slices.ContainsFunc(s.Aggregates, func(a *Aggregate) bool { return rounds(a.Arg) }) {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "collection_avg() of integers or decimals drops the fraction. Write "+
		"(SELECT avg(x) FROM unnest(…) x), or CAST(collection_sum(…) AS double) / collection_count(…)").
		WithState(sqlstate.FeatureNotSupported)
}
