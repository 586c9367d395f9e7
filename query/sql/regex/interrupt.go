package regex

import (
	"regexp"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Package regexp cannot be interrupted, but it can read its text from a reader, and that can panic. A reader is slower,
// so only long searches use one.
var (
	longSearch = sizes.Vary[int64]("regex.longSearch", 1<<25, 16) // bytes of the text times instructions of the pattern
	checkAfter = sizes.Vary("regex.checkAfter", 1<<20, 16)        // of that work
)

// MatchString is re.MatchString for a pattern of size instructions. A long search calls check, which may panic to end it.
func MatchString(re *regexp.Regexp, size int, s string, check func()) bool {
	if !isLong(size, s) {
		return re.MatchString(s)
	}
	return re.MatchReader(&checkedReader{text: strings.NewReader(s), size: size, check: check})
}

// FindString is re.FindStringSubmatchIndex, and calls check as MatchString does.
func FindString(re *regexp.Regexp, size int, s string, check func()) []int {
	if !isLong(size, s) {
		return re.FindStringSubmatchIndex(s)
	}
	return re.FindReaderSubmatchIndex(&checkedReader{text: strings.NewReader(s), size: size, check: check})
}

func isLong(size int, s string) bool {
	return int64(len(s))*int64(size) > longSearch
}

type checkedReader struct {
	text       *strings.Reader
	size, work int
	check      func()
}

func (r *checkedReader) ReadRune() (rune, int, error) {
	if r.work += r.size; r.work > checkAfter {
		r.work = 0
		r.check()
	}
	return r.text.ReadRune()
}
