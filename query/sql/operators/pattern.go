package operators

import (
	"regexp"
	"regexp/syntax"
	"strings"
)

// Limits of LIKE, regular expressions and the characters of trim.
const (
	MaxPattern = 64 << 10 // bytes
	// MaxPatternSize bounds the instructions of a pattern, times its groups: matching keeps all groups for each.
	MaxPatternSize = 1 << 20
	// MaxPatternWork bounds the bytes of a text times the instructions of its pattern. A match can't be interrupted.
	MaxPatternWork = 1 << 31
	// maxClasses bounds the Unicode classes, such as \pL, of which each takes some KiB before the size is known.
	maxClasses = 1000
)

// pattern is a regular expression and the number of its instructions.
type pattern struct {
	*regexp.Regexp
	size int
}

func patternFits(text string) {
	if len(text) > MaxPattern {
		Failf("a pattern may have at most %d KiB, but this one has %d bytes; use a shorter pattern", MaxPattern>>10, len(text))
	}
}

func regular(text, flags string) pattern {
	text = "(?s" + strings.ReplaceAll(flags, "g", "") + ")" + text
	if strings.Count(text, `\p`)+strings.Count(text, `\P`) > maxClasses {
		Failf("a pattern may have at most %d Unicode classes; use a simpler pattern", maxClasses)
	}
	tree := Must(syntax.Parse(text, syntax.Perl))
	size := instructions(tree)
	if size*max(1+tree.MaxCap(), 8) > MaxPatternSize {
		Failf("the pattern is too large: %d instructions times %d groups, the limit is %d; use fewer repetitions or groups",
			size, max(1+tree.MaxCap(), 8), MaxPatternSize)
	}
	return pattern{Must(regexp.Compile(text)), size}
}

// instructions estimates the size of a compiled pattern.
func instructions(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += instructions(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(re.Min, re.Max, 1)
	}
	return size
}

// on returns the expression for use on a text, or fails if that could take minutes.
func (p pattern) on(s string) *regexp.Regexp {
	if int64(len(s))*int64(p.size) > MaxPatternWork {
		Failf("a pattern of %d instructions can be matched against at most %d bytes, but the text has %d; use a simpler pattern",
			p.size, MaxPatternWork/p.size, len(s))
	}
	return p.Regexp
}

// matches returns the first matches with their groups; with most < 0, all. It finds no more than out's run has memory for.
func (p pattern) matches(out *Vector, s string, most int) [][]int {
	re := p.on(s)
	if most >= 0 {
		return re.FindAllStringSubmatchIndex(s, most)
	}
	each := 64 + 16*(1+re.NumSubexp())
	for n := 1024; ; n *= 4 {
		out.needs(each * min(n, len(s)+1))
		if found := re.FindAllStringSubmatchIndex(s, n); len(found) < n {
			return found
		}
	}
}

// splitPart returns part n of a text, counted from 1, or from the end if n is negative.
func splitPart(s, by string, n int64) string {
	if n < 0 && by == "" {
		n += characters(s) + 1
	} else if n < 0 {
		n += int64(strings.Count(s, by)) + 2
	}
	if n < 1 {
		return ""
	}
	for part := range strings.SplitSeq(s, by) {
		if n--; n == 0 {
			return part
		}
	}
	return ""
}
