package eval

import (
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"sort"
	"uuid"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The first overload of a name is the one for arguments without a type, such as bind parameters.
var integerTypes = []*types.Type{bigint, types.IntType, types.SmallintType}

func outOfRange(format string, args ...any) { FailAs(sqlstate.NumericValueOutOfRange, format, args...) }

func inRange(fits bool) {
	if !fits {
		outOfRange("bigint out of range; cast to decimal or double")
	}
}

func divisor[T int64 | float64](v T) T {
	if v == 0 {
		FailAs(sqlstate.DivisionByZero, "division by zero")
	}
	return v
}

// AddInts adds two bigints, and fails on overflow.
func AddInts(a, b int64) int64      { inRange(sumFits(a, b)); return a + b }
func subtractInts(a, b int64) int64 { inRange((a-b < a) == (b > 0)); return a - b }
func multiplyInts(a, b int64) int64 { inRange(productFits(a, b)); return a * b }
func divideInts(a, b int64) int64   { inRange(a != math.MinInt64 || b != -1); return a / divisor(b) }
func absoluteInt(a int64) int64     { return max(a, subtractInts(0, a)) }

func init() {
	defineArithmetic()
	defineBitwise()
	defineRounding()
	defineDivisibility()
	defineAnalysis()
	defineTrigonometry()
	define("width_bucket", ofFour(floatBucket), types.IntType, double, double, double, bigint)
	define("width_bucket", ofFour(decimalBucket), types.IntType, decimal, decimal, decimal, bigint)
	define(OpRandom, func(out *Vector, _ []*Vector) { strict(out, nil, func(i int) { out.F[i] = rand.Float64() }) }, double)
	define(opRandomUUID, func(out *Vector, _ []*Vector) {
		strict(out, nil, func(i int) {
			id := uuid.NewV4()
			out.S[i] = string(id[:])
		})
	}, types.UUIDType)
	defineTime() // after the numbers: an operand without a type is a number first
}

const opRandomUUID = "gen_random_uuid"

// narrowed is a kernel of bigints or doubles whose results are then fitted into the result's type.
func narrowed(k kernel) kernel {
	return func(out *Vector, args []*Vector) {
		k(out, args)
		switch out.Type.Kind {
		case types.Int, types.Smallint:
			for _, n := range out.I {
				if n != int64(int16(n)) && (n != int64(int32(n)) || out.Type.Kind == types.Smallint) {
					narrow(n, out.Type) // fails
				}
			}
		case types.Float:
			for i, f := range out.F {
				out.F[i] = single(f)
			}
		}
	}
}

// slow is a kernel whose work for one value may be long, so it checks for cancellation at each.
func slow(k kernel) kernel {
	return func(out *Vector, args []*Vector) {
		row := make([]*Vector, len(args))
		for i := range out.Null {
			for j, a := range args {
				row[j] = a.Slice(i, i+1)
			}
			part := out.Slice(i, i+1)
			if part.maker = out.maker; part.maker != nil {
				part.maker.Checkpoint()
			}
			k(part, row)
		}
	}
}

// defineForNumbers defines a function whose arguments and result have one type. A nil kernel leaves its types out.
func defineForNumbers(name string, arguments int, ints, exact, floats kernel) {
	for _, t := range append(integerTypes[:3:3], decimal, types.FloatType, double) {
		if k := map[Class]kernel{Ints: ints, Decimals: exact, Floats: floats}[ClassOf(t)]; k != nil {
			define(name, narrowed(k), t, []*types.Type{t, t}[:arguments]...)
		}
	}
}

func unchanged[T value](a T) T { return a }

func defineArithmetic() {
	defineForNumbers("+", 2, addIntVectors, of2(Decimal.add), of2(addFloats))
	defineForNumbers("-", 2, subtractIntVectors, of2(Decimal.minus), of2(func(a, b float64) float64 { return addFloats(a, -b) }))
	defineForNumbers("*", 2, of2(multiplyInts), of2(Decimal.times), of2(multiplyFloats))
	defineForNumbers("/", 2, of2(divideInts), of2(Decimal.quotient), of2(divideFloats))
	defineForNumbers("%", 2, of2(func(a, b int64) int64 { return a % divisor(b) }), of2(Decimal.remainder),
		of2(func(a, b float64) float64 { return math.Mod(a, divisor(b)) }))
	defineForNumbers("+", 1, of1(unchanged[int64]), of1(unchanged[Decimal]), of1(unchanged[float64]))
	defineForNumbers("-", 1, of1(func(a int64) int64 { return subtractInts(0, a) }), of1(Decimal.negated),
		of1(func(a float64) float64 { return -a }))
	for _, name := range []string{"abs", "@"} {
		defineForNumbers(name, 1, of1(absoluteInt), of1(Decimal.absolute), of1(math.Abs))
	}
	define("sign", of1(func(a float64) float64 { return float64(Truth(a > 0) - Truth(a < 0)) }), double, double)
	define("sign", of1(func(d Decimal) Decimal { return Decimal{small: d.sign()} }), decimal, decimal)
}

func defineBitwise() {
	defineForNumbers("&", 2, of2(func(a, b int64) int64 { return a & b }), nil, nil)
	defineForNumbers("|", 2, of2(func(a, b int64) int64 { return a | b }), nil, nil)
	defineForNumbers("#", 2, of2(func(a, b int64) int64 { return a ^ b }), nil, nil)
	defineForNumbers("~", 1, of1(func(a int64) int64 { return ^a }), nil, nil)
	for i, t := range integerTypes { // as in PostgreSQL, the distance wraps around, and bits that leave the type are lost
		unused, mask := 64-64>>i, int64(max(31, 63>>i))
		define("<<", of2(func(a, n int64) int64 { return a << (n & mask) << unused >> unused }), t, t, bigint)
		define(">>", of2(func(a, n int64) int64 { return a >> (n & mask) }), t, t, bigint)
	}
}

func defineRounding() {
	rounding := func(name string, mode big.RoundingMode, toWhole, toPlaces func(float64) float64) {
		define(name, of1(toWhole), double, double)
		define(name, of1(func(a Decimal) Decimal { return a.round(0, mode) }), decimal, decimal)
		define(name, of2(func(a Decimal, places int64) Decimal { return a.round(places, mode) }), decimal, decimal, bigint)
		define(name, of2(func(a float64, places int64) float64 {
			unit := math.Pow10(int(min(max(places, -places), 308)))
			switch {
			case places < 0:
				return toPlaces(a/unit) * unit
			case math.IsInf(a*unit, 0):
				return a
			}
			return toPlaces(a*unit) / unit
		}), double, double, bigint)
	}
	rounding("round", big.ToNearestAway, math.RoundToEven, math.Round)
	rounding("trunc", big.ToZero, math.Trunc, math.Trunc)
	rounding("floor", big.ToNegativeInf, math.Floor, math.Floor)
	rounding("ceil", big.ToPositiveInf, math.Ceil, math.Ceil)
	define("scale", of1(func(d Decimal) int64 { return int64(max(d.scale, 0)) }), types.IntType, decimal)
	define("min_scale", of1(Decimal.leastScale), types.IntType, decimal)
	define("trim_scale", of1(func(d Decimal) Decimal { return d.round(d.leastScale(), big.ToZero) }), decimal, decimal)
}

// maxFactorial is the largest number whose factorial has at most maxWholeDigits.
const maxFactorial = 32177

func defineDivisibility() {
	gcd := func(a, b int64) int64 { // of either sign
		for b != 0 {
			a, b = b, a%b
		}
		return a
	}
	for _, t := range integerTypes[:2] {
		define("gcd", narrowed(of2(func(a, b int64) int64 { return absoluteInt(gcd(a, b)) })), t, t, t)
		define("lcm", narrowed(of2(func(a, b int64) int64 {
			if a == 0 || b == 0 {
				return 0
			}
			return absoluteInt(multiplyInts(divideInts(a, gcd(a, b)), b))
		})), t, t, t)
	}
	define("gcd", slow(of2(Decimal.greatestCommonDivisor)), decimal, decimal, decimal)
	define("lcm", slow(of2(Decimal.leastCommonMultiple)), decimal, decimal, decimal)
	define("div", of2(func(a, b Decimal) Decimal { return a.dividedAt(b, 0, false) }), decimal, decimal, decimal)
	define("factorial", of1(func(n int64) Decimal {
		if n < 0 {
			outOfRange("factorial of a negative number is undefined")
		} else if n > maxFactorial {
			numericOverflow()
		}
		return decimalOf(new(big.Int).MulRange(1, n), 0)
	}), decimal, bigint)
}

// defineAnalysis has the doubles first: they are what integers are converted to.
func defineAnalysis() {
	both := func(name string, floats func(float64) float64, exact func(Decimal) Decimal) {
		define(name, of1(floats), double, double)
		if exact != nil {
			define(name, slow(of1(exact)), decimal, decimal)
		}
	}
	both("sqrt", floatSquareRoot, Decimal.squareRoot)
	both("|/", floatSquareRoot, nil)
	both("cbrt", math.Cbrt, nil)
	both("||/", math.Cbrt, nil)
	both("exp", floatExp, Decimal.exp)
	both("ln", func(a float64) float64 { return math.Log(positive(a)) }, Decimal.ln)
	both("log2", func(a float64) float64 { return math.Log2(positive(a)) }, nil)
	for _, name := range []string{"log", "log10"} {
		both(name, floatLog10, func(d Decimal) Decimal { return logarithm(Decimal{small: 10}, d) })
	}
	define("log", slow(of2(logarithm)), decimal, decimal, decimal)
	for _, name := range []string{"power", "^"} {
		define(name, of2(floatPower), double, double, double)
		define(name, slow(of2(Decimal.power)), decimal, decimal, decimal)
	}
}

const invalidBuckets = "2201G"

// ofFour makes the kernel of width_bucket.
func ofFour[T value](f func(v, from, to T, count int64) int64) kernel {
	return narrowed(func(out *Vector, args []*Vector) {
		v, from, to := valuesOf[T](args[0]), valuesOf[T](args[1]), valuesOf[T](args[2])
		strict(out, args, func(i int) {
			count := narrow(args[3].I[i], types.IntType)
			if count <= 0 {
				FailAs(invalidBuckets, "width_bucket requires a count greater than zero")
			}
			out.I[i] = f(v[i], from[i], to[i], count)
		})
	})
}

func floatBucket(v, from, to float64, count int64) int64 {
	if math.IsNaN(v) || !finite(from) || !finite(to) || from == to {
		FailAs(invalidBuckets, "width_bucket requires a value that is not NaN, and two different finite bounds")
	}
	if from > to {
		v, from, to = -v, -from, -to
	}
	switch {
	case v < from:
		return 0
	case v >= to:
		return count + 1
	case math.IsInf(to-from, 0):
		v, from, to = v/2, from/2, to/2
	}
	return int64(float64(float64(count)*((v-from)/(to-from))) + 1)
}

func decimalBucket(v, from, to Decimal, count int64) int64 {
	direction := to.compare(from)
	switch {
	case direction == 0:
		FailAs(invalidBuckets, "width_bucket requires two different bounds")
	case v.compare(from)*direction < 0:
		return 0
	case v.compare(to)*direction >= 0:
		return count + 1
	}
	return 1 + v.minus(from).times(Decimal{small: count}).quotient(to.minus(from)).round(0, big.ToZero).small
}

// BucketAmong is width_bucket for an array of lower bounds in rising order, which has the value's type.
func BucketAmong(value, bounds *Expr) *Expr {
	return call("width_bucket", types.IntType, func(out *Vector, args []*Vector) {
		var list *Vector
		strict(out, args, func(i int) {
			if list == nil || !bounds.Fixed() {
				out.works(elementsBytes(args[1], i))
				if list = args[1].ElementsAt(i); slices.Contains(list.Null, true) {
					FailAs(sqlstate.NullValueNotAllowed, "the bounds of width_bucket must not contain NULL")
				}
			}
			out.I[i] = int64(sort.Search(len(list.Null), func(j int) bool { return compare(args[0], i, list, j) < 0 }))
		})
	}, value, bounds)
}
