package pgwire

import (
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// source is the text of a statement, and its place in the client's message.
type source struct {
	text    string
	message string
	at      int  // of text in message, in bytes
	nested  bool // it is in DECLARE or PREPARE

	unnumbered bool // its bind parameters may be ? and :name, which count in their order
}

func sourceOf(message string, p syntax.Piece) source {
	return source{text: p.Text, message: message, at: p.At}
}

// inner returns the source of a statement inside this one.
func (s source) inner(p syntax.Piece) source {
	return source{text: p.Text, message: s.message, at: s.at + p.At, nested: true}
}

// located is an error whose message has lost its line and column, which the protocol has a field for.
type located struct {
	error
	message  string
	position int32 // in characters, from 1; 0: none
}

func (e located) Error() string { return e.message }
func (e located) Unwrap() error { return e.error }

// locate gives an error about this statement its position in the client's message.
func (s source) locate(err error) error {
	if err == nil {
		return nil
	}
	at, message, found := dberr.CutPosition(err.Error())
	if !found {
		return err
	}
	rest := s.text
	for line := at.Line; line > 1 && rest != ""; line-- {
		_, rest, _ = strings.Cut(rest, "\n")
	}
	position := utf8.RuneCountInString(s.message[:s.at+len(s.text)-len(rest)]) + min(at.Column, utf8.RuneCountInString(rest))
	return located{err, message, int32(position + 1)}
}

// unplaced removes the line and column from an error about a text that the client has not just sent.
func unplaced(err error) error {
	if err == nil {
		return nil
	}
	if _, message, found := dberr.CutPosition(err.Error()); found {
		return located{err, message, 0}
	}
	return err
}
