package eval

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/types"
)

// defineCharacters defines the text functions that work on single characters, and those that quote.
func defineCharacters() {
	define("initcap", of1(initcap), text, text)
	define("translate", of3(translate), text, text, text, text)
	define("ascii", of1(func(s string) int64 {
		r, size := utf8.DecodeRuneInString(s)
		return int64(r) * Truth(size > 0)
	}), types.IntType, text)
	define("chr", of1(func(n int64) string {
		if n < 1 || n > unicode.MaxRune || !utf8.ValidRune(rune(n)) {
			FailAs("54000", "%d is not the code point of a character that a text may contain", n)
		}
		return string(rune(n))
	}), text, bigint)
	define("to_hex", of1(func(n int64) string { return strconv.FormatUint(uint64(uint32(n)), 16) }), text, types.IntType)
	define("to_hex", of1(func(n int64) string { return strconv.FormatUint(uint64(n), 16) }), text, bigint)
	define("quote_ident", of1(QuoteIdent), text, text)
	define("quote_literal", of1(QuoteLiteral), text, text)
	defineOverlay(text, offset, characters)
}

func initcap(s string) string {
	inWord := false
	return strings.Map(func(r rune) rune {
		mapped := unicode.ToUpper(r)
		if inWord {
			mapped = unicode.ToLower(r)
		}
		inWord = unicode.IsLetter(r) || unicode.IsDigit(r)
		return mapped
	}, s)
}

func translate(s, from, to string) string {
	patternFits(from)
	mapping := map[rune]rune{}
	for _, r := range from {
		with, size := utf8.DecodeRuneInString(to)
		if to = to[size:]; size == 0 {
			with = -1 // strings.Map drops it
		}
		if _, seen := mapping[r]; !seen {
			mapping[r] = with
		}
	}
	s = strings.Map(func(r rune) rune {
		if with, ok := mapping[r]; ok {
			return with
		}
		return r
	}, s)
	textFits(int64(len(s)))
	return s
}

func concatenate(a, b string) string {
	textFits(int64(len(a) + len(b)))
	return a + b
}

// substring returns n characters or bytes, depending on offset, from a position that is counted from 1.
func substring(s string, from, n int64, offset func(string, int64) int) string {
	if n < 0 {
		FailAs("22011", "the length of a substring can't be negative")
	}
	return s[offset(s, max(from, 1)-1):offset(s, max(AddInts(from, n), 1)-1)]
}

func defineOverlay(t *types.Type, offset func(string, int64) int, length func(string) int64) {
	k := func(out *Vector, args []*Vector) {
		strict(out, args, func(i int) {
			s, with, from := args[0].S[i], args[1].S[i], args[2].I[i]
			n := length(with)
			if len(args) > 3 {
				n = args[3].I[i]
			}
			out.S[i] = concatenate(substring(s, 1, AddInts(from, -1), offset)+with, s[offset(s, max(AddInts(from, n), 1)-1):])
		})
	}
	define("overlay", k, t, t, t, bigint)
	define("overlay", k, t, t, t, bigint, bigint)
}
