package jsontree

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"iter"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Space is the white space of JSON.
const Space = " \t\r\n"

// CheckText returns an error that says why a text is not JSON.
func CheckText(text string) error {
	b := []byte(text)
	if !utf8.Valid(b) {
		return errors.New("the text is not UTF-8")
	}
	if json.Valid(b) {
		return nil
	}
	return json.Unmarshal(b, new(json.RawMessage))
}

// ParseBytes estimates the memory that Parse needs for a text.
func ParseBytes[T ~string | ~[]byte](text T) int {
	const childBytes = 96
	size := 6 * len(text)
	for i := range len(text) {
		if text[i] == ',' {
			size += childBytes
		}
	}
	return size
}

// Parse converts JSON text to a node within the limits.
func Parse(text string) (Node, error) {
	if len(text) > MaxTextBytes {
		return "", ErrLarge
	}
	if err := CheckText(text); err != nil {
		return "", err
	}
	n, _, err := parse(text, 0)
	if err == nil && n.TextBytes() > MaxTextBytes {
		return "", ErrLarge
	}
	return n, err
}

// skip moves to the next value, key or closing bracket of valid text.
func skip(s string) string {
	for s != "" && (s[0] <= ' ' || s[0] == ',' || s[0] == ':') {
		s = s[1:]
	}
	return s
}

// parse reads the next value of valid text.
func parse(s string, depth int) (n Node, rest string, err error) {
	if s = skip(s); s[0] == '[' || s[0] == '{' {
		return parseChildren(s, depth)
	}
	raw, rest := cutText(s)
	switch raw[0] {
	case 'n':
		n = NullNode
	case 't':
		n = TrueNode
	case 'f':
		n = FalseNode
	case '"':
		raw, err = Unquote(raw)
		n = NewString(raw)
	default:
		n, err = NewNumber(raw)
	}
	return n, rest, err
}

func parseChildren(s string, depth int) (n Node, rest string, err error) {
	if depth == MaxDepth {
		return "", "", ErrDeep
	}
	var elements []Node
	var members []Member
	for rest = skip(s[1:]); rest[0] != ']' && rest[0] != '}'; rest = skip(rest) {
		if n, rest, err = parse(rest, depth+1); err != nil {
			return "", "", err
		}
		if s[0] == '[' {
			elements = append(elements, n)
			continue
		}
		m := Member{Key: n.Body()}
		if m.Value, rest, err = parse(rest, depth+1); err != nil {
			return "", "", err
		}
		members = append(members, m)
	}
	if s[0] == '[' {
		return NewArray(elements), rest[1:], nil
	}
	return NewObject(members), rest[1:], nil
}

// cutText splits valid text that begins with a value behind that value.
func cutText(s string) (value, rest string) {
	if s[0] != '"' && s[0] != '[' && s[0] != '{' {
		if end := strings.IndexAny(s, ",]}"+Space); end >= 0 {
			return s[:end], s[end:]
		}
		return s, ""
	}
	for at, open := 0, 0; ; at++ {
		switch s[at] {
		case '[', '{':
			open++
		case ']', '}':
			open--
		case '"':
			for at++; s[at] != '"'; at++ {
				if s[at] == '\\' {
					at++
				}
			}
		}
		if open == 0 {
			return s[:at+1], s[at+1:]
		}
	}
}

// TextKind returns the kind of valid JSON text.
func TextKind(text string) Kind {
	switch skip(text)[0] {
	case 'n':
		return Null
	case 't', 'f':
		return Boolean
	case '"':
		return String
	case '[':
		return Array
	case '{':
		return Object
	}
	return Number
}

// TextChildren is Node.Children for valid JSON text. Keys, in their quotes, and values are yielded as they are written.
func TextChildren(text string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		kind := TextKind(text)
		if kind < Array {
			return
		}
		for rest := skip(skip(text)[1:]); rest[0] != ']' && rest[0] != '}'; rest = skip(rest) {
			var key, value string
			if value, rest = cutText(rest); kind == Object {
				key = value
				value, rest = cutText(skip(rest))
			}
			if !yield(key, value) {
				return
			}
		}
	}
}

// escaped has the characters that have a short escape.
const escaped = "\"\\\b\f\n\r\t"

// Unquote returns the content of a valid JSON string. It refuses \u0000 and half of a surrogate pair.
func Unquote(quoted string) (string, error) {
	if strings.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1], nil
	}
	text, err := jsontext.AppendUnquote(nil, quoted)
	switch {
	case err != nil:
		return "", errors.New(`an escape is half of a surrogate pair`)
	case bytes.IndexByte(text, 0) >= 0:
		return "", ErrZero
	}
	return string(text), nil
}

// AppendQuoted appends UTF-8 text as a JSON string.
func AppendQuoted(dst []byte, s string) []byte {
	dst, _ = jsontext.AppendQuote(dst, s) // only for a text that is not UTF-8
	return dst
}

func quotedBytes(s string) int {
	size := len(s) + 2
	for i := range len(s) {
		switch c := s[i]; {
		case c >= ' ' && c != '"' && c != '\\':
		case strings.IndexByte(escaped, c) >= 0:
			size++
		default:
			size += 5
		}
	}
	return size
}

// AppendText appends the node as PostgreSQL writes jsonb.
func (n Node) AppendText(dst []byte) []byte {
	switch n.Kind() {
	case Null:
		return append(dst, "null"...)
	case Boolean:
		return strconv.AppendBool(dst, n == TrueNode)
	case String:
		return AppendQuoted(dst, n.Body())
	case Number:
		return n.number().appendText(dst)
	}
	brackets, separator := "[]", ""
	if n.Kind() == Object {
		brackets = "{}"
	}
	dst = append(dst, brackets[0])
	for key, child := range n.Children() {
		if dst = append(dst, separator...); n.Kind() == Object {
			dst = append(AppendQuoted(dst, key), ": "...)
		}
		dst, separator = child.AppendText(dst), ", "
	}
	return append(dst, brackets[1])
}

// TextBytes is the length of what AppendText appends.
func (n Node) TextBytes() (size int) {
	switch {
	case n == FalseNode:
		return len("false")
	case n == TrueNode || n == NullNode:
		return len("true")
	case n.Kind() == String:
		return quotedBytes(n.Body())
	case n.Kind() == Number:
		return n.number().textBytes()
	}
	for key, child := range n.Children() {
		if size += 2 + child.TextBytes(); n.Kind() == Object {
			size += 2 + quotedBytes(key)
		}
	}
	return max(size, 2)
}
