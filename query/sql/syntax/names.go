package syntax

import "unicode/utf8"

// MaxName is the length of PostgreSQL's names, in bytes.
const MaxName = 63

// Truncate returns the whole characters among the first bytes of a name.
func Truncate(name string, bytes int) string {
	for bytes > 0 && bytes < len(name) && !utf8.RuneStart(name[bytes]) {
		bytes--
	}
	return name[:min(len(name), bytes)]
}

// TruncateNames truncates the names in a statement to MaxName, except those that keep reports.
func TruncateNames(source string, keep func(name string) bool) string {
	if !mayHaveLongName(source) {
		return source
	}
	return RewriteReferences(source, func(r Reference) (truncated []string) {
		for i, name := range r.Path {
			if len(name) > MaxName && !keep(name) {
				r.Path[i], truncated = Truncate(name, MaxName), r.Path
			}
		}
		return truncated
	})
}

// mayHaveLongName is much cheaper than the lexer. It looks for a long word, and for double quotes that are far apart.
// A string may spell a name too, so it also looks for escapes, and for a quote that may continue a string.
func mayHaveLongName(source string) bool {
	wordStart, lastQuote := 0, -1
	for i := range len(source) {
		c := source[i]
		if c == '\\' || c == '&' && i > 0 && source[i-1]|0x20 == 'u' || c == '\'' && continuation(source[i+1:]) > 0 {
			return true
		}
		if c == '"' {
			if lastQuote >= 0 && (i-lastQuote > MaxName || i-lastQuote == 1) {
				return true
			}
			lastQuote = i
		}
		if c < utf8.RuneSelf && c != '$' && !isAlphanumeric(rune(c)) {
			wordStart = i + 1
		} else if i-wordStart >= MaxName {
			return true
		}
	}
	return false
}
