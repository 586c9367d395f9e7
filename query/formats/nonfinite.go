package formats

import (
	"bytes"
	"strings"
)

// BareNaN stands for the word NaN, which Python writes although JSON has no such value. It decodes as the string
// "NaN", and its escape tells it from a string that the file really has.
const BareNaN = `"\u004eaN"`

func hasNonFinite(text []byte) bool {
	return bytes.Contains(text, []byte("NaN")) || bytes.Contains(text, []byte("Infinity"))
}

// quoteNonFinite turns NaN, Infinity and -Infinity into strings, which makes the text valid JSON.
func quoteNonFinite(text []byte) []byte {
	if !hasNonFinite(text) {
		return text
	}
	return replaceWords(text, func(dst, word []byte) []byte {
		switch string(word) {
		case "NaN":
			return append(dst, BareNaN...)
		case "Infinity", "-Infinity":
			return append(append(append(dst, '"'), word...), '"')
		}
		return append(dst, word...)
	})
}

// maskNonFinite turns the same words into numbers of their length, which keeps every offset.
func maskNonFinite(text []byte) []byte {
	if !hasNonFinite(text) {
		return text
	}
	return replaceWords(text, func(dst, word []byte) []byte {
		switch string(word) {
		case "NaN", "Infinity", "-Infinity":
			return append(dst, "111111111"[:len(word)]...)
		}
		return append(dst, word...)
	})
}

// replaceWords copies JSON, and lets replace append each value that is not a string, an array or an object.
func replaceWords(text []byte, replace func(dst, word []byte) []byte) []byte {
	const separators = "{}[],: \t\r\n\""
	out := make([]byte, 0, len(text)+len(BareNaN))
	for len(text) > 0 {
		n := 1
		switch {
		case text[0] == '"':
			n = stringLength(text)
			out = append(out, text[:n]...)
		case strings.IndexByte(separators, text[0]) >= 0:
			out = append(out, text[0])
		default:
			if n = bytes.IndexAny(text, separators); n < 0 {
				n = len(text)
			}
			out = replace(out, text[:n])
		}
		text = text[n:]
	}
	return out
}

// stringLength returns the length of the JSON string that begins text, or of all text if the string is never closed.
func stringLength(text []byte) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(text)
}
