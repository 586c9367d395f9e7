package eval

import (
	"cmp"
	"math"

	"github.com/cespare/xxhash/v2"
)

// Sampled is true for a percentage of all values of some keys. The seeds decide for which.
func Sampled(percent *Expr, seedsAndKeys ...*Expr) *Expr {
	return call("sample", boolean, func(out *Vector, args []*Vector) {
		var key []byte
		for i := range out.Null {
			p := args[0].F[i]
			if args[0].Null[i] || cmp.Less(p, 0) || p > 100 {
				FailAs("2202H", "the sample percentage must be between 0 and 100")
			}
			key = AppendKey(key[:0], args[1:], i)
			out.I[i] = Truth(math.Ldexp(float64(xxhash.Sum64(key)>>11), -53) < p/100)
		}
	}, append([]*Expr{percent}, seedsAndKeys...)...)
}
