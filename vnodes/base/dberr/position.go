package dberr

import (
	"strconv"
	"strings"
)

// Position is a place in a statement. Lines count from 1, and columns from 0, in characters.
//
// As in Cassandra, a position is part of an error's message, which begins "line 1:7 ". That is its only form in CQL's
// protocol and between nodes. CutPosition is the only code of a server that reads it.
type Position struct{ Line, Column int }

// Prefix returns the beginning of a message that points at p.
func (p Position) Prefix() string {
	return "line " + strconv.Itoa(p.Line) + ":" + strconv.Itoa(p.Column) + " "
}

// CutPosition splits a message into its position and the rest. If it has no position, rest is the whole message.
func CutPosition(message string) (p Position, rest string, found bool) {
	line, rest, _ := strings.Cut(strings.TrimPrefix(message, "line "), ":")
	column, rest, _ := strings.Cut(rest, " ")
	p.Line, _ = strconv.Atoi(line) // the comparison below detects what is not a number
	p.Column, _ = strconv.Atoi(column)
	if !strings.HasPrefix(message, p.Prefix()) {
		return Position{}, message, false
	}
	return p, rest, true
}

// WithoutPosition removes the position from a message about a statement that the client did not write.
func WithoutPosition(message string) string {
	_, rest, _ := CutPosition(message)
	return rest
}
