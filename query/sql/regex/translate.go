package regex

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	maxDepth   = 200  // of parentheses
	maxClasses = 1000 // Unicode classes, each of which takes some KiB before the pattern's size is known
	maxRepeat  = 1000 // PostgreSQL accepts 255
)

// preference says whether a part of a pattern takes the longest or the shortest text that it can.
type preference int

const (
	noPreference preference = iota
	longest
	shortest
)

// piece is a translated part of a pattern.
type piece struct {
	text       string
	prefers    preference
	width      int // the most characters that it matches, up to maxRepeat
	constraint bool
}

type options struct {
	ignoreCase, literal, expanded bool
	stopAtNewline                 bool // . and [^x] don't match a newline
	anchorAtNewline               bool // ^ and $ match at a newline
}

// translator is a recursive descent parser of PostgreSQL's advanced regular expressions.
type translator struct {
	options
	rest                   string
	err                    error
	depth, groups, classes int
	budget                 *int // the size of the pattern and its lookarounds so far
	constraints            []constraint
	anchored               bool
	neverEmpty             []int
}

func (t *translator) fail(kind error, why string) {
	if t.err == nil {
		t.err = fmt.Errorf("%w: %s", kind, why)
	}
	t.rest = ""
}

func (t *translator) accept(prefix string) (ok bool) {
	t.rest, ok = strings.CutPrefix(t.rest, prefix)
	return ok
}

func (t *translator) next() rune {
	r, size := utf8.DecodeRuneInString(t.rest)
	t.rest = t.rest[size:]
	return r
}

var embeddedOptions = regexp.MustCompile(`^\(\?([a-z]+)\)`)

// prefix applies the flags, and the director and options at the start of the pattern.
func (t *translator) prefix(flags string) error {
	if err := t.set(flags); err != nil || t.literal {
		return err
	}
	if t.literal = t.accept("***="); t.literal {
		return nil
	}
	t.accept("***:")
	if m := embeddedOptions.FindStringSubmatch(t.rest); m != nil {
		t.accept(m[0])
		return t.set(m[1])
	}
	return nil
}

func (o *options) set(flags string) error {
	for _, flag := range flags {
		switch flag {
		case 'i', 'c':
			o.ignoreCase = flag == 'i'
		case 'x', 't':
			o.expanded = flag == 'x'
		case 'q':
			o.literal = true
		case 'n', 'm', 'p', 'w', 's':
			o.stopAtNewline = flag != 'w' && flag != 's'
			o.anchorAtNewline = flag != 'p' && flag != 's'
		case 'b', 'e':
			return fmt.Errorf("%w: the flag %c, for POSIX's basic or extended syntax", ErrUnsupported, flag)
		default:
			return fmt.Errorf("%w: %q", ErrFlag, string(flag))
		}
	}
	return nil
}

func (t *translator) whole() piece {
	if t.literal {
		return piece{text: regexp.QuoteMeta(t.rest)}
	}
	p := t.alternatives()
	if t.rest != "" {
		t.fail(ErrInvalid, "parentheses () not balanced")
	}
	return p
}

// alternatives puts wider branches first. Of several ways to match the same text, the matcher takes the first, and
// PostgreSQL the one whose earlier groups are longest. Branches with groups keep their order, which numbers the groups.
func (t *translator) alternatives() piece {
	groups := t.groups
	branches := []piece{t.branch()}
	for t.accept("|") {
		branches = append(branches, t.branch())
	}
	if len(branches) == 1 {
		return branches[0]
	}
	if t.groups == groups {
		slices.SortStableFunc(branches, func(a, b piece) int { return b.width - a.width })
	}
	all, texts := piece{prefers: longest}, []string(nil)
	for _, b := range branches {
		texts, all.width = append(texts, b.text), max(all.width, b.width)
	}
	all.text = strings.Join(texts, "|")
	return all
}

func (t *translator) branch() (all piece) {
	var text strings.Builder
	for t.skip(); t.rest != "" && t.rest[0] != '|' && t.rest[0] != ')'; t.skip() {
		groups := t.groups
		p := t.quantified(t.atom(), groups)
		text.WriteString(p.text)
		all.prefers, all.width = cmp.Or(all.prefers, p.prefers), min(all.width+p.width, maxRepeat)
	}
	all.text = text.String()
	return all
}

// skip passes comments, and white space in the expanded syntax.
func (t *translator) skip() {
	for {
		if t.expanded {
			t.rest = strings.TrimLeftFunc(t.rest, unicode.IsSpace)
		}
		switch {
		case t.accept("(?#"):
			_, t.rest, _ = strings.Cut(t.rest, ")")
		case t.expanded && t.accept("#"):
			_, t.rest, _ = strings.Cut(t.rest, "\n")
		default:
			return
		}
	}
}

var bounds = regexp.MustCompile(`^\{(\d+)(,(\d*))?\}`)

func (t *translator) atQuantifier() bool {
	return t.rest != "" && (strings.Contains("*+?", t.rest[:1]) ||
		len(t.rest) > 1 && t.rest[0] == '{' && '0' <= t.rest[1] && t.rest[1] <= '9')
}

// lazyQuantifier finds one in a translated pattern.
var lazyQuantifier = regexp.MustCompile(`(\)(?:[*+?]|\{[\d,]+\}))\?`)

// quantified applies the quantifier that may follow an atom. groups counts those before the atom.
func (t *translator) quantified(p piece, groups int) piece {
	if t.skip(); !t.atQuantifier() || p.constraint {
		return p
	}
	quantifier, most, exact := t.rest[:1], maxRepeat, false
	switch quantifier {
	case "?":
		most = 1
	case "{":
		m := bounds.FindStringSubmatch(t.rest)
		if m == nil {
			t.fail(ErrInvalid, "invalid repetition count(s)")
			return p
		}
		quantifier, exact = m[0], m[2] == ""
		if exact || m[3] != "" {
			most, _ = strconv.Atoi(cmp.Or(m[3], m[1]))
		}
	}
	t.accept(quantifier)
	prefers := longest
	if t.accept("?") {
		quantifier, prefers = quantifier+"?", shortest
	}
	if quantifier == "?" && p.prefers == shortest && t.groups == groups+1 {
		// In (.*?)? the outer quantifier decides how much is taken, and the group is left out if that is nothing.
		p.text, t.neverEmpty = lazyQuantifier.ReplaceAllString(p.text, "$1"), append(t.neverEmpty, t.groups)
	}
	if !exact {
		p.prefers = prefers
	}
	p.text, p.width = "(?:"+p.text+")"+quantifier, min(p.width*min(most, maxRepeat), maxRepeat)
	return p
}

func (t *translator) atom() piece {
	if t.atQuantifier() {
		t.fail(ErrInvalid, "quantifier operand invalid")
	}
	switch {
	case t.accept("[[:<:]]"):
		return t.constrain(wordConstraint('m'))
	case t.accept("[[:>:]]"):
		return t.constrain(wordConstraint('M'))
	}
	switch r := t.next(); r {
	case '(':
		return t.group()
	case '[':
		return piece{text: t.bracket(), width: 1}
	case '\\':
		return t.escape()
	case '.':
		if t.stopAtNewline {
			return piece{text: ".", width: 1}
		}
		return piece{text: "(?s:.)", width: 1}
	case '^', '$':
		if t.anchored = t.anchored || r == '^'; t.anchorAtNewline {
			return piece{text: "(?m:" + string(r) + ")", constraint: true}
		}
		return piece{text: string(r), constraint: true}
	default:
		return piece{text: character(r), width: 1}
	}
}

func (t *translator) constrain(c constraint) piece {
	t.constraints = append(t.constraints, c)
	return piece{text: fmt.Sprintf("(?P<%s%d>)", constraintName, len(t.constraints)-1), constraint: true}
}

// re2Group is the start of a named group, or of one with flags. PostgreSQL has neither; earlier releases accepted them.
var re2Group = regexp.MustCompile(`^\?(P?<\w+>|[-imsU]+:)`)

func (t *translator) group() piece {
	if t.depth++; t.depth > maxDepth {
		t.fail(ErrUnsupported, fmt.Sprintf("more than %d levels of parentheses", maxDepth))
	}
	defer func() { t.depth-- }()
	for _, kind := range []string{"?=", "?!", "?<=", "?<!"} {
		if t.accept(kind) {
			return t.lookaround(kind)
		}
	}
	open := "("
	if start := re2Group.FindString(t.rest); start != "" && t.accept(start) && strings.HasSuffix(start, ":") {
		open += start
	} else if start == "" && t.accept("?:") {
		open = "(?:"
	} else {
		t.groups++
	}
	p := t.enclosed()
	return piece{text: open + p.text + ")", prefers: p.prefers, width: p.width}
}

func (t *translator) enclosed() piece {
	p := t.alternatives()
	if !t.accept(")") {
		t.fail(ErrInvalid, "parentheses () not balanced")
	}
	return p
}

// lookaround compiles its content as a pattern of its own.
func (t *translator) lookaround(kind string) piece {
	inner := &translator{options: t.options, rest: t.rest, depth: t.depth, classes: t.classes, budget: t.budget}
	content := inner.enclosed()
	t.rest, t.classes = inner.rest, inner.classes
	var re *Regexp
	if inner.err == nil {
		re, inner.err = inner.compile(content)
	}
	if inner.err == nil && re.machine == nil {
		re.machine, inner.err = newMachine(re)
	}
	if inner.err != nil {
		t.err, t.rest = inner.err, ""
	}
	where := startingAt
	if kind[1] == '<' {
		where = endingAt
	}
	return t.constrain(func(s string, at int, check func()) bool {
		return (re.machine.run(s, at, where, check) != nil) == strings.HasSuffix(kind, "=")
	})
}
