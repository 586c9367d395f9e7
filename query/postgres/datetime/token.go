package datetime

import (
	"errors"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// MaxInput is the length of the longest text that is read as a date, a time or an interval, in bytes.
const MaxInput = 256

// What can be wrong with a text. inputError makes the message.
var (
	errSyntax = errors.New("invalid syntax")
	errField  = errors.New("field out of range")
	errOffset = errors.New("offset out of range")
)

func inputError(err error, typeName, text string) error {
	switch {
	case errors.Is(err, errSyntax):
		return sqlstate.Errorf(badFormat, "invalid input syntax for type %s: %.300q", typeName, text)
	case errors.Is(err, errField) && typeName == "interval":
		return sqlstate.Errorf(badInterval, "interval field value out of range: %q", text)
	case errors.Is(err, errField):
		return sqlstate.Errorf(overflow, "date/time field value out of range: %q", text)
	case errors.Is(err, errOffset):
		return sqlstate.Errorf(badOffset, "time zone displacement out of range: %q", text)
	}
	return err
}

type tokenKind uint8

const (
	numberToken   tokenKind = iota // 12, 12.5, .5
	clockToken                     // 10:20:30.5
	compoundToken                  // 2024-01-31, 31-jan-2024, europe/berlin, 102030-08
	signedToken                    // +02:00, -1.5
	wordToken                      // jan, -infinity
)

type token struct {
	kind tokenKind
	text string
}

const (
	digitBytes  = "0123456789"
	letterBytes = "abcdefghijklmnopqrstuvwxyz"
	spaceBytes  = " \t\n\v\f\r"
)

func isDigit(c byte) bool  { return c >= '0' && c <= '9' }
func isLetter(c byte) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' }
func isSpace(c byte) bool  { return c == ' ' || c >= '\t' && c <= '\r' }

// isSeparator reports a printable ASCII character that is neither a letter, a digit nor a space.
func isSeparator(c byte) bool { return c > ' ' && c < 0x7f && !isLetter(c) && !isDigit(c) }

// byteAt returns 0 beyond the end.
func byteAt(s string, i int) byte {
	if i < len(s) {
		return s[i]
	}
	return 0
}

// skip returns the first place from i on whose byte is not in a set.
func skip(s string, i int, set string) int { return len(s) - len(strings.TrimLeft(s[i:], set)) }

// tokenize splits the text of a date, a time or an interval, in lower case. Other punctuation only separates tokens.
func tokenize(text string) ([]token, error) {
	if len(text) > MaxInput {
		return nil, errSyntax
	}
	tokens := make([]token, 0, 4)
	for s := strings.ToLower(text); s != ""; {
		kind, end := numberToken, 0
		switch c := s[0]; {
		case isDigit(c):
			kind, end = scanDigits(s)
		case c == '.':
			end = skip(s, 1, digitBytes)
		case isLetter(c):
			kind, end = scanWord(s)
		case c == '+' || c == '-':
			s = s[:1] + strings.TrimLeft(s[1:], spaceBytes)
			if kind, end = wordToken, skip(s, 1, letterBytes); isDigit(byteAt(s, 1)) {
				kind, end = signedToken, skip(s, 1, digitBytes+":.-")
			}
		case isSpace(c) || isSeparator(c):
			s = s[1:]
			continue
		default:
			return nil, errSyntax
		}
		tokens, s = append(tokens, token{kind, s[:end]}), s[end:]
	}
	return tokens, nil
}

func scanDigits(s string) (kind tokenKind, end int) {
	end = skip(s, 0, digitBytes)
	separator := byteAt(s, end)
	switch {
	case separator == ':':
		return clockToken, skip(s, end, digitBytes+":.")
	case separator != '-' && separator != '/' && separator != '.':
		return numberToken, end
	case !isDigit(byteAt(s, end+1)):
		return compoundToken, skip(s, end, digitBytes+letterBytes+string(separator))
	}
	if end = skip(s, end+1, digitBytes); separator == '.' && byteAt(s, end) != '.' {
		return numberToken, end
	}
	if byteAt(s, end) == separator {
		end = skip(s, end, digitBytes+string(separator))
	}
	return compoundToken, end
}

func scanWord(s string) (kind tokenKind, end int) {
	end = skip(s, 0, letterBytes)
	next := byteAt(s, end)
	if next == '-' || next == '/' || next == '.' || (next == '+' || isDigit(next)) && !isKeyword(s[:end]) {
		return compoundToken, skip(s, end, digitBytes+letterBytes+"+-/_.:")
	}
	return wordToken, end
}

// integer reads digits, with a sign or none, that fit in so many bits.
func integer(s string, bits int) (int64, error) {
	n, err := strconv.ParseInt(s, 10, bits)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, errField
	case err != nil:
		return 0, errSyntax
	}
	return n, nil
}

// cutFraction splits 12.5 into "12" and 0.5.
func cutFraction(s string) (whole string, fraction float64, err error) {
	whole, digits, _ := strings.Cut(s, ".")
	if digits == "" {
		return whole, 0, nil
	}
	if skip(digits, 0, digitBytes) != len(digits) {
		return "", 0, errSyntax
	}
	fraction, err = strconv.ParseFloat("."+digits, 64)
	return whole, fraction, err
}
