package eval

import (
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/types"
)

func init() {
	defineText()
	defineCharacters()
	defineBytea()
	definePatterns()
}

func textFits(bytes int64) {
	if bytes > MaxText {
		FailAs("54000", "a function may return at most %d MiB of text", MaxText>>20)
	}
}

// characters skips ASCII eight bytes at a time.
func characters(s string) int64 {
	rest := s
	for len(rest) >= 8 && binary.LittleEndian.Uint64([]byte(rest[:8]))&0x8080808080808080 == 0 {
		rest = rest[8:]
	}
	return int64(len(s) - len(rest) + utf8.RuneCountInString(rest))
}

// offset is where the text behind n characters begins.
func offset(s string, n int64) int {
	for at := range s {
		if n <= 0 {
			return at
		}
		n--
	}
	return len(s)
}

func defineText() {
	define("||", of2(concatenate), text, text, text)
	define("lower", of1(strings.ToLower), text, text)
	define("upper", of1(strings.ToUpper), text, text)
	define("length", of1(characters), types.IntType, text)
	for _, t := range []*types.Type{text, types.BlobType} {
		define("octet_length", of1(func(s string) int64 { return int64(len(s)) }), types.IntType, t)
		define("bit_length", of1(func(s string) int64 { return 8 * int64(len(s)) }), types.IntType, t)
		define("md5", of1(func(s string) string { sum := md5.Sum([]byte(s)); return hex.EncodeToString(sum[:]) }), text, t)
	}
	for name, f := range map[string]func(s, set string) string{"trim": strings.Trim, "ltrim": strings.TrimLeft,
		"rtrim": strings.TrimRight} {
		define(name, of1(func(s string) string { return f(s, " ") }), text, text)
		define(name, of2(func(s, set string) string { patternFits(set); return f(s, set) }), text, text, text)
	}
	for name, f := range map[string]func(s, part string) bool{"starts_with": strings.HasPrefix,
		"ends_with": strings.HasSuffix, "contains": strings.Contains} {
		define(name, of2(func(s, part string) int64 { return Truth(f(s, part)) }), boolean, text, text)
	}
	for _, name := range []string{"lpad", "rpad"} {
		define(name, of2(func(s string, n int64) string { return pad(s, n, " ", name == "lpad") }), text, text, bigint)
		define(name, of3(func(s string, n int64, with string) string { return pad(s, n, with, name == "lpad") }), text, text, bigint, text)
	}
	define("substr", of2(func(s string, from int64) string { return s[offset(s, max(from, 1)-1):] }), text, text, bigint)
	define("substr", of3(func(s string, from, n int64) string { return substring(s, from, n, offset) }), text, text, bigint, bigint)
	define("left", of2(func(s string, n int64) string { return s[:offset(s, n+Truth(n < 0)*characters(s))] }), text, text, bigint)
	define("right", of2(func(s string, n int64) string { return s[offset(s, Truth(n >= 0)*characters(s)-n):] }), text, text, bigint)
	define("strpos", of2(func(s, part string) int64 {
		before, _, found := strings.Cut(s, part)
		return Truth(found) * (characters(before) + 1)
	}), types.IntType, text, text)
	define("replace", of3(func(s, old, with string) string {
		if old == "" {
			return s
		}
		textFits(int64(len(s) + strings.Count(s, old)*(len(with)-len(old))))
		return strings.ReplaceAll(s, old, with)
	}), text, text, text, text)
	define("repeat", of2(repeat), text, text, bigint)
	define("reverse", of1(func(s string) string { r := []rune(s); slices.Reverse(r); return string(r) }), text, text)
	define("split_part", of3(splitPart), text, text, text, bigint)
}

func repeat(s string, n int64) string {
	n = max(0, min(n, MaxText+1))
	textFits(int64(len(s)) * n)
	return strings.Repeat(s, int(n))
}

func pad(s string, n int64, with string, left bool) string {
	if n <= characters(s) || with == "" {
		return s[:offset(s, n)]
	}
	missing := n - characters(s)
	fill := repeat(with, (missing-1)/characters(with)+1)
	if fill = fill[:offset(fill, missing)]; left {
		return fill + s
	}
	return s + fill
}

// Concat joins texts with the first between them; NULLs are left out.
func Concat(args ...*Expr) *Expr {
	return call("concat_ws", text, func(out *Vector, args []*Vector) {
		var parts []string
		strict(out, args[:1], func(i int) {
			parts = parts[:0]
			size := 0
			for _, a := range args[1:] {
				if !a.Null[i] {
					parts, size = append(parts, a.S[i]), size+len(a.S[i])+len(args[0].S[i])
				}
			}
			textFits(int64(size))
			out.S[i] = strings.Join(parts, args[0].S[i])
		})
	}, args...)
}

// patterned is a kernel whose second argument is compiled, anew only where it or the option changes. The option is
// argument number option, where there is one.
func patterned[P any](option int, compile func(pattern, option string) P, f func(p P, out *Vector, args []*Vector, i int)) kernel {
	return func(out *Vector, args []*Vector) {
		var compiled P
		var last [2]string
		known := false
		strict(out, args, func(i int) {
			now := [2]string{args[1].S[i]}
			if option < len(args) {
				now[1] = args[option].S[i]
			}
			if !known || now != last {
				patternFits(now[0])
				patternFits(now[1])
				compiled, last, known = compile(now[0], now[1]), now, true
			}
			if out.maker != nil && len(args[0].S[i])+len(now[0]) > 1024 {
				out.maker.Checkpoint()
			}
			f(compiled, out, args, i)
		})
	}
}

var likeFlags = map[string]string{"like": "", "ilike": "i"}

func definePatterns() {
	for name, flags := range likeFlags {
		define(name, patterned(2, func(pattern, escape string) matcher { return like(pattern, escape, flags) },
			func(matches matcher, out *Vector, args []*Vector, i int) {
				out.I[i] = Truth(matches(out.maker, args[0].S[i]))
			}), boolean, text, text, text)
	}
	define("regexp_extract", patterned(2, regular, func(re pattern, out *Vector, args []*Vector, i int) {
		out.S[i] = re.first(out.maker, args[0].S[i])
	}), text, text, text)
}

// like compiles a pattern of LIKE.
type matcher = func(x *Run, s string) bool

func like(pattern, escape, flags string) matcher {
	if characters(escape) > 1 {
		FailAs("22025", "ESCAPE must be a single character")
	}
	if parts := strings.Split(pattern, "%"); flags == "" && len(parts) > 1 && !strings.ContainsAny(pattern, "_"+escape) {
		if len(parts) == 3 && parts[0] == "" && parts[2] == "" {
			return func(_ *Run, s string) bool { return strings.Contains(s, parts[1]) }
		}
		return func(_ *Run, s string) bool {
			s, ok := strings.CutPrefix(s, parts[0])
			for i := 1; ok && i < len(parts)-1; i++ {
				_, s, ok = strings.Cut(s, parts[i])
			}
			return ok && strings.HasSuffix(s, parts[len(parts)-1])
		}
	}
	var re strings.Builder
	escaped := false
	for _, r := range pattern {
		switch {
		case !escaped && string(r) == escape:
			escaped = true
		case !escaped && r == '%':
			re.WriteString(".*")
		case !escaped && r == '_':
			re.WriteString(".")
		default:
			re.WriteString(regexp.QuoteMeta(string(r)))
			escaped = false
		}
	}
	if escaped {
		FailAs("22025", "a LIKE pattern must not end with the escape character")
	}
	return regular("^"+re.String()+"$", flags).matches
}
