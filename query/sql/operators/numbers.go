package operators

import (
	"cmp"
	"math"
	"math/big"
	"math/rand/v2"
)

func inRange(fits bool) {
	if !fits {
		Failf("bigint out of range; cast to decimal or double")
	}
}

func divisor[T int64 | float64](v T) T {
	if v == 0 {
		Failf("division by zero")
	}
	return v
}

func addInts(a, b int64) int64      { inRange(sumFits(a, b)); return a + b }
func subtractInts(a, b int64) int64 { inRange((a-b < a) == (b > 0)); return a - b }
func multiplyInts(a, b int64) int64 { inRange(productFits(a, b)); return a * b }

func init() {
	defineArithmetic()
	defineRounding()
	defineAnalysis()
	defineTime() // after the numbers: an operand without a type is a number first
}

func defineArithmetic() {
	binary := func(op string, ints func(a, b int64) int64, exact func(a, b Decimal) Decimal, floats func(a, b float64) float64) {
		define(op, of2(ints), bigint, bigint, bigint)
		if exact != nil {
			define(op, of2(exact), decimal, decimal, decimal)
		}
		define(op, of2(floats), double, double, double)
	}
	binary("+", addInts, Decimal.add, func(a, b float64) float64 { return a + b })
	binary("-", subtractInts, func(a, b Decimal) Decimal { return a.add(b.negated()) }, func(a, b float64) float64 { return a - b })
	binary("*", multiplyInts, Decimal.times, func(a, b float64) float64 { return a * b })
	binary("/", func(a, b int64) int64 { inRange(a != math.MinInt64 || b != -1); return a / divisor(b) }, nil, func(a, b float64) float64 { return a / divisor(b) })
	binary("%", func(a, b int64) int64 { return a % divisor(b) }, Decimal.remainder, func(a, b float64) float64 { return math.Mod(a, divisor(b)) })
	unary("-", func(a int64) int64 { return subtractInts(0, a) }, Decimal.negated, func(a float64) float64 { return -a })
	unary("abs", func(a int64) int64 { return max(a, subtractInts(0, a)) }, func(a Decimal) Decimal { return a.times(Decimal{small: a.sign()}) }, math.Abs)
	define("sign", of1(func(a float64) int64 { return int64(cmp.Compare(a, 0)) }), bigint, double)
}

func unary(name string, ints func(int64) int64, exact func(Decimal) Decimal, floats func(float64) float64) {
	define(name, of1(ints), bigint, bigint)
	define(name, of1(exact), decimal, decimal)
	define(name, of1(floats), double, double)
}

func defineRounding() {
	rounding := func(name string, mode big.RoundingMode, floats func(float64) float64) {
		unary(name, func(a int64) int64 { return a }, func(a Decimal) Decimal { return a.round(0, mode) }, floats)
		define(name, of2(func(a Decimal, places int64) Decimal { return a.round(places, mode) }), decimal, decimal, bigint)
		define(name, of2(func(a float64, places int64) float64 {
			unit := math.Pow10(int(min(max(places, -places), 308)))
			switch {
			case places < 0:
				return floats(a/unit) * unit
			case math.IsInf(a*unit, 0):
				return a
			}
			return floats(a*unit) / unit
		}), double, double, bigint)
	}
	rounding("round", big.ToNearestAway, math.Round)
	rounding("trunc", big.ToZero, math.Trunc)
	rounding("floor", big.ToNegativeInf, math.Floor)
	rounding("ceil", big.ToPositiveInf, math.Ceil)
}

func defineAnalysis() {
	for name, f := range map[string]func(float64) float64{
		"sqrt": math.Sqrt, "cbrt": math.Cbrt, "exp": math.Exp, "ln": math.Log, "log10": math.Log10, "log2": math.Log2,
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": math.Asin, "acos": math.Acos, "atan": math.Atan,
		"radians": func(a float64) float64 { return a * math.Pi / 180 }, "degrees": func(a float64) float64 { return a * 180 / math.Pi },
	} {
		define(name, of1(func(a float64) float64 {
			r := f(a)
			if !finite(r) && finite(a) {
				Failf("%s(%v) is out of range", name, a)
			}
			return r
		}), double, double)
	}
	define("power", of2(math.Pow), double, double, double)
	define("atan2", of2(math.Atan2), double, double, double)
	define("pi", func(out *Vector, _ []*Vector) { strict(out, nil, func(i int) { out.F[i] = math.Pi }) }, double)
	define(OpRandom, func(out *Vector, _ []*Vector) { strict(out, nil, func(i int) { out.F[i] = rand.Float64() }) }, double)
}

func finite(f float64) bool { return !math.IsNaN(f) && !math.IsInf(f, 0) }
