package eval

import (
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/nodedb/nodedb/query/sql/regex"
)

// Limits of LIKE, regular expressions and the characters of trim.
const (
	MaxPattern = 64 << 10 // bytes
	// MaxPatternSize bounds the instructions of a pattern, times its groups: matching keeps all groups for each.
	MaxPatternSize = regex.MaxSize
	// MaxPatternWork bounds the bytes of a text times the instructions of its pattern.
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
	text = "(?s" + flags + ")" + text
	if strings.Count(text, `\p`)+strings.Count(text, `\P`) > maxClasses {
		Failf("a pattern may have at most %d Unicode classes; use a simpler pattern", maxClasses)
	}
	tree := Must(syntax.Parse(text, syntax.Perl))
	size := regex.Instructions(tree)
	if size*max(1+tree.MaxCap(), 8) > MaxPatternSize {
		Failf("the pattern is too large: %d instructions times %d groups, the limit is %d; use fewer repetitions or groups",
			size, max(1+tree.MaxCap(), 8), MaxPatternSize)
	}
	return pattern{Must(regexp.Compile(text)), size}
}

func (p pattern) matches(x *Run, s string) bool {
	matchFits(p.size, s)
	return regex.MatchString(p.Regexp, p.size, s, x.aliveIfAny)
}

// first returns the first match, or "".
func (p pattern) first(x *Run, s string) string {
	matchFits(p.size, s)
	if match := regex.FindString(p.Regexp, p.size, s, x.aliveIfAny); match != nil {
		return s[match[0]:match[1]]
	}
	return ""
}

// aliveIfAny is alive for a kernel, which may be called without a run.
func (x *Run) aliveIfAny() {
	if x != nil {
		x.Checkpoint()
	}
}

// matchFits fails if a match could take minutes.
func matchFits(instructions int, s string) {
	if int64(len(s))*int64(instructions) > MaxPatternWork {
		FailAs("54000", "a pattern of %d instructions can be matched against at most %d bytes, but the text has %d; "+
			"use a simpler pattern", instructions, MaxPatternWork/instructions, len(s))
	}
}

// splitPart returns part n of a text, counted from 1, or from the end if n is negative.
func splitPart(s, by string, n int64) string {
	switch {
	case n == 0:
		FailAs("22023", "the field position of split_part must not be zero")
	case by == "" && (n == 1 || n == -1):
		return s
	case by == "":
		return ""
	case n < 0:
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
