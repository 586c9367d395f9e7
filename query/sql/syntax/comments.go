package syntax

import "strings"

// CheckComments refuses a statement in which a comment of CQL hides text that PostgreSQL would read, or in which a comment
// ends elsewhere for PostgreSQL. Line comments before the first token and after a semicolon hide no part of the statement.
func CheckComments(source string) *Error {
	if !strings.Contains(source, "//") && !strings.Contains(source, "\r") && strings.Count(source, "/*") < 2 {
		return nil
	}
	for last := (token{kind: symbol, text: ";"}); last.kind != end; {
		t := scan(source, last.end)
		if at, problem := foreignComment(source, last.end, t.at, isSemicolon(last)); problem != "" {
			return &Error{Source: source, At: at, Message: problem, Evident: true}
		}
		last = t
	}
	return nil
}

// foreignComment finds such a comment in the gap between two tokens. problem is "" if there is none. leading says
// that the gap comes before a statement.
func foreignComment(source string, from, to int, leading bool) (at int, problem string) {
	for at = from; at < to; {
		switch rest := source[at:]; {
		case leading && (strings.HasPrefix(rest, "//") || strings.HasPrefix(rest, "--")):
			line, _, _ := strings.Cut(rest, "\n")
			at += len(line)
		case strings.HasPrefix(rest, "//"):
			return at, "// is neither an operator nor a comment in SQL: divide with /, or begin a comment with --"
		case strings.HasPrefix(rest, "--"):
			line, _, _ := strings.Cut(rest, "\n")
			if _, hidden, _ := strings.Cut(line, "\r"); strings.TrimSpace(hidden) != "" {
				return at, "this comment ends with only a carriage return: end it with a line feed"
			}
			at += len(line)
		case strings.HasPrefix(rest, "/*"):
			comment := rest[:len(rest)-len(afterComment(rest))]
			if !isBalanced(comment) {
				return at, "this comment contains /*, which begins another comment in SQL: close both, or remove it"
			}
			at += len(comment)
		default:
			at++
		}
	}
	return 0, ""
}

// isBalanced reports whether PostgreSQL, which counts each /* and */, ends a comment at the same place.
func isBalanced(comment string) bool {
	for i, open := 0, 0; i+1 < len(comment); i++ {
		switch comment[i : i+2] {
		case "/*":
			open, i = open+1, i+1
		case "*/":
			if open, i = open-1, i+1; open == 0 {
				return i+1 == len(comment)
			}
		}
	}
	return false
}

// startOf returns the offset of a statement: that of its first token, or of a comment before it that CheckComments would
// refuse. For PostgreSQL, the statement may be a part of that comment.
func startOf(script string, from int, first token) int {
	if at, problem := foreignComment(script, from, first.at, true); problem != "" && first.kind != end {
		return at
	}
	return first.at
}

// pieceOf returns the statement from its start to its last token. If CheckComments would refuse the gap that follows,
// which ends at the offset next, the statement keeps it.
func pieceOf(script string, start int, last token, next int) Piece {
	if _, problem := foreignComment(script, last.end, next, false); problem != "" {
		return Piece{script[start:next], start}
	}
	return Piece{script[start:last.end], start}
}
