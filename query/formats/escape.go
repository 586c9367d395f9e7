package formats

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// Escape says what a backslash does in CSV. Quotes may be doubled in any case.
type Escape string

// The escapes. The empty one is found out.
const (
	EscapeAuto      Escape = ""
	EscapeNone      Escape = "none"
	EscapeBackslash Escape = "backslash" // \" is a quote, \n the end of a line, \\ a backslash; as MySQL, Postgres and Spark write
	EscapeCqlsh     Escape = "cqlsh"     // twice so: cqlsh writes the end of a line as \\n, and a backslash as \\\\
)

// endEscaped is end for rows with backslashes.
func (r *CSVReader) endEscaped(b []byte) (at int, open bool) {
	quoted, start := false, true
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case c == '\\':
			i++
			start = false
		case c == r.lines.quote && quoted && i+1 < len(b) && b[i+1] == r.lines.quote:
			i++
		case c == r.lines.quote && (quoted || start):
			quoted, start = !quoted, false
		case c == r.lines.end && !quoted:
			return i, false
		default:
			start = c == r.delimiter || start && r.spaced && c == ' '
		}
	}
	return -1, quoted
}

// splitEscaped is split for rows with backslashes.
func (r *CSVReader) splitEscaped() (bad string) {
	s := r.record.Raw
	var field []byte
	for i := 0; ; i++ {
		for r.spaced && i < len(s) && s[i] == ' ' {
			i++
		}
		field = field[:0]
		null := strings.HasPrefix(s[i:], `\N`)
		quoted := i < len(s) && s[i] == r.lines.quote
		if quoted {
			i++
		}
		for ; i < len(s); i++ {
			c := s[i]
			if c == '\\' && i+1 < len(s) {
				i++
				field = r.unescape(field, s[i])
				continue
			}
			if quoted && c == r.lines.quote {
				if i+1 >= len(s) || s[i+1] != r.lines.quote {
					break
				}
				i++
			} else if !quoted && c == r.delimiter {
				break
			}
			field = append(field, c)
		}
		if quoted {
			if i >= len(s) {
				return "a quote is never closed"
			}
			if i++; i < len(s) && s[i] != r.delimiter {
				return "characters follow a closing quote"
			}
		}
		text := string(field)
		if r.escape == EscapeCqlsh {
			text = unescapeText(text)
		}
		r.field(text, quoted || text == `\N` && !null) // An escaped backslash and an N are a text.
		if i >= len(s) {
			return ""
		}
	}
}

// unescape appends what a backslash before c means.
func (r *CSVReader) unescape(dst []byte, c byte) []byte {
	if r.escape == EscapeBackslash {
		if i := strings.IndexByte("nrtbf0Zv", c); i >= 0 {
			return append(dst, "\n\r\t\b\f\x00\x1a\v"[i])
		}
		if c == 'N' && len(dst) == 0 {
			return append(dst, '\\', 'N') // null
		}
	}
	return append(dst, c)
}

// unescapeText undoes what cqlsh does to a text before it makes CSV of it: \\ for a backslash, and control characters as Python shows them.
func unescapeText(s string) string {
	if strings.IndexByte(s, '\\') < 0 {
		return s
	}
	out := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' || i+1 == len(s) {
			out = append(out, s[i])
			continue
		}
		i++
		switch c := s[i]; c {
		case 'n':
			out = append(out, '\n')
		case 'r':
			out = append(out, '\r')
		case 't':
			out = append(out, '\t')
		case 'x':
			v, err := strconv.ParseUint(s[i+1:min(len(s), i+3)], 16, 8)
			if err != nil {
				out = append(out, '\\', 'x')
				continue
			}
			out = utf8.AppendRune(out, rune(v))
			i += 2
		default:
			out = append(out, c)
		}
	}
	return string(out)
}
