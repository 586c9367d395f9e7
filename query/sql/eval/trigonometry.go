package eval

import "math"

const radiansPerDegree = math.Pi / 180

func defineTrigonometry() {
	// Each function refuses arguments beyond a size.
	within := func(limit float64, functions map[string]func(float64) float64) {
		for name, f := range functions {
			define(name, of1(func(a float64) float64 {
				if math.Abs(a) > limit || name == "acosh" && a < 1 {
					outOfRange("%s(%v) is out of range", name, a)
				}
				return f(a)
			}), double, double)
		}
	}
	within(math.MaxFloat64, map[string]func(float64) float64{
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "cot": func(a float64) float64 { return 1 / math.Tan(a) },
		"sind": sinDegrees, "cosd": cosDegrees,
		"tand": func(a float64) float64 { return withoutSign(sinDegrees(a) / cosDegrees(a)) },
		"cotd": func(a float64) float64 { return withoutSign(cosDegrees(a) / sinDegrees(a)) },
	})
	within(1, map[string]func(float64) float64{
		"asin": arcSine, "acos": arcCosine, "atanh": math.Atanh,
		"asind": func(a float64) float64 { return inDegrees(arcSine(a), math.Abs(a) == 0.5) },
		"acosd": func(a float64) float64 { return inDegrees(arcCosine(a), math.Abs(a) == 0.5) },
	})
	within(math.Inf(1), map[string]func(float64) float64{
		"atan": math.Atan, "sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh, "asinh": math.Asinh, "acosh": math.Acosh,
		"atand":   func(a float64) float64 { return inDegrees(math.Atan(a), false) },
		"radians": func(a float64) float64 { return multiplyFloats(a, radiansPerDegree) },
		"degrees": func(a float64) float64 { return divideFloats(a, radiansPerDegree) },
	})
	define("atan2", of2(arcTangent), double, double, double)
	define("atan2d", of2(func(y, x float64) float64 { return inDegrees(arcTangent(y, x), false) }), double, double, double)
	define("pi", func(out *Vector, _ []*Vector) { strict(out, nil, func(i int) { out.F[i] = math.Pi }) }, double)
}

// arcSine and arcCosine keep their digits near 1, unlike those of package math.
func arcSine(a float64) float64   { return math.Atan2(a, math.Sqrt((1-a)*(1+a))) }
func arcCosine(a float64) float64 { return math.Atan2(math.Sqrt((1-a)*(1+a)), a) }

// arcTangent keeps the sign of y where y/x underflows.
func arcTangent(y, x float64) float64 { return math.Copysign(math.Atan2(y, x), y) }

func inDegrees(radians float64, isWhole bool) float64 {
	if isWhole {
		return math.Round(radians / radiansPerDegree)
	}
	return radians / radiansPerDegree
}

// withoutSign turns -0 into 0.
func withoutSign(a float64) float64 {
	if a == 0 {
		return 0
	}
	return a
}

// sinDegrees is exact at multiples of 30 where the result is rational.
func sinDegrees(a float64) float64 {
	sign := 1.0
	if a = math.Mod(a, 360); a < 0 {
		a, sign = -a, -sign
	}
	if a > 180 {
		a, sign = 360-a, -sign
	}
	if a > 90 {
		a = 180 - a
	}
	if a == 30 {
		return sign / 2
	}
	return sign * math.Sin(a*radiansPerDegree)
}

func cosDegrees(a float64) float64 {
	if a = math.Abs(math.Mod(a, 360)); a > 180 {
		a = 360 - a
	}
	return sinDegrees(90 - a)
}
