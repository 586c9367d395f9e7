package syntax

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

type tokenKind uint8

const (
	end    tokenKind = iota
	word             // in small letters
	symbol           //
	quoted           // a name
	text
	number
	uuid
	blob
	marker
	unclosed // a text, name or comment
	badEscape
)

type token struct {
	kind    tokenKind
	text    string
	at, end int
}

// operatorBytes are what operators are made of, besides the question mark: see parser.operator.
const operatorBytes = "+-*/<>=~!@#%^&|"

// scan gives the first token from a place on.
func scan(source string, at int) token {
	s := skip(source[at:])
	at = len(source) - len(s)
	switch {
	case s == "":
		return token{end, "", at, at}
	case strings.HasPrefix(s, "/*"):
		return token{unclosed, "", at, len(source)}
	case strings.IndexByte("(),;[]", s[0]) >= 0:
		return token{symbol, s[:1], at, at + 1}
	case strings.IndexByte(operatorBytes, s[0]) >= 0:
		op := scanOperator(s)
		return token{symbol, op, at, at + len(op)}
	}
	if kind, value, n := scanQuoted(s); n > 0 {
		return token{kind, value, at, at + n}
	}
	kind, rest := scanUnquoted(s)
	n := len(s) - len(rest)
	if kind == symbol {
		return token{symbol, s[:n], at, at + n}
	}
	return token{kind, strings.Map(lowerASCII, s[:n]), at, at + n}
}

const uuidLength = 36

var uuidPattern = regexp.MustCompile(`^[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)

// scanUnquoted returns the kind of the token at the start of s, and the text after it. Only a UUID is matched by a
// regular expression: the other tokens can have megabytes, and a scan cannot be cancelled.
func scanUnquoted(s string) (kind tokenKind, rest string) {
	first, n := utf8.DecodeRuneInString(s)
	second, _ := utf8.DecodeRuneInString(s[n:])
	switch {
	case len(s) >= uuidLength && s[8] == '-' && uuidPattern.MatchString(s[:uuidLength]):
		return uuid, s[uuidLength:]
	case first == '_' || unicode.IsLetter(first):
		return word, strings.TrimLeftFunc(s, continuesWord)
	case first == '0' && lowerASCII(second) == 'x':
		return blob, strings.TrimLeftFunc(s, isAlphanumeric)
	case isDigit(first) || first == '.' && isDigit(second):
		return number, afterNumber(s)
	case first == '?':
		return marker, s[1:]
	case first == '$' && isDigit(second):
		return marker, strings.TrimLeftFunc(s[1:], isDigit)
	case first == ':' && isAlphanumeric(second) && !isDigit(second):
		return marker, strings.TrimLeftFunc(s[1:], isAlphanumeric)
	case first == ':' && (second == ':' || second == '='):
		return symbol, s[2:]
	}
	return symbol, s[n:]
}

// afterNumber skips a number, and any letters that follow it without a space.
func afterNumber(s string) string {
	s = strings.TrimLeftFunc(s, isDigit)
	s = strings.TrimLeftFunc(strings.TrimPrefix(s, "."), isDigit)
	if len(s) > 2 && (s[0] == 'e' || s[0] == 'E') && (s[1] == '-' || s[1] == '+') && isDigit(rune(s[2])) {
		s = s[2:]
	}
	return strings.TrimLeftFunc(s, isAlphanumeric)
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

// isAlphanumeric reports an ASCII letter or digit, or an underscore.
func isAlphanumeric(r rune) bool {
	return isDigit(r) || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || r == '_'
}

func continuesWord(r rune) bool {
	return isAlphanumeric(r) || r == '$' || r >= utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsMark(r))
}

// lowerASCII folds names as PostgreSQL does: other letters keep their case.
func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r + 'a' - 'A'
	}
	return r
}

// maxOperator is the length of the longest operator, in bytes.
const maxOperator = 8

// scanOperator returns the operator at the start of s. It ends before a comment, and before the sign of a number.
func scanOperator(s string) string {
	n := 1
	for n < min(len(s), maxOperator) && strings.IndexByte(operatorBytes, s[n]) >= 0 && !isComment(s[n:]) {
		n++
	}
	if s[:n] == "#-" || s[:n] == "-|-" {
		return s[:n]
	}
	return s[:max(1, len(strings.TrimRight(s[:n], "+-")))]
}

func isComment(s string) bool {
	return strings.HasPrefix(s, "--") || strings.HasPrefix(s, "//") || strings.HasPrefix(s, "/*")
}

// skip leaves out space and comments.
func skip(s string) string {
	for {
		switch s = strings.TrimLeft(s, space); {
		case strings.HasPrefix(s, "--"), strings.HasPrefix(s, "//"):
			_, s, _ = strings.Cut(s, "\n")
		case strings.HasPrefix(s, "/*") && strings.Contains(s[2:], "*/"):
			s = afterComment(s)
		default:
			return s
		}
	}
}

// maxCommentDepth is how deeply comments nest.
const maxCommentDepth = 8

// maxHiddenComments is how often /* may stand in the strings and line comments of one comment. Each may begin a comment
// whose end is searched for in the same text again.
const maxHiddenComments = 32

// afterComment skips a comment with the comments inside it. If they are not balanced, the comment ends at the first
// */, as in CQL. What CQL reads as a string or a line comment does not count: that would hide parts of its statements.
func afterComment(s string) string {
	isCode, hidden := false, 0 // isCode is for CQL
	for i, open := 2, 1; i+1 < len(s) && open <= maxCommentDepth; i++ {
		switch pair := s[i : i+2]; {
		case pair == "/*":
			open, i, isCode = open+1, i+1, false
		case pair == "*/":
			if open, i, isCode = open-1, i+1, true; open == 0 {
				return s[i+1:]
			}
		case isCode && hidden <= maxHiddenComments:
			i += max(opaqueLength(s[i:], &hidden), 1) - 1
		}
	}
	_, rest, _ := strings.Cut(s[2:], "*/")
	return rest
}

// opaqueLength returns the length of the string, quoted name or line comment of CQL that s starts with, or 0. It counts
// each /* that it passes in hidden, and returns 0 once those exceed maxHiddenComments. REQUIRES: len(s) >= 2.
func opaqueLength(s string, hidden *int) int {
	var from int
	var closer string
	switch {
	case s[0] == '\'', s[0] == '"':
		from, closer = 1, s[:1]
	case s[:2] == "$$":
		from, closer = 2, "$$"
	case s[:2] == "--", s[:2] == "//":
		from, closer = 2, "\n"
	default:
		return 0
	}
	for i := from; i < len(s); i++ {
		switch {
		case s[i] == closer[0] && strings.HasPrefix(s[i:], closer):
			return i + len(closer)
		case strings.HasPrefix(s[i:], "/*"):
			*hidden++
			if *hidden > maxHiddenComments {
				return 0
			}
		}
	}
	if closer == "\n" {
		return len(s)
	}
	return 0
}

// Words gives the first n tokens of a text: words in small letters, texts and names without their quotes.
func Words(source string, n int) (list []string) {
	for t := scan(source, 0); t.kind != end && len(list) < n; t = scan(source, t.end) {
		list = append(list, t.text)
	}
	return list
}

// NameMarkers writes $1 as :p1, which CQL reads.
func NameMarkers(source string) string {
	if !strings.Contains(source, "$") {
		return source
	}
	var out strings.Builder
	at := 0
	for t := scan(source, 0); t.kind != end; t = scan(source, t.end) {
		if t.kind == marker && t.text[0] == '$' {
			if at == 0 {
				out.Grow(len(source) + strings.Count(source, "$"))
			}
			out.WriteString(source[at:t.at])
			out.WriteString(":p")
			at = t.at + 1
		}
	}
	return out.String() + source[at:]
}
