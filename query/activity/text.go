package activity

import (
	"bytes"
	"strings"

	"github.com/cespare/xxhash/v2"
)

const (
	// maxText bounds what is shown of a statement, in bytes.
	maxText = 1024
	// maxCompared bounds what tells statements apart, in bytes without their values.
	maxCompared = 64 << 10
	// maxDepth is how deep in brackets a list may lie and still be shortened.
	maxDepth = 16
)

// WithoutValues returns a statement on one line, without comments, and with ? for each constant and bind parameter,
// passwords among them. Of equal items in a row, the lists of IN, VALUES, a collection and a batch keep one.
func WithoutValues(text string) string {
	out, whole := appendWithoutValues(nil, text, maxCompared)
	if whole && len(out) <= maxText {
		return string(out)
	}
	return strings.ToValidUTF8(string(out[:min(len(out), maxText)]), "") + "…"
}

// Fingerprint identifies the statements that are equal without their values. It is the same on all nodes, and never 0.
func Fingerprint(text string) uint64 {
	var room [512]byte
	out, _ := appendWithoutValues(room[:0], text, maxCompared)
	return xxhash.Sum64(out) | 1
}

// appendWithoutValues is one pass over a text. Neither language's lexer will do, because the text may be CQL, SQL or
// PromQL. Where the languages disagree on what is a string, it stops, and reports that the result is not whole.
func appendWithoutValues(out []byte, text string, limit int) (_ []byte, whole bool) {
	var lists lists
	s := scanner{rest: text}
	for previous := ""; len(out) < limit; {
		token, spaced := s.next(previous)
		if token == "" {
			return bytes.TrimSuffix(lists.end(out), []byte(";")), !s.unclear
		}
		switch token {
		case ",", ";", ")", "]", "}":
			out = lists.punctuate(out, token[0])
		default:
			if previous == "," || previous == ";" || spaced && previous != "" && !opens(previous) {
				out = append(out, ' ')
			}
			out = append(out, token...)
			lists.note(token, previous)
		}
		previous = token
	}
	return out, false
}

func opens(token string) bool { return token == "(" || token == "[" || token == "{" }

// lists follows the brackets of a text, and drops each item of a list that repeats the item before it.
type lists struct {
	depth     int
	levels    [maxDepth]level
	semicolon int // where the last one is in the output; 0: there is none
}

type level struct {
	items bool // the brackets hold a list of any length
	rows  bool // the last word is VALUES
	comma int  // where the last one is in the output; 0: there is none
}

func (l *lists) level() *level { return &l.levels[min(l.depth, maxDepth-1)] }

// note takes a token that ends no item.
func (l *lists) note(token, previous string) {
	if opens(token) {
		l.depth++
		*l.level() = level{items: token != "(" || strings.EqualFold(previous, "in")}
	} else {
		l.level().rows = strings.EqualFold(token, "values")
	}
}

// punctuate appends a character that ends an item.
func (l *lists) punctuate(out []byte, c byte) []byte {
	at := l.level()
	if at.items {
		out = dropRepeat(out, &at.comma)
	}
	switch c {
	case ',':
		at.comma = len(out)
		return append(out, c)
	case ';':
		out = l.end(out)
		l.semicolon = len(out)
		return append(out, c)
	}
	out = append(out, c)
	l.depth = max(0, l.depth-1)
	if at = l.level(); at.rows {
		out = dropRepeat(out, &at.comma)
	}
	return out
}

// end ends a statement.
func (l *lists) end(out []byte) []byte { return dropRepeat(out, &l.semicolon) }

// dropRepeat removes the item after a separator if the same text precedes that separator.
func dropRepeat(out []byte, separator *int) []byte {
	at := *separator
	*separator = 0
	if at > 0 && at+2 < len(out) && bytes.HasSuffix(out[:at], out[at+2:]) {
		return out[:at]
	}
	return out
}

// scanner splits a text into tokens.
type scanner struct {
	rest    string
	escapes bool // the last token is a string in which a backslash escapes, and the next may continue it
	unclear bool // the scanner has stopped early
}

// next returns the next token, which is "?" for a value and "" at the end, and whether space or a comment precedes it.
func (s *scanner) next(previous string) (token string, spaced bool) {
	if spaced = s.skipSpace(); s.rest == "" {
		return "", spaced
	}
	text, escapes := s.rest, s.escapes
	s.escapes = false
	size, value := 1, true
	switch c := text[0]; {
	case c == '\'':
		size, s.escapes = quoted(text, escapes), escapes
	case c == '"':
		size, value = quoted(text, false), false
	case c == '$':
		size = dollar(text)
	case isUUID(text):
		size = len(uuidForm)
	case isDigit(c), len(text) > 1 && isDigit(text[1]) && (c == '.' || c == '-') && !endsOperand(previous, spaced):
		size = number(text)
	case isWord(c):
		size, value = s.word(previous)
	default:
		value = false
	}
	s.rest = text[size:]
	s.stopIf(isWord(text[0]) && strings.HasPrefix(s.rest, "$$")) // SQL's name goes on, and CQL's string begins
	if value {
		return "?", spaced
	}
	return text[:size], spaced
}

// endsOperand reports whether a minus after a token subtracts.
func endsOperand(token string, spaced bool) bool {
	return token == "?" || token == ")" || token == "]" || token != "" && !spaced && (isWord(token[0]) || token[0] == '"')
}

// word measures a name, a keyword, or a value that begins with a letter.
func (s *scanner) word(previous string) (size int, value bool) {
	text := s.rest
	for size < len(text) && (isWord(text[size]) || text[size] == '$' && !strings.HasPrefix(text[size:], "$$")) {
		size++
	}
	word := text[:size]
	switch word[0] | ' ' {
	case 'e', 'b', 'x':
		if size == 1 && strings.HasPrefix(text[1:], "'") {
			s.escapes = word[0]|' ' == 'e'
			return 1 + quoted(text[1:], s.escapes), true
		}
	case 'p':
		if hasForm(text[1:], periodForm) {
			return 1 + len(periodForm), true
		}
		return size, isPeriod(word[1:])
	case 'n':
		isNull := strings.EqualFold(word, "null") && !strings.EqualFold(previous, "is") && !strings.EqualFold(previous, "not")
		return size, isNull || strings.EqualFold(word, "nan")
	case 't', 'f', 'i':
		return size, strings.EqualFold(word, "true") || strings.EqualFold(word, "false") || strings.EqualFold(word, "infinity")
	}
	return size, false
}

// skipSpace skips white space and comments, and reports whether there were any.
func (s *scanner) skipSpace() bool {
	for before := len(s.rest); ; {
		var comment string
		switch {
		case s.rest == "":
			return true
		case s.rest[0] <= ' ':
			s.rest = s.rest[1:]
		case strings.HasPrefix(s.rest, "--"), strings.HasPrefix(s.rest, "//"):
			comment, s.rest, _ = strings.Cut(s.rest, "\n")
			s.stopIf(strings.Contains(strings.TrimSuffix(comment, "\r"), "\r")) // it may end the comment
		case strings.HasPrefix(s.rest, "/*"):
			comment, s.rest, _ = strings.Cut(s.rest[2:], "*/")
			s.stopIf(strings.Contains(comment, "/*") || strings.HasSuffix(comment, "/")) // comments nest only in SQL
		default:
			return len(s.rest) < before
		}
	}
}

func (s *scanner) stopIf(unclear bool) {
	if unclear {
		s.rest, s.unclear = "", true
	}
}

// quoted measures a string or a quoted name.
func quoted(text string, escapes bool) int {
	for at := 1; at < len(text); at++ {
		switch {
		case text[at] == '\\' && escapes, text[at] == text[0] && at+1 < len(text) && text[at+1] == text[0]:
			at++
		case text[at] == text[0]:
			return at + 1
		}
	}
	return len(text)
}

// dollar measures a bind parameter, such as $1, or a string, such as $tag$text$tag$.
func dollar(text string) int {
	size := 1
	for size < len(text) && isWord(text[size]) {
		size++
	}
	if size == len(text) || text[size] != '$' || isDigit(text[1]) {
		return size
	}
	_, after, _ := strings.Cut(text[size+1:], text[:size+1])
	return len(text) - len(after)
}

// number measures a number, a blob or a duration.
func number(text string) int {
	for at := 1; at < len(text); at++ {
		c := text[at]
		if exponent := (c == '-' || c == '+') && text[at-1]|' ' == 'e'; !isWord(c) && c != '.' && !exponent {
			return at
		}
	}
	return len(text)
}

// In a form, x is a hexadecimal digit.
const (
	uuidForm   = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
	periodForm = "xxxx-xx-xxTxx:xx:xx"
)

func isUUID(text string) bool { return len(text) > 8 && text[8] == '-' && hasForm(text, uuidForm) }

func hasForm(text, form string) bool {
	if len(text) < len(form) {
		return false
	}
	for i := range len(form) {
		lower := text[i] | ' '
		if hex := isDigit(text[i]) || 'a' <= lower && lower <= 'f'; form[i] == 'x' && !hex || form[i] != 'x' && lower != form[i]|' ' {
			return false
		}
	}
	return true
}

// isPeriod reports whether a text is what follows the P of a duration in ISO 8601, such as 1DT2H.
func isPeriod(text string) bool {
	for text != "" {
		if text[0]|' ' == 't' {
			text = text[1:]
		}
		unit := strings.TrimLeft(text, "0123456789")
		if len(unit) == len(text) || unit == "" || strings.IndexByte("ymwdhs", unit[0]|' ') < 0 {
			return false
		}
		if text = unit[1:]; text == "" {
			return true
		}
	}
	return false
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isWord(c byte) bool { return 'a' <= c|' ' && c|' ' <= 'z' || isDigit(c) || c == '_' || c >= 0x80 }
