// Package regex matches PostgreSQL's regular expressions in time that is linear in the text, lookaround aside.
//
// A pattern is translated to the syntax of package regexp, which also runs it where it can. What that package lacks
// (Unicode word boundaries, lookaround, shortest matches, and searching from the middle of a text) runs on the machine
// in machine.go. Back references are refused. The package imports only the standard library. Start reading at Compile.
package regex

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"unicode/utf8"
)

// MaxSize bounds the instructions of a pattern times its groups: matching keeps all groups for each instruction.
const MaxSize = 1 << 20

// Errors of Compile.
var (
	ErrInvalid     = errors.New("invalid regular expression")
	ErrFlag        = errors.New("invalid regular expression option")
	ErrUnsupported = errors.New("unsupported regular expression")
)

// Regexp is a compiled pattern. It is not safe for concurrent use.
type Regexp struct {
	Size   int // an estimate of its instructions
	Groups int

	source      string
	native      *regexp.Regexp // nil if the pattern has constraints
	machine     *machine       // built when it is first needed
	constraints []constraint
	shortest    bool
	anchored    bool  // it has ^ or \A, so a search depends on the text before its start
	neverEmpty  []int // the groups that take no part in a match instead of matching nothing
}

// Compile compiles a pattern with PostgreSQL's flags, except g.
func Compile(pattern, flags string) (*Regexp, error) {
	t := &translator{rest: pattern, budget: new(int)}
	if err := t.prefix(flags); err != nil {
		return nil, err
	}
	whole := t.whole()
	if t.err != nil {
		return nil, t.err
	}
	return t.compile(whole)
}

func (t *translator) compile(whole piece) (*Regexp, error) {
	re := &Regexp{source: whole.text, Groups: t.groups, constraints: t.constraints, anchored: t.anchored}
	re.shortest, re.neverEmpty = whole.prefers == shortest, t.neverEmpty
	if t.ignoreCase {
		re.source = "(?i)" + re.source
	}
	tree, err := syntax.Parse(re.source, syntax.Perl)
	if bad, ok := errors.AsType[*syntax.Error](err); ok {
		return nil, fmt.Errorf("%w: %s", ErrInvalid, bad.Code)
	}
	re.Size = Instructions(tree)
	groups := max(1+tree.MaxCap(), 8)
	if *t.budget += re.Size * groups; *t.budget > MaxSize {
		return nil, fmt.Errorf("the pattern is too large: %d instructions times %d groups, the limit is %d; "+
			"use fewer repetitions or groups", re.Size, groups, MaxSize)
	}
	if len(re.constraints) == 0 {
		if re.native, err = regexp.Compile(re.source); err != nil {
			return nil, err
		}
		re.native.Longest()
		return re, nil
	}
	re.machine, err = newMachine(re)
	return re, err
}

// Instructions estimates the size of a compiled pattern.
func Instructions(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += Instructions(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(re.Min, re.Max, 1)
	}
	return size
}

// Match reports whether the pattern matches anywhere in s. Long searches call check, which may panic to end them.
func (re *Regexp) Match(s string, check func()) bool {
	if re.native != nil {
		return MatchString(re.native, re.Size, s, check)
	}
	return re.Find(s, 0, check) != nil
}

// Find returns the first match at or after the byte offset from, or nil. The result has the start and end of the match
// and then of each group; both are -1 for a group that took no part.
func (re *Regexp) Find(s string, from int, check func()) []int {
	match := re.find(s, from, check)
	for _, group := range re.neverEmpty {
		if match != nil && match[2*group] == match[2*group+1] {
			match[2*group], match[2*group+1] = -1, -1
		}
	}
	return match
}

func (re *Regexp) find(s string, from int, check func()) []int {
	if re.native != nil && !re.shortest && (from == 0 || !re.anchored) {
		match := FindString(re.native, re.Size*max(1, re.Groups/8), s[from:], check)
		for i, at := range match {
			if at >= 0 {
				match[i] += from
			}
		}
		return match
	}
	if re.machine == nil {
		re.machine, _ = newMachine(re) // package regexp has compiled the same source
	}
	return re.machine.run(s, from, anywhere, check)
}

// Each calls yield for the successive matches from the byte offset from on, until it returns false. Unlike in package
// regexp, an empty match directly after another match counts.
func (re *Regexp) Each(s string, from int, check func(), yield func(match []int) bool) {
	for from <= len(s) {
		match := re.Find(s, from, check)
		if match == nil || !yield(match) {
			return
		}
		if from = match[1]; match[0] == match[1] {
			_, size := utf8.DecodeRuneInString(s[from:])
			from += max(size, 1)
		}
		if len(s) > 1024 {
			check()
		}
	}
}
