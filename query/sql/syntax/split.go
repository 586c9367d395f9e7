package syntax

import (
	"slices"
	"strings"
)

// Piece is one statement of a script, without its semicolon.
type Piece struct {
	Text string
	At   int // in the script, in bytes
}

// NextPiece returns the first statement of a script that begins at an offset or later, and the offset at which to go
// on. A Piece without Text is the end. A CQL batch or transaction is one statement.
func NextPiece(script string, from int) (p Piece, next int) {
	first := firstToken(script, from)
	if first.kind == end {
		return Piece{}, len(script)
	}
	start := startOf(script, from, first)
	if !strings.Contains(script[first.at:], ";") { // the usual case needs no more tokens
		return Piece{script[start:], start}, len(script)
	}
	p, next, _ = CutStatement(script, start)
	return p, next
}

func isSemicolon(t token) bool { return t.kind == symbol && t.text == ";" }

func firstToken(script string, from int) token {
	first := scan(script, from)
	for isSemicolon(first) {
		first = scan(script, first.end)
	}
	return first
}

// StatementStart returns the offset of the next statement, behind spaces, comments and semicolons. See startOf.
func StatementStart(script string, from int) int {
	return startOf(script, from, firstToken(script, from))
}

// CutStatement is NextPiece for a script that may be incomplete. open is "" if the statement ends with a semicolon, or
// if there is none. Otherwise it names what lacks its end: "statement", "batch", "transaction", "string", "quoted name"
// or "comment".
func CutStatement(script string, from int) (p Piece, next int, open string) {
	first := firstToken(script, from)
	if first.kind == end {
		return Piece{}, len(script), ""
	}
	start, inBatch, last := startOf(script, from, first), beginsBatch(script, first), first
	for t := scan(script, first.end); t.kind != end; last, t = t, scan(script, t.end) {
		if isSemicolon(t) && !inBatch {
			return pieceOf(script, start, last, t.at), t.end, ""
		}
		if last.isWord("apply") && t.isWord("batch") || last.isWord("commit") && t.isWord("transaction") {
			inBatch = false
		}
	}
	switch rest := strings.TrimLeft(script[last.at:], "uU&"); {
	case last.kind == unclosed && strings.HasPrefix(rest, "/*"):
		open = "comment"
	case last.kind == unclosed && strings.HasPrefix(rest, `"`):
		open = "quoted name"
	case last.kind == unclosed:
		open = "string"
	case inBatch && scan(script, first.end).text == "transaction":
		open = "transaction"
	case inBatch:
		open = "batch"
	default:
		open = "statement"
	}
	return pieceOf(script, start, last, len(script)), len(script), open
}

// beginsBatch reports whether a CQL batch or transaction begins with a token.
func beginsBatch(source string, first token) bool {
	if first.kind != word || first.text != "begin" {
		return false
	}
	t := scan(source, first.end)
	if t.kind == word && t.text == "transaction" { // PostgreSQL's is followed by its modes, or by nothing
		t = scan(source, t.end)
		return t.kind == word && slices.Contains([]string{"let", "select", "if", "insert", "update", "delete"}, t.text)
	}
	return t.kind == word && (t.text == "batch" || t.text == "unlogged" || t.text == "logged" || t.text == "counter")
}

// CopyHead returns a COPY statement up to and including its FROM or TO, which the name of a file follows.
func CopyHead(statement string) (head string, from, ok bool) {
	depth := 0
	for t := scan(statement, 0); t.kind != end; t = scan(statement, t.end) {
		switch {
		case t.kind == symbol && t.text == "(":
			depth++
		case t.kind == symbol && t.text == ")":
			depth--
		case t.kind == word && depth == 0 && (t.text == "from" || t.text == "to"):
			return statement[:t.end], t.text == "from", true
		}
	}
	return statement, false, false
}
