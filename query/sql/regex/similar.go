package regex

import (
	"fmt"
	"strings"
)

// FromSimilar translates a pattern of SIMILAR TO. The part between two escaped double quotes becomes the only group.
func FromSimilar(pattern, escape string) (string, error) {
	var out strings.Builder
	out.WriteString("^(?:")
	escaped, quotes := false, 0
	bracket := -1 // where the content of the open bracket expression starts in out
	depth := 0    // of brackets: [[:alpha:]] has two
	for _, r := range pattern {
		switch {
		case escaped && r == '"' && depth == 0:
			if quotes++; quotes > 2 {
				return "", fmt.Errorf("%w: a SIMILAR pattern may have at most two escaped double quotes", ErrInvalid)
			}
			out.WriteString([]string{"){1,1}?(", "){1,1}(?:"}[quotes-1])
		case escaped:
			out.WriteString(`\` + string(r))
		case string(r) == escape:
			escaped = true
			continue
		case r == '\\':
			out.WriteString(`\\`)
		case r == '[':
			if out.WriteRune(r); depth == 0 {
				bracket = out.Len()
			}
			depth++
		case depth > 0:
			if content := out.String()[bracket:]; r == ']' && content != "" && content != "^" {
				depth--
			}
			out.WriteRune(r)
		case similarSymbols[r] != "":
			out.WriteString(similarSymbols[r])
		default:
			out.WriteRune(r)
		}
		escaped = false
	}
	return out.String() + ")$", nil
}

var similarSymbols = map[rune]string{'%': ".*", '_': ".", '(': "(?:", '.': `\.`, '^': `\^`, '$': `\$`}
