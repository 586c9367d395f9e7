package pgwire

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/sql/syntax"
)

// source is the text of a statement, and its place in the client's message.
type source struct {
	text    string
	message string
	at      int  // of text in message, in bytes
	nested  bool // it is in DECLARE or PREPARE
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

// lineAndColumn begins the messages of both engines. Lines count from 1, and columns from 0.
var lineAndColumn = regexp.MustCompile(`^line (\d+):(\d+) `)

// locate gives an error about this statement its position in the client's message.
func (s source) locate(err error) error {
	if err == nil {
		return nil
	}
	match := lineAndColumn.FindStringSubmatch(err.Error())
	if match == nil {
		return err
	}
	line, errLine := strconv.Atoi(match[1])
	column, errColumn := strconv.Atoi(match[2])
	if errors.Join(errLine, errColumn) != nil {
		return err
	}
	rest := s.text
	for ; line > 1 && rest != ""; line-- {
		_, rest, _ = strings.Cut(rest, "\n")
	}
	position := utf8.RuneCountInString(s.message[:s.at+len(s.text)-len(rest)]) + min(column, utf8.RuneCountInString(rest))
	return located{err, err.Error()[len(match[0]):], int32(position + 1)}
}

// unplaced removes the line and column from an error about a text that the client has not just sent.
func unplaced(err error) error {
	if err == nil || !lineAndColumn.MatchString(err.Error()) {
		return err
	}
	return located{err, lineAndColumn.ReplaceAllString(err.Error(), ""), 0}
}
