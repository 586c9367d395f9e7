package syntax

import (
	"regexp"
	"strings"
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
)

type token struct {
	kind    tokenKind
	text    string
	at, end int
}

// patterns are tried in this order.
var patterns = []struct {
	kind tokenKind
	*regexp.Regexp
}{
	{uuid, regexp.MustCompile(`^[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)},
	{word, regexp.MustCompile(`^[A-Za-z_]\w*`)},
	{blob, regexp.MustCompile(`^0[xX]\w*`)},
	{number, regexp.MustCompile(`^(?:\d+\.?\d*|\.\d+)(?:[eE][-+]\d)?\w*`)},
	{marker, regexp.MustCompile(`^(?:\?|\$\d+|:[A-Za-z_]\w*)`)},
	{symbol, regexp.MustCompile(`^(?:<[=>]|[>!]=|::|\|\||!?~\*?)`)},
}

// scan gives the first token from a place on.
func scan(source string, at int) token {
	s := skip(source[at:])
	at = len(source) - len(s)
	switch {
	case s == "":
		return token{end, "", at, at}
	case s[0] == '\'' || s[0] == '"':
		for i := 1; i < len(s); i++ {
			if s[i] != s[0] {
				continue
			}
			if i++; i == len(s) || s[i] != s[0] {
				return token{map[byte]tokenKind{'\'': text, '"': quoted}[s[0]], strings.ReplaceAll(s[1:i-1], s[:1]+s[:1], s[:1]), at, at + i}
			}
		}
	case strings.HasPrefix(s, "$$"):
		if inside, _, ok := strings.Cut(s[2:], "$$"); ok {
			return token{text, inside, at, at + len(inside) + 4}
		}
	case !strings.HasPrefix(s, "/*"):
		for _, p := range patterns {
			if m := p.FindString(s); m != "" {
				return token{p.kind, strings.ToLower(m), at, at + len(m)}
			}
		}
		_, n := utf8.DecodeRuneInString(s)
		return token{symbol, s[:n], at, at + n}
	}
	return token{unclosed, "", at, len(source)}
}

// skip leaves out space and comments.
func skip(s string) string {
	for {
		switch s = strings.TrimLeft(s, " \t\r\n\f"); {
		case strings.HasPrefix(s, "--"), strings.HasPrefix(s, "//"):
			_, s, _ = strings.Cut(s, "\n")
		case strings.HasPrefix(s, "/*") && strings.Contains(s[2:], "*/"):
			_, s, _ = strings.Cut(s[2:], "*/")
		default:
			return s
		}
	}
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
			out.WriteString(source[at:t.at] + ":p")
			at = t.at + 1
		}
	}
	return out.String() + source[at:]
}
