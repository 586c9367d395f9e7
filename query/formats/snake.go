package formats

import (
	"fmt"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Snake turns a name into lower case with underscores: Order ID and orderId become order_id, Total ($) becomes total.
// A name that begins with a digit gets the prefix c_, and a reserved word a trailing underscore. The result is empty
// if the name has no letter or digit.
func Snake(name string) string {
	var out []rune
	letters, gap := []rune(norm.NFC.String(name)), false
	for i, r := range letters {
		if !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r) {
			gap = gap || r != '\'' && r != '’'
			continue
		}
		if len(out) > 0 && (gap || beginsWord(letters, i)) {
			out = append(out, '_')
		}
		gap = false
		if unicode.Is(unicode.Latin, r) {
			out = append(out, []rune(fold(string(r)))...)
		} else {
			out = append(out, unicode.ToLower(r))
		}
	}
	snake := string(out)
	switch {
	case snake == "":
	case unicode.IsDigit(out[0]):
		return "c_" + snake
	case strings.Trim(snake, "abcdefghijklmnopqrstuvwxyz") == "" && types.QuoteName(snake) != snake:
		return snake + "_"
	}
	return snake
}

// beginsWord reports whether a capital letter begins a word of camel case: orderId, HTTPStatus.
func beginsWord(letters []rune, i int) bool {
	if !unicode.IsUpper(letters[i]) {
		return false
	}
	before := letters[i-1]
	return unicode.IsLower(before) || unicode.IsUpper(before) && i+2 < len(letters) &&
		unicode.IsLower(letters[i+1]) && unicode.IsLower(letters[i+2])
}

// DistinctNames names each column that has no name by its position, and numbers repeated names.
func DistinctNames(names []string) []string {
	all := make([]string, len(names))
	uses := map[string]int{}
	for i, name := range names {
		if name = strings.TrimSpace(name); name == "" {
			name = fmt.Sprintf("column_%d", i+1)
		}
		for plain := name; uses[name] > 0; {
			uses[plain]++
			name = fmt.Sprintf("%s_%d", plain, uses[plain])
		}
		uses[name] = 1
		all[i] = name
	}
	return all
}
