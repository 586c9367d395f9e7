package eval

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/bits"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/types"
)

// defineBytea defines the functions of blobs. It runs after those of texts, which untyped literals prefer.
func defineBytea() {
	blob, integer := types.BlobType, types.IntType
	define("||", of2(concatenate), blob, blob, blob)
	define("length", of1(func(s string) int64 { return int64(len(s)) }), integer, blob)
	define("strpos", of2(func(s, part string) int64 { return int64(strings.Index(s, part) + 1) }), integer, blob, blob)
	define("substr", of2(func(s string, from int64) string { return s[byteOffset(s, max(from, 1)-1):] }), blob, blob, bigint)
	define("substr", of3(func(s string, from, n int64) string { return substring(s, from, n, byteOffset) }), blob, blob, bigint, bigint)
	defineOverlay(blob, byteOffset, func(s string) int64 { return int64(len(s)) })
	for name, ends := range map[string][2]bool{"trim": {true, true}, "ltrim": {true, false}, "rtrim": {false, true}} {
		define(name, of2(func(s, set string) string { return trimBytes(s, set, ends[0], ends[1]) }), blob, blob, blob)
	}
	defineDigests()
	define("encode", of2(encodeBytes), text, blob, text)
	define("decode", of2(decodeBytes), blob, text, text)
	define("convert_to", of2(convertTo), blob, text, text)
	define("convert_from", of2(convertFrom), text, blob, text)
	define("get_byte", of2(func(s string, n int64) int64 { return int64(s[byteIndex(n, len(s))]) }), integer, blob, bigint)
	define("get_bit", of2(func(s string, n int64) int64 {
		return int64(s[byteIndex(n, 8*len(s))/8] >> (n % 8) & 1)
	}), integer, blob, bigint)
	define("set_byte", of3(func(s string, n, value int64) string {
		return s[:byteIndex(n, len(s))] + string([]byte{byte(value)}) + s[n+1:]
	}), blob, blob, bigint, bigint)
	define("set_bit", of3(func(s string, n, value int64) string {
		at := byteIndex(n, 8*len(s)) / 8
		if value != 0 && value != 1 {
			FailAs("22023", "new bit must be 0 or 1")
		}
		return s[:at] + string([]byte{s[at]&^(1<<(n%8)) | byte(value)<<(n%8)}) + s[at+1:]
	}), blob, blob, bigint, bigint)
	define("bit_count", of1(func(s string) (n int64) {
		for i := range len(s) {
			n += int64(bits.OnesCount8(s[i]))
		}
		return n
	}), bigint, blob)
}

func byteOffset(s string, n int64) int { return int(max(0, min(n, int64(len(s))))) }

func byteIndex(n int64, size int) int {
	if n < 0 || n >= int64(size) {
		FailAs("2202E", "index %d out of valid range, 0..%d", n, size-1)
	}
	return int(n)
}

func trimBytes(s, set string, left, right bool) string {
	var in [256]bool
	for i := range len(set) {
		in[set[i]] = true
	}
	for left && s != "" && in[s[0]] {
		s = s[1:]
	}
	for right && s != "" && in[s[len(s)-1]] {
		s = s[:len(s)-1]
	}
	return s
}

func encodeBytes(s, format string) string {
	var out []byte
	switch strings.ToLower(format) {
	case "hex":
		textFits(2 * int64(len(s)))
		return hex.EncodeToString([]byte(s))
	case "base64":
		const line = 57 // bytes: 76 characters
		textFits(int64(len(s)) * 77 / line)
		for ; len(s) >= line; s = s[line:] {
			out = append(base64.StdEncoding.AppendEncode(out, []byte(s[:line])), '\n')
		}
		return string(base64.StdEncoding.AppendEncode(out, []byte(s)))
	case "escape":
		for i := range len(s) {
			switch c := s[i]; {
			case c == 0 || c >= utf8.RuneSelf:
				out = fmt.Appendf(out, `\%03o`, c)
			case c == '\\':
				out = append(out, c, c)
			default:
				out = append(out, c)
			}
			textFits(int64(len(out)))
		}
		return string(out)
	}
	FailAs("22023", "unrecognized encoding: %.40q; use hex, base64 or escape", format)
	return ""
}

var withoutSpaces = strings.NewReplacer(" ", "", "\t", "", "\n", "", "\r", "")

func decodeBytes(s, format string) string {
	var out []byte
	var err error
	switch strings.ToLower(format) {
	case "hex":
		for word := range strings.FieldsSeq(s) {
			if out, err = hex.AppendDecode(out, []byte(word)); err != nil {
				break
			}
		}
	case "base64":
		out, err = base64.StdEncoding.DecodeString(withoutSpaces.Replace(s))
	case "escape":
		if strings.HasPrefix(s, `\x`) {
			FailAs("22P02", "invalid input syntax for type bytea")
		}
		return parseBytea(s)
	default:
		FailAs("22023", "unrecognized encoding: %.40q; use hex, base64 or escape", format)
	}
	if err != nil {
		FailAs("22023", "invalid %s data: %.40q", format, s)
	}
	return string(out)
}

// isLatin1 tells the two kinds of supported encodings apart.
func isLatin1(encoding string) bool {
	switch strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(encoding)) {
	case "utf8", "unicode", "sqlascii":
		return false
	case "latin1", "iso88591":
		return true
	}
	FailAs("0A000", "the encoding %.40q is not supported; use UTF8 or LATIN1", encoding)
	return false
}

func convertTo(s, encoding string) string {
	if !isLatin1(encoding) {
		return s
	}
	out := make([]byte, 0, len(s))
	for _, r := range s {
		if r > 0xff {
			FailAs("22P05", "the character %q has no equivalent in LATIN1", r)
		}
		out = append(out, byte(r))
	}
	return string(out)
}

func convertFrom(s, encoding string) string {
	latin1 := isLatin1(encoding)
	if strings.Contains(s, "\x00") || !latin1 && !utf8.ValidString(s) {
		FailAs("22021", "invalid byte sequence for encoding %q", encoding)
	}
	if !latin1 {
		return s
	}
	var out []byte
	for i := range len(s) {
		out = utf8.AppendRune(out, rune(s[i]))
	}
	textFits(int64(len(out)))
	return string(out)
}

// EscapeBytes returns the text of a bytea under bytea_output = escape.
func EscapeBytes(s string) []byte {
	out := make([]byte, 0, len(s))
	for i := range len(s) {
		switch c := s[i]; {
		case c < ' ' || c > '~':
			out = fmt.Appendf(out, `\%03o`, c)
		case c == '\\':
			out = append(out, c, c)
		default:
			out = append(out, c)
		}
	}
	return out
}
