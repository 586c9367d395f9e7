package eval

import (
	"encoding/hex"
	"errors"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has PostgreSQL's casts among numbers, booleans, texts, UUIDs and bytes.

// Bpchar is character(n): a text that is padded with spaces, which it loses when it is converted to text.
var Bpchar = SQLType("bpchar", types.VarcharType)

// castScalar returns the casts that the general rules of Cast would get wrong, and nil for all others.
func castScalar(e *Expr, to *types.Type) *Expr {
	switch from := e.Type; {
	case from.IsInterval() && to.Equal(duration) && !to.IsInterval():
		return Cast(Cast(e, Interval), to)
	case from.Equal(to):
	case from.Equal(Bpchar):
		return Cast(call(OpCast, text, of1(func(s string) string { return strings.TrimRight(s, " ") }), e), to)
	case from.Kind == types.Blob && to.Kind == types.Varchar:
		return Cast(call(OpCast, text, func(out *Vector, args []*Vector) {
			strict(out, args, func(i int) {
				out.needs(2 * args[0].TextBytes(i))
				out.S[i] = `\x` + hex.EncodeToString([]byte(args[0].S[i]))
			})
		}, e), to)
	}
	return nil
}

// Bytea converts a text to bytes in PostgreSQL's formats only. A cast to blob also reads CQL's 0x.
func Bytea(e *Expr) *Expr { return call("bytea", types.BlobType, of1(parseBytea), e) }

// Padded casts a text to character(n).
func Padded(e *Expr, n int64) *Expr {
	return call("bpchar", Bpchar, of2(func(s string, n int64) string { return pad(s, n, " ", false) }), e, Integer(n))
}

func castNumber(from, to *types.Type) kernel {
	bits, reliableDigits := 64, 15
	if to.Kind == types.Float {
		bits = 32
	}
	if from.Kind == types.Float {
		reliableDigits = 6
	}
	exact := func(d Decimal) Decimal {
		if to.Kind != types.Decimal {
			return d.round(0, big.ToNearestAway)
		}
		return d
	}
	return map[[2]Class]kernel{
		{Ints, Ints}: of1(func(n int64) int64 { return narrow(n, to) }),
		{Ints, Floats}: of1(func(n int64) float64 {
			if bits == 32 {
				return float64(float32(n))
			}
			return float64(n)
		}),
		{Ints, Decimals}: of1(func(n int64) Decimal { return Decimal{small: n} }),
		{Floats, Ints}:   of1(func(f float64) int64 { return wholeOf(math.RoundToEven(f), to) }),
		{Floats, Floats}: narrowed(of1(unchanged[float64])),
		{Floats, Decimals}: of1(func(f float64) Decimal {
			if to.Kind == types.Varint {
				return exact(parseDecimal(floatText(f, from)))
			}
			return parseDecimal(strconv.FormatFloat(f, 'g', reliableDigits, 64))
		}),
		{Decimals, Floats}: of1(func(d Decimal) float64 {
			if bits == 32 {
				return parseFloat(d.String(), to)
			}
			return checked(d.float(), 0, 0, d.large == nil && d.small == 0)
		}),
		{Decimals, Decimals}: of1(exact),
		{Decimals, Ints}: of1(func(d Decimal) int64 {
			if d = exact(d); d.large != nil {
				outOfRange("%.40s is out of range for %s", d, to)
			}
			return narrow(d.small, to)
		}),
	}[[2]Class{ClassOf(from), ClassOf(to)}]
}

// parseScalar reads a number, a boolean, a UUID, an address or bytes as PostgreSQL does. It returns nil for other types.
func (in Input) parseScalar(t *types.Type, s string) *Vector {
	if isSQLOnly(t) {
		return nil
	}
	v, trimmed := NewVector(t, 1), strings.TrimSpace(s)
	switch t.Kind {
	case types.Tinyint, types.Smallint, types.Int, types.Bigint:
		n, err := strconv.ParseInt(trimmed, 10, 64)
		checkParsed(err, s, t)
		v.I[0] = narrow(n, t)
	case types.Float, types.Double:
		v.F[0] = parseFloat(trimmed, t)
	case types.Decimal:
		v.D[0] = parseDecimal(trimmed)
	case types.Boolean:
		v.I[0] = Truth(parseBoolean(trimmed))
	case types.UUID:
		v.S[0] = parseUUID(trimmed)
	case types.Inet:
		v.S[0] = parseAddress(t, trimmed)
	case types.Blob:
		if in.isHexadecimal(trimmed) {
			return nil
		}
		v.S[0] = parseBytea(s)
	default:
		return nil
	}
	return v
}

func invalidText(s string, t *types.Type) {
	FailAs(sqlstate.InvalidTextRepresentation, "invalid input syntax for type %s: %.100q", t, s)
}

func checkParsed(err error, s string, t *types.Type) {
	if errors.Is(err, strconv.ErrRange) {
		outOfRange("%.100q is out of range for %s", s, t)
	} else if err != nil {
		invalidText(s, t)
	}
}

func parseFloat(s string, t *types.Type) float64 {
	bits := 64
	if t.Kind == types.Float {
		bits = 32
	}
	f, err := strconv.ParseFloat(s, bits)
	if mantissa, _, _ := strings.Cut(strings.ToLower(s), "e"); strings.Contains(s, "_") {
		err = strconv.ErrSyntax
	} else if err == nil && f == 0 && strings.ContainsAny(mantissa, "123456789") {
		err = strconv.ErrRange
	}
	checkParsed(err, s, t)
	return f
}

func parseDecimal(s string) Decimal {
	d, err := types.ParseDecimal(s)
	if err == nil {
		return decimalOf(d.Unscaled, d.Scale).widen(0)
	}
	switch f, err := strconv.ParseFloat(s, 64); {
	case err == nil && !finite(f):
		FailAs(sqlstate.FeatureNotSupported, "a decimal cannot be NaN or infinite; use double precision")
	case !errors.Is(err, strconv.ErrSyntax) && !strings.ContainsAny(s, "xX_"):
		numericOverflow()
	}
	invalidText(s, decimal)
	return Decimal{}
}

// parseBoolean accepts any unambiguous prefix of its words.
func parseBoolean(s string) bool {
	for i, word := range []string{"false", "true", "no", "yes", "off", "on", "0", "1"} {
		if s != "" && !strings.EqualFold(s, "o") && len(s) <= len(word) && strings.EqualFold(s, word[:len(s)]) {
			return i%2 == 1
		}
	}
	invalidText(s, boolean)
	return false
}

var uuidDigits = regexp.MustCompile(`^([[:xdigit:]]{4}-?){7}[[:xdigit:]]{4}$`)

func parseUUID(s string) string {
	digits := s
	if strings.HasPrefix(s, "{") && strings.HasSuffix(s, "}") {
		digits = s[1 : len(s)-1]
	}
	if !uuidDigits.MatchString(digits) {
		invalidText(s, types.UUIDType)
	}
	return string(Must(hex.DecodeString(strings.ReplaceAll(digits, "-", ""))))
}

// parseBytea reads \x and hexadecimal digits, or else the text's own bytes, with \\ and octal \ooo as escapes.
func parseBytea(s string) string {
	if digits, isHex := strings.CutPrefix(s, `\x`); isHex {
		b, err := hex.DecodeString(strings.NewReplacer(" ", "", "\t", "", "\n", "", "\r", "").Replace(digits))
		Check(sqlstate.With(sqlstate.InvalidParameterValue, err))
		return string(b)
	}
	var out strings.Builder
	for rest := s; ; {
		before, after, escaped := strings.Cut(rest, `\`)
		if out.WriteString(before); !escaped {
			return out.String()
		}
		if strings.HasPrefix(after, `\`) {
			out.WriteByte('\\')
			rest = after[1:]
			continue
		}
		octal, err := strconv.ParseUint(after[:min(3, len(after))], 8, 8)
		if err != nil || len(after) < 3 {
			invalidText(s, types.BlobType)
		}
		out.WriteByte(byte(octal))
		rest = after[3:]
	}
}
