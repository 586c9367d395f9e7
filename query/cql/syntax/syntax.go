// Package syntax is the lexer, AST and recursive-descent parser of CQL 3.4.7. It checks only the grammar, and knows
// nothing of the schema. It may import vnodes/types and vnodes/base/limits. Start reading at Parse, then Statement and Expr.
package syntax

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// Limits of a statement. A hostile one gets an error that names the limit; it never overflows the stack or memory.
type Limits struct {
	Bytes   int // length of the statement; default 16 MiB
	Depth   int // nesting of literals, expressions and types, and operators in one expression; default 100
	Markers int // bind markers; default 65535, which is what the binary protocol can count
	Tokens  int // for a caller without Memory; by default, only Bytes bounds them

	Memory *budget.Meter // is charged for the tree; nil: it has no limit
}

// DefaultLimits are what Parse uses.
var DefaultLimits = Limits{Bytes: limits.Statement, Depth: 100, Markers: 65535}

func (l Limits) withDefaults() Limits {
	if l.Bytes == 0 {
		l.Bytes = DefaultLimits.Bytes
	}
	if l.Depth == 0 {
		l.Depth = DefaultLimits.Depth
	}
	if l.Markers == 0 {
		l.Markers = DefaultLimits.Markers
	}
	return l
}

// Error is a syntax error, semantic-free. It prints as one line: `line 1:7 …`.
type Error struct {
	// Refused says that CQL answers this as an invalid request rather than as a syntax error: its grammar takes the text.
	Refused  bool
	Line     int    // from 1
	Column   int    // from 0, in characters
	Offset   int    // in bytes
	Near     string // the offending text, as written; "" at the end of the statement
	Expected string // what would have been right; "" when Msg says it
	Msg      string // what is wrong, when that is more than an unexpected token
}

// Error is the whole line.
func (e *Error) Error() string { return fmt.Sprintf("line %d:%d %s", e.Line, e.Column, e.Reason()) }

// Reason is the line without its place.
func (e *Error) Reason() string {
	var s strings.Builder
	switch {
	case e.Msg != "" && e.Near != "":
		fmt.Fprintf(&s, `%s, at "%s"`, printable(e.Msg), oneLine(e.Near))
	case e.Msg != "":
		s.WriteString(printable(e.Msg))
	case e.Near != "":
		fmt.Fprintf(&s, `unexpected "%s"`, oneLine(e.Near))
	default:
		s.WriteString("unexpected end of statement")
	}
	if e.Expected != "" {
		s.WriteString(", expected " + e.Expected)
	}
	return s.String()
}

// maxNear is how many characters of the offending text an error shows.
const maxNear = 40

// oneLine makes text fit for an error message: printable, and cut short.
func oneLine(s string) string {
	n := 0
	for at := range s {
		if n++; n > maxNear {
			return printable(s[:at]) + "…"
		}
	}
	return printable(s)
}

// printable is text without line breaks and other control characters, and without bytes that are no UTF-8: names in double quotes may have all of them.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}

// Parse reads one statement, with or without semicolons at its end, under DefaultLimits. Errors are *Error.
func Parse(text string) (*Parsed, error) { return ParseLimited(text, DefaultLimits) }

// ParseLimited is Parse under other limits; a zero limit is the default one. Errors are *Error.
func ParseLimited(text string, l Limits) (p *Parsed, err error) {
	return parseAll(text, l, (*parser).parseStatement)
}

// ParseTerm reads a value without bind markers, as the catalog stores a column's DEFAULT and CHECK. Errors are *Error.
func ParseTerm(text string) (term Expr, err error) {
	_, err = parseAll(text, DefaultLimits, func(p *parser) Statement {
		if term = p.value(); len(p.markers) > 0 {
			p.failAt(p.markers[0].Pos, "", "bind markers are not allowed in schema statements", "")
		}
		return nil
	})
	return term, err
}

// parseAll reads a whole text with one production.
func parseAll(text string, l Limits, production func(*parser) Statement) (p *Parsed, err error) {
	l = l.withDefaults()
	if len(text) > l.Bytes {
		msg := fmt.Sprintf("statement of %d bytes is longer than the limit of %d; split it, or bind large values", len(text), l.Bytes)
		return nil, &Error{Line: 1, Msg: msg}
	}
	defer func() {
		if r := recover(); r != nil {
			b, ok := r.(bailout)
			if !ok {
				panic(r)
			}
			b.err.hidePassword(text)
			p, err = nil, b.err
		}
	}()
	ps := parser{lex: newLexer(text), limits: l}
	ps.next()
	st := production(&ps)
	semicolon := false
	for ps.accept(";") {
		semicolon = true
	}
	if semicolon && ps.tok.kind != tokenEnd {
		ps.failMsg("only one statement is allowed per request: there is text after the semicolon")
	}
	if ps.tok.kind != tokenEnd {
		ps.expected("end of statement")
		ps.fail()
	}
	return &Parsed{Statement: st, Markers: ps.markers}, nil
}
