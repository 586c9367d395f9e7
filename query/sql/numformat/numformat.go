// Package numformat formats and reads numbers by the templates of PostgreSQL's to_char and to_number, in the C locale.
// Numbers are decimal texts such as -12.50. It imports only query/postgres/sqlstate. Start reading at Template.
package numformat

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// MaxTemplate is the length of the longest template, in bytes.
const MaxTemplate = 4096

// patterns may be in upper or in lower case.
var patterns = strings.Fields(", . 0 9 B C D EEEE FM G L MI PL PR RN SG SP S TH V")

// Template is a format such as FM9,990.00.
type Template struct {
	elements []element

	Whole, Fraction int  // digits before and after the point; Whole includes Shift
	Shift           int  // digits after V: the number is multiplied by ten for each
	Scientific      bool // EEEE
	Roman           bool // RN

	firstZero, lastZero int // the digits from the first 0 to the last, counted from 1; 0 if there is no 0
	signAt              int // digits before S
	point, shifts, fill bool
	anchored, trailing  bool // S, and whether it follows the number
	minus, plus         bool // MI or SG; PL or SG
	brackets            bool
}

// element is a pattern or one character.
type element struct {
	pattern string // in upper case; "" for a character
	written string
}

func (e element) isDigit() bool { return e.pattern == "9" || e.pattern == "0" }
func (e element) isPoint() bool { return e.pattern == "." || e.pattern == "D" }

// Parse reads a template. Whatever is not a pattern stands for itself.
func Parse(s string) (*Template, error) {
	if len(s) > MaxTemplate {
		return nil, sqlstate.Errorf(sqlstate.ProgramLimitExceeded, "a format may have at most %d bytes", MaxTemplate)
	}
	t := &Template{}
	for quoted := false; s != ""; {
		at := slices.IndexFunc(patterns, func(p string) bool {
			return !quoted && (strings.HasPrefix(s, p) || strings.HasPrefix(s, strings.ToLower(p)))
		})
		switch {
		case at >= 0:
			e := element{patterns[at], s[:len(patterns[at])]}
			if problem := t.note(e); problem != "" {
				return nil, sqlstate.Errorf(sqlstate.SyntaxError, "invalid number format: %s", problem)
			}
			t.elements, s = append(t.elements, e), s[len(e.written):]
			continue
		case s[0] == '"':
			quoted, s = !quoted, s[1:]
			continue
		case s[0] == '\\' && len(s) > 1 && (quoted || s[1] == '"'):
			s = s[1:]
		}
		_, size := utf8.DecodeRuneInString(s)
		t.elements, s = append(t.elements, element{written: s[:size]}), s[size:]
	}
	t.Whole += t.Shift
	t.trailing = t.trailing || t.anchored && t.signAt == t.Whole
	return t, nil
}

// note takes account of a pattern, and says what is wrong with it, if anything.
func (t *Template) note(e element) (problem string) {
	signs := t.anchored || t.minus || t.plus || t.brackets
	switch p := e.pattern; {
	case t.Scientific:
		return `"EEEE" must be the last pattern`
	case e.isDigit() && t.brackets:
		return `digits must be ahead of "PR"`
	case e.isDigit():
		t.noteDigit(p == "0")
	case e.isPoint() && t.point:
		return "multiple decimal points"
	case e.isPoint() && t.shifts, p == "V" && t.point:
		return `cannot use "V" and a decimal point together`
	case e.isPoint():
		t.point = true
	case p == "S" && signs, p == "PR" && (t.anchored || t.minus || t.plus), t.anchored && (p == "MI" || p == "PL" || p == "SG"):
		return `cannot use "` + p + `" together with another sign`
	case p == "S":
		t.anchored, t.trailing, t.signAt = true, t.point, t.Whole
	case p == "EEEE" && (signs || t.fill || t.shifts || t.Roman):
		return `"EEEE" may be used only with digits and a decimal point`
	default:
		t.minus, t.plus = t.minus || p == "MI" || p == "SG", t.plus || p == "PL" || p == "SG"
		t.fill, t.brackets, t.shifts = t.fill || p == "FM", t.brackets || p == "PR", t.shifts || p == "V"
		t.Roman, t.Scientific = t.Roman || p == "RN", p == "EEEE"
	}
	return ""
}

func (t *Template) noteDigit(zero bool) {
	switch {
	case t.shifts && !zero:
		t.Shift++
	case t.point:
		t.Fraction++
	default:
		if t.Whole++; zero && t.firstZero == 0 {
			t.firstZero = t.Whole
		}
	}
	if zero {
		t.lastZero = t.Whole + t.Fraction
	}
}
