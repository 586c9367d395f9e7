package eval

import (
	"cmp"
	"encoding/binary"
	"math"
	"math/big"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Decimal is an exact number, small × 10^-scale. Money fits 64 bits and allocates nothing; what doesn't is in large.
type Decimal struct {
	small int64
	large *big.Int
	scale int32
}

// smallDigits is how many digits always fit 64 bits.
const smallDigits = 18

var powers = [smallDigits + 1]int64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18}

func decimalOf(n *big.Int, scale int32) Decimal {
	if n.BitLen() >= 8*types.MaxVarintBytes || max(scale, -scale) > types.MaxDecimalScale {
		outOfRange("decimal out of range")
	}
	if n.IsInt64() {
		return Decimal{small: n.Int64(), scale: scale}
	}
	return Decimal{large: n, scale: scale}
}

func decodeDecimal(varint []byte, scale int32) Decimal {
	if len(varint) > 8 || len(varint) == 0 {
		return decimalOf(types.DecodeVarint(varint), scale)
	}
	n := int64(int8(varint[0]))
	for _, b := range varint[1:] {
		n = n<<8 | int64(b)
	}
	return Decimal{small: n, scale: scale}
}

func (d Decimal) unscaled() *big.Int {
	if d.large != nil {
		return d.large
	}
	return big.NewInt(d.small)
}

func (d *Decimal) bytes() int {
	if d.large != nil {
		return 56 + d.large.BitLen()/8
	}
	return 24
}

// bigPowers are the common powers of ten.
var bigPowers = func() (list [80]*big.Int) {
	for n := range list {
		list[n] = new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil)
	}
	return list
}()

// tenTo returns a power of ten that the caller must not change.
func tenTo(n int32) *big.Int {
	if int(n) < len(bigPowers) {
		return bigPowers[n]
	}
	return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil)
}

func sumFits(a, b int64) bool { return (a+b > a) == (b > 0) }

func productFits(a, b int64) bool {
	high, low := bits.Mul64(uint64(max(a, -a)), uint64(max(b, -b)))
	return high == 0 && (low <= math.MaxInt64 || low == 1<<63 && (a < 0) != (b < 0))
}

// widen gives the same number with at least a scale.
func (d Decimal) widen(scale int32) Decimal {
	by := scale - d.scale
	if by <= 0 {
		return d
	}
	if d.large == nil && by <= smallDigits {
		if f := powers[by]; productFits(d.small, f) {
			return Decimal{small: d.small * f, scale: scale}
		}
	}
	return decimalOf(new(big.Int).Mul(d.unscaled(), tenTo(by)), scale)
}

func (d Decimal) add(o Decimal) Decimal {
	if d.scale != o.scale {
		d, o = d.widen(o.scale), o.widen(d.scale)
	}
	if d.large == nil && o.large == nil && sumFits(d.small, o.small) {
		return Decimal{small: d.small + o.small, scale: d.scale}
	}
	return decimalOf(new(big.Int).Add(d.unscaled(), o.unscaled()), d.scale)
}

func (d Decimal) times(o Decimal) Decimal {
	scale := d.scale + o.scale
	if d.large == nil && o.large == nil && productFits(d.small, o.small) && max(scale, -scale) <= types.MaxDecimalScale {
		return Decimal{small: d.small * o.small, scale: scale}
	}
	return decimalOf(new(big.Int).Mul(d.unscaled(), o.unscaled()), scale)
}

func (d Decimal) negated() Decimal { return d.times(Decimal{small: -1}) }

func (d Decimal) remainder(o Decimal) Decimal {
	divisor(o.sign())
	d, o = d.widen(o.scale), o.widen(d.scale)
	return decimalOf(new(big.Int).Rem(d.unscaled(), o.unscaled()), d.scale)
}

func (d Decimal) sign() int64 { return int64(d.compare(Decimal{scale: d.scale})) }

// encoded gives the CQL bytes.
func (d Decimal) encoded() []byte {
	return types.AppendVarint(types.AppendInt32(nil, d.scale), d.unscaled())
}

func (d Decimal) compare(o Decimal) int {
	if max(d.scale-o.scale, o.scale-d.scale) > smallDigits { // widening may exceed what a decimal can hold
		return types.DecimalType.Compare(d.encoded(), o.encoded())
	}
	if d.scale != o.scale {
		d, o = d.widen(o.scale), o.widen(d.scale)
	}
	if d.large == nil && o.large == nil {
		return cmp.Compare(d.small, o.small)
	}
	return d.unscaled().Cmp(o.unscaled())
}

// round gives so many places behind the point.
func (d Decimal) round(places int64, mode big.RoundingMode) Decimal {
	if places > types.MaxDecimalScale || places < -types.MaxDecimalScale {
		Failf("can't round to %d places", places)
	}
	scale := int32(places)
	if scale >= d.scale {
		return d.widen(scale)
	}
	unit := tenTo(d.scale - scale)
	q, r := new(big.Int).QuoRem(d.unscaled(), unit, new(big.Int))
	if s := r.Sign(); mode == big.ToNearestAway && r.Lsh(r, 1).CmpAbs(unit) >= 0 || mode == big.ToPositiveInf && s > 0 ||
		mode == big.ToNegativeInf && s < 0 {
		q.Add(q, big.NewInt(int64(s)))
	}
	return decimalOf(q, scale).widen(0)
}

func (d Decimal) float() float64 {
	// Both are exact as floats, so their quotient is the nearest float.
	if d.large == nil && d.small < 1<<53 && d.small > -1<<53 && d.scale >= 0 && d.scale <= 22 {
		return float64(d.small) / math.Pow10(int(d.scale))
	}
	if d.large == nil && d.small != 0 && d.scale >= 0 && d.scale <= maxPowerOfFive {
		return nearestFloat(d.small, int(d.scale))
	}
	f, _ := strconv.ParseFloat(d.unscaled().String()+"e"+strconv.Itoa(int(-d.scale)), 64) // infinite where it is out of range
	return f
}

// maxPowerOfFive is the largest exponent at which a power of five fits 64 bits.
const maxPowerOfFive = 27

// nearestFloat rounds n / 10^scale, which is n / 5^scale / 2^scale. REQUIRES: n is not 0.
func nearestFloat(n int64, scale int) float64 {
	digits, divisor := uint64(max(n, -n)), uint64(1)
	for range scale {
		divisor *= 5
	}
	up, down := bits.LeadingZeros64(digits), bits.LeadingZeros64(divisor)
	digits, divisor = digits<<up, divisor<<down
	quotient, rest := bits.Div64(digits>>2, digits<<62, divisor) // it has 62 or 63 bits
	if rest != 0 {
		quotient |= 1 // so that it is not taken for a tie
	}
	return math.Copysign(math.Ldexp(float64(int64(quotient)), down-up-62-scale), float64(n))
}

// String has no exponent.
func (d Decimal) String() string {
	d = d.widen(0)
	var room [32]byte
	text := strconv.AppendInt(room[:0], d.small, 10)
	if d.large != nil {
		text = d.large.Append(nil, 10)
	}
	if places := int(d.scale); places > 0 {
		sign := int(Truth(text[0] == '-'))
		if zeros := sign + places + 1 - len(text); zeros > 0 {
			text = slices.Insert(text, sign, []byte(strings.Repeat("0", zeros))...)
		}
		text = slices.Insert(text, len(text)-places, '.')
	}
	return string(text)
}

// AppendKey leaves out trailing zeros: 1.0 is 1.00.
func (d Decimal) appendKey(dst []byte) []byte {
	var room [20]byte
	digits := strconv.AppendInt(room[:0], d.small, 10)
	if d.large != nil {
		digits = d.large.Append(nil, 10)
	} else if d.small == 0 {
		return append(dst, 1)
	}
	for digits[len(digits)-1] == '0' {
		digits, d.scale = digits[:len(digits)-1], d.scale-1
	}
	return binary.AppendVarint(append(append(dst, digits...), 'e'), int64(d.scale))
}

// RoughHash is the same for equal decimals: the last bits of their digits without trailing zeros.
func (d Decimal) RoughHash() uint64 {
	if d.large == nil {
		for d.small != 0 && d.small%10 == 0 {
			d.small /= 10
		}
		return uint64(d.small)
	}
	digits := d.large.String()
	end := len(digits)
	for end > 1 && digits[end-1] == '0' {
		end--
	}
	var word uint64
	for _, c := range []byte(digits[Truth(d.large.Sign() < 0):end]) {
		word = 10*word + uint64(c-'0')
	}
	return word * uint64(d.large.Sign())
}
