package plan

import (
	"fmt"
	"math"
	"math/big"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// CQL's integers wrap around, and their average drops its fraction. Cassandra does both silently. This file warns when
// either changes a result.

// WrapWarningPrefix begins the warning about an integer that wrapped around.
const WrapWarningPrefix = "Integer overflow: "

const fractionWarning = "Integer average: avg() dropped a fraction, because its argument is an integer. " +
	"Cast the values to double, or run the query as SQL"

// IsIntegerWarning reports whether a warning is about a result that wrapped around or lost its fraction.
func IsIntegerWarning(w string) bool {
	return strings.HasPrefix(w, WrapWarningPrefix) || w == fractionWarning
}

func (e *Env) warn(warning string) {
	if e.Warnings != nil {
		*e.Warnings = AddCaution(*e.Warnings, warning)
	}
}

func (e *Env) warnOfWrap(what string, t *types.Type, advice string) {
	e.warn(fmt.Sprintf("%s%s exceeded the range of %s and wrapped around, so its result is wrong. %s",
		WrapWarningPrefix, what, t, advice))
}

// checkSum warns if the exact sum is outside the range of its type. A sum that left the range and came back is correct.
func (s *Accumulator) checkSum(env *Env, function string) {
	if s.high == s.sum>>63 && fitsInteger(s.a.Type, s.sum) {
		return
	}
	advice := "Cast the values to varint, or run the query as SQL"
	if function != "sum" {
		advice = "Use a wider element type, or sum the result of unnest() in SQL"
	}
	env.warnOfWrap(function+"()", s.a.Type, advice)
}

// checkAverage warns if the average of integers has a fraction.
func (s *Accumulator) checkAverage(env *Env) {
	if s.count == 0 || rank(s.a.Type) > rank(types.VarintType) {
		return
	}
	total := s.wideSum()
	if total.Add(total, s.bigSum()).Rem(total, big.NewInt(s.count)).Sign() != 0 {
		env.warn(fractionWarning)
	}
}

// checkOperation warns if a op b wraps around in the type t.
func (e *Env) checkOperation(op byte, t *types.Type, a, b int64) {
	if rank(t) > rank(types.BigintType) {
		return
	}
	if v, err := integers(op, a, b); err == nil && (exceeds64Bits(op, a, b, v) || !fitsInteger(t, v)) {
		e.warnOfWrap("the operator "+string(op), t, "Use a wider type, or run the statement as SQL")
	}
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
