package syntax

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const space = " \t\r\n\f"

// continuation returns the length of the space and the quote that continue a string on a later line, or 0.
func continuation(s string) int {
	rest := strings.TrimLeft(s, space)
	gap := s[:len(s)-len(rest)]
	if !strings.HasPrefix(rest, "'") || !strings.ContainsAny(gap, "\r\n") {
		return 0
	}
	return len(gap) + 1
}

var escapeCharacter = regexp.MustCompile(`^'([^[:xdigit:]+'"\s])'`)

// uescape returns the escape character of a U&'…' that s follows, and the length of its clause UESCAPE, if it has one.
func uescape(s string) (escape string, n int) {
	const keyword = "uescape"
	rest := strings.TrimLeft(s, space)
	if len(rest) > len(keyword) && strings.EqualFold(rest[:len(keyword)], keyword) {
		rest = strings.TrimLeft(rest[len(keyword):], space)
		if m := escapeCharacter.FindStringSubmatch(rest); m != nil {
			return m[1], len(s) - len(rest) + len(m[0])
		}
	}
	return `\`, 0
}

// scanQuoted reads the string or quoted name at the start of s. It returns the token's kind, value and length in s.
// The length is 0 if s starts with something else.
func scanQuoted(s string) (kind tokenKind, value string, n int) {
	prefix := 0
	switch c := s[0] | 0x20; {
	case s[0] == '$':
		tag := dollarTag(s)
		if tag == "" {
			return end, "", 0
		}
		if inside, _, ok := strings.Cut(s[len(tag):], tag); ok {
			return text, inside, len(inside) + 2*len(tag)
		}
		return unclosed, "", len(s)
	case (c == 'e' || c == 'n') && strings.HasPrefix(s[1:], "'"):
		prefix = 1
	case c == 'u' && (strings.HasPrefix(s[1:], "&'") || strings.HasPrefix(s[1:], `&"`)):
		prefix = 2
	case s[0] != '\'' && s[0] != '"':
		return end, "", 0
	}
	backslashes := s[0]|0x20 == 'e'
	value, n, ok := betweenQuotes(s[prefix:], backslashes)
	if !ok {
		return unclosed, "", len(s)
	}
	n += prefix
	if backslashes {
		value, ok = unescape(value)
	} else if prefix == 2 {
		escape, clause := uescape(s[n:])
		n += clause
		value, ok = unescapeUnicode(value, escape)
	}
	switch {
	case !ok:
		return badEscape, "", n
	case s[prefix] == '"':
		return quoted, value, n
	}
	return text, value, n
}

// dollarTag returns the $$ or $tag$ at the start of s, or "". REQUIRES: s starts with $.
func dollarTag(s string) string {
	rest := strings.TrimLeftFunc(s[1:], func(r rune) bool { return isAlphanumeric(r) || unicode.IsLetter(r) })
	if !strings.HasPrefix(rest, "$") || isDigit(rune(s[1])) {
		return ""
	}
	return s[:len(s)-len(rest)+1]
}

// betweenQuotes returns the content of the quotes at the start of s, and their length. Doubled quotes become single.
func betweenQuotes(s string, backslashes bool) (value string, n int, closed bool) {
	parts, size := 0, 0
	n, closed = quotedParts(s, backslashes, func(part string) {
		parts++
		size += len(part)
		value = part
	})
	if !closed || parts == 1 {
		return value, n, closed
	}
	var joined strings.Builder
	joined.Grow(size)
	quotedParts(s, backslashes, func(part string) { joined.WriteString(part) })
	return joined.String(), n, true
}

// quotedParts calls add with each part of what betweenQuotes returns.
func quotedParts(s string, backslashes bool, add func(part string)) (n int, closed bool) {
	from := 1
	for i := 1; i < len(s); i++ {
		if backslashes && s[i] == '\\' {
			i++
			continue
		}
		if s[i] != s[0] {
			continue
		}
		if i+1 < len(s) && s[i+1] == s[0] {
			add(s[from : i+1])
			i++
		} else if gap := continuation(s[i+1:]); gap > 0 && s[0] == '\'' {
			add(s[from:i])
			i += gap
		} else {
			add(s[from:i])
			return i + 1, true
		}
		from = i + 1
	}
	return 0, false
}

// digits reads up to most digits of a base, and returns their value and number.
func digits(s string, base, most int) (value rune, n int) {
	for ; n < min(most, len(s)); n++ {
		d := strings.IndexRune("0123456789abcdef"[:base], lowerASCII(rune(s[n])))
		if d < 0 {
			break
		}
		value = value*rune(base) + rune(d)
	}
	return value, n
}

// unescaped collects a string whose escapes may be bytes, code points or UTF-16 surrogate pairs.
type unescaped struct {
	bytes   []byte
	high    rune // the first half of a pair; 0 if none is waiting
	highAt  int
	invalid bool
}

// codePoint adds the character of the first n hexadecimal digits of s, and returns the rest of s.
func (u *unescaped) codePoint(s string, n int) string {
	r, found := digits(s, 16, n)
	switch {
	case u.high != 0:
		r, u.high = utf16.DecodeRune(u.high, r), 0
		u.invalid = u.invalid || r == utf8.RuneError || u.highAt != len(u.bytes)
	case utf16.IsSurrogate(r):
		u.high, u.highAt = r, len(u.bytes)
		return s[found:]
	}
	u.invalid = u.invalid || found < n || !utf8.ValidRune(r)
	u.bytes = utf8.AppendRune(u.bytes, r)
	return s[found:]
}

func (u *unescaped) result() (string, bool) {
	s := string(u.bytes)
	return s, !u.invalid && u.high == 0 && utf8.ValidString(s) && !strings.Contains(s, "\x00")
}

// unescape resolves the backslashes of E'…'. REQUIRES: s does not end in a lone backslash.
func unescape(s string) (string, bool) {
	u := unescaped{bytes: make([]byte, 0, len(s))}
	for {
		plain, rest, found := strings.Cut(s, `\`)
		if u.bytes = append(u.bytes, plain...); !found {
			return u.result()
		}
		c, length := rest[0], 1
		if octal, n := digits(rest, 8, 3); n > 0 {
			c, length = byte(octal), n
		} else if hex, n := digits(rest[1:], 16, 2); c == 'x' && n > 0 {
			c, length = byte(hex), n+1
		} else if i := strings.IndexByte("bfnrt", c); i >= 0 {
			c = "\b\f\n\r\t"[i]
		} else if i := strings.IndexByte("uU", c); i >= 0 {
			s = u.codePoint(rest[1:], 4<<i)
			continue
		}
		u.bytes, s = append(u.bytes, c), rest[length:]
	}
}

// unescapeUnicode resolves the escapes of U&'…'.
func unescapeUnicode(s, escape string) (string, bool) {
	u := unescaped{bytes: make([]byte, 0, len(s))}
	for {
		plain, rest, found := strings.Cut(s, escape)
		switch u.bytes = append(u.bytes, plain...); {
		case !found:
			return u.result()
		case strings.HasPrefix(rest, escape):
			u.bytes, s = append(u.bytes, escape...), rest[len(escape):]
		case strings.HasPrefix(rest, "+"):
			s = u.codePoint(rest[1:], 6)
		default:
			s = u.codePoint(rest, 4)
		}
	}
}
