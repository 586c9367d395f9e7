package activity

import (
	"regexp"
	"strings"
)

// maxText bounds what is shown of a statement, in bytes.
const maxText = 1024

// piece finds blanks and comments (group 1), constants (group 2), and names, in which digits and quotes mean nothing. Neither language's lexer will do: a text may be
// of CQL, of SQL or of neither, and cut anywhere.
var piece = regexp.MustCompile(`(?s)((?:\s|--[^\n]*|//[^\n]*|/\*.*?(?:\*/|$))+)` +
	`|('(?:[^']|'')*'?|\$\$.*?(?:\$\$|$)|[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}|-?\d(?:[eE][-+]|[\w.µ])*` +
	`|(?i:true|false|nan|infinity|P(?:T?\d+[YMWDHS])+|P\d{4}-\d\d-\d\dT[\d:]{8})\b)` +
	`|"[^"]*"|\$\d+|\w+`)

// WithoutValues gives a statement on one line, without comments and with ? for each constant, passwords among them.
func WithoutValues(text string) string {
	more := ""
	if len(text) > maxText { // half a UUID would pass for a name
		text, more = strings.TrimRight(strings.ToValidUTF8(text[:maxText], ""), "0123456789abcdefABCDEF-"), "…"
	}
	var b strings.Builder
	from := 0
	for _, at := range piece.FindAllStringSubmatchIndex(text, -1) {
		switch {
		case at[2] >= 0:
			b.WriteString(text[from:at[0]] + " ")
		case at[4] >= 0:
			b.WriteString(text[from:at[0]] + "?")
		default:
			continue
		}
		from = at[1]
	}
	return strings.TrimSpace(b.String()+text[from:]) + more
}
