package regex

import (
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// constraint matches the empty string at some offsets of a text. In the translated pattern it is an empty group, whose
// name is constraintName and its index.
type constraint func(s string, at int, check func()) bool

const (
	constraintName = "c"
	checkEvery     = 1 << 14 // steps of the machine
)

// mode says where a match has to be.
type mode int

const (
	anywhere   mode = iota // at or after the offset
	startingAt             // lookahead
	endingAt               // lookbehind
)

// machine simulates the pattern's automaton: it advances all threads by one character at a time.
type machine struct {
	re      *Regexp
	program *syntax.Prog
	slots   []int // for each group of the program, the pattern's group; for constraint i, -1-i
	visited []int // for each instruction, the last round that reached it
	round   int
	steps   int
}

type thread struct {
	pc     uint32
	groups []int // shared between threads, and copied before a change
}

func newMachine(re *Regexp) (*machine, error) {
	tree, err := syntax.Parse(re.source, syntax.Perl)
	if err != nil {
		return nil, err
	}
	m, group := &machine{re: re}, 0
	for _, name := range tree.CapNames() {
		if number, ok := strings.CutPrefix(name, constraintName); ok {
			i, _ := strconv.Atoi(number)
			m.slots = append(m.slots, -1-i)
			continue
		}
		m.slots = append(m.slots, group)
		group++
	}
	if m.program, err = syntax.Compile(tree.Simplify()); err != nil {
		return nil, err
	}
	m.visited = make([]int, len(m.program.Inst))
	return m, nil
}

// run finds the leftmost match, and of those the longest or the shortest. Threads are in order of their start, and
// then of their priority.
func (m *machine) run(s string, offset int, where mode, check func()) (best []int) {
	at := offset
	if where == endingAt {
		at = 0
	}
	var now, next []thread
	for m.round++; ; {
		if best == nil && (where != startingAt || at == offset) {
			groups := slices.Repeat([]int{-1}, 2*(1+m.re.Groups))
			groups[0] = at
			now = m.add(now, thread{uint32(m.program.Start), groups}, s, at, check)
		}
		r, size := utf8.DecodeRuneInString(s[at:])
		m.round++
		for _, t := range now {
			inst := &m.program.Inst[t.pc]
			switch {
			case best != nil && (t.groups[0] > best[0] || t.groups[0] == best[0] && m.re.shortest):
			case inst.Op != syntax.InstMatch:
				if size > 0 && consumes(inst, r) {
					next = m.add(next, thread{inst.Out, t.groups}, s, at+size, check)
				}
			case where != endingAt || at == offset:
				best = slices.Clone(t.groups)
				if best[1] = at; where != anywhere {
					return best
				}
			}
		}
		if size == 0 || where == endingAt && at == offset || len(next) == 0 && (best != nil || where == startingAt) {
			return best
		}
		now, next, at = next, now[:0], at+size
	}
}

func consumes(inst *syntax.Inst, r rune) bool {
	switch inst.Op {
	case syntax.InstRuneAny:
		return true
	case syntax.InstRuneAnyNotNL:
		return r != '\n'
	}
	return inst.MatchRune(r)
}

// add follows a thread to the instructions that consume a character or end the match. MaxSize bounds the recursion.
func (m *machine) add(list []thread, t thread, s string, at int, check func()) []thread {
	for m.visited[t.pc] != m.round {
		m.visited[t.pc] = m.round
		if m.steps++; m.steps%checkEvery == 0 {
			check()
		}
		inst := &m.program.Inst[t.pc]
		switch inst.Op {
		case syntax.InstFail:
			return list
		case syntax.InstNop:
		case syntax.InstAlt, syntax.InstAltMatch:
			list = m.add(list, thread{inst.Out, t.groups}, s, at, check)
			t.pc = inst.Arg
			continue
		case syntax.InstEmptyWidth:
			if !inst.MatchEmptyWidth(around(s, at)) {
				return list
			}
		case syntax.InstCapture:
			if slot := m.slots[inst.Arg/2]; slot >= 0 {
				t.groups = slices.Clone(t.groups)
				t.groups[2*slot+int(inst.Arg%2)] = at
			} else if inst.Arg%2 == 0 && !m.re.constraints[-1-slot](s, at, check) {
				return list
			}
		default:
			return append(list, t)
		}
		t.pc = inst.Out
	}
	return list
}

// around returns the characters before and after an offset, or -1 at the ends of the text.
func around(s string, at int) (before, after rune) {
	before, after = -1, -1
	if at > 0 {
		before, _ = utf8.DecodeLastRuneInString(s[:at])
	}
	if at < len(s) {
		after, _ = utf8.DecodeRuneInString(s[at:])
	}
	return before, after
}

// wordConstraint makes \m, \M, \y or \Y.
func wordConstraint(letter rune) constraint {
	isWord := func(r rune) bool { return r == '_' || r >= 0 && unicode.In(r, unicode.L, unicode.Nd, unicode.Nl) }
	return func(s string, at int, _ func()) bool {
		before, after := around(s, at)
		left, right := isWord(before), isWord(after)
		switch letter {
		case 'm':
			return !left && right
		case 'M':
			return left && !right
		}
		return (left != right) == (letter == 'y')
	}
}
