package plan

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// An integer that its type cannot hold is an error. Cassandra returns the low bits of such a number.

// overflow is the error of an operation whose result is out of range for a type. e may be nil.
func overflow(e *Expr, operation string, t *types.Type, advice string) error {
	place := ""
	if e != nil {
		place = where(e.at)
	}
	return wire.Errorf(wire.CodeInvalid, "%sInteger overflow: the result of %s is out of range for type %s. %s",
		place, operation, t, advice).WithState(sqlstate.NumericValueOutOfRange)
}

func errTimeOverflow(t *types.Type) error {
	return overflow(nil, "a computation with times", t, "Check that each number counts milliseconds")
}

func isOverflow(err error) bool { return sqlstate.Of(err) == sqlstate.NumericValueOutOfRange }

// isBounded reports an integer type of at most 64 bits.
func isBounded(t *types.Type) bool { return rank(t) > 0 && rank(t) <= rank(types.BigintType) }

// widerType returns the name of an integer type that holds more than t.
func widerType(t *types.Type) string {
	if rank(t) < rank(types.BigintType) {
		return "bigint"
	}
	return "varint"
}

// checkSum fails if the exact sum is outside the range of its type. A sum that left the range and came back is correct.
func (s *Accumulator) checkSum(function string) error {
	t := s.a.Type
	switch {
	case s.high == s.sum>>63 && fitsInteger(t, s.sum):
		return nil
	case function == "sum":
		return overflow(s.a.Arg, "sum()", t, "Write sum(CAST(… AS "+widerType(t)+"))")
	}
	return overflow(nil, function+"()", t, "Sum the result of unnest() in SQL")
}

// checkOperation fails if the result of a op b is outside the range of the expression's type.
func (e *Expr) checkOperation(op byte, a, b int64) error {
	t := e.Type
	if !isBounded(t) {
		return nil
	}
	if v, err := integers(op, a, b); err == nil && (exceeds64Bits(op, a, b, v) || !fitsInteger(t, v)) {
		return overflow(e, "'"+e.Func.Name+"'", t, "Use a wider type, as with CAST(… AS "+widerType(t)+")")
	}
	return nil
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
		if a.Kind == AggAvg && !kindOf(a.Type, types.Float, types.Double) {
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
			return call.Func.Keyspace == "" && call.Func.Name == "collection_avg" && !kindOf(call.Type, types.Float, types.Double)
		})
	}
	if !slices.ContainsFunc(s.Exprs, rounds) && !slices.ContainsFunc(s.Aggregates, func(a *Aggregate) bool { return rounds(a.Arg) }) {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "collection_avg() of integers or decimals drops the fraction. Write "+
		"(SELECT avg(x) FROM unnest(…) x), or CAST(collection_sum(…) AS double) / collection_count(…)").
		WithState(sqlstate.FeatureNotSupported)
}
