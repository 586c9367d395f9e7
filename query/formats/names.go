package formats

import (
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Names finds a table's columns by names as people write them.
type Names struct {
	exact  map[string]int
	folded map[string]int // -1: of two columns, which differ in signs or case only
}

// maxFoldedBytes bounds the names that are looked up in other spellings, which is slow.
const maxFoldedBytes = 4 << 10

// NewNames takes the columns' names.
func NewNames(columns []string) *Names {
	n := &Names{map[string]int{}, map[string]int{}}
	for i, c := range columns {
		n.exact[c] = i
		if _, again := n.folded[fold(c)]; again {
			i = -1
		}
		n.folded[fold(c)] = i
	}
	return n
}

// Find gives the column of a name: as it is, without blanks around it, in any case, without accents and with any or no signs between words, and
// without a unit in brackets behind it.
func (n *Names) Find(name string) (column int, ok bool) {
	name = strings.TrimSpace(name)
	for _, want := range []string{name, strings.ToLower(name)} {
		if i, ok := n.exact[want]; ok {
			return i, true
		}
	}
	if len(name) > maxFoldedBytes {
		return 0, false
	}
	for _, want := range []string{fold(name), fold(withoutUnit(name))} {
		if i, ok := n.folded[want]; ok && want != "" {
			return i, i >= 0
		}
	}
	column, ok = n.exact[Snake(name)]
	return column, ok
}

func withoutUnit(name string) string {
	if i := strings.LastIndexAny(name, "(["); i > 0 && strings.ContainsAny(name[len(name)-1:], ")]") {
		return name[:i]
	}
	return name
}

var unmarked = strings.NewReplacer("ß", "ss", "æ", "ae", "ø", "o", "œ", "oe", "ł", "l", "đ", "d", "ı", "i")

// fold keeps the letters and digits of a name, in lower case and without accents.
func fold(name string) string {
	name = norm.NFKD.String(unmarked.Replace(strings.ToLower(name)))
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return r
		}
		return -1
	}, name)
}
