package syntax

import "strings"

// CheckComments refuses a statement in which a comment of CQL hides text that PostgreSQL would read. Comments before
// the first token and after a semicolon hide no part of the statement.
func CheckComments(source string) *Error {
	if !strings.Contains(source, "//") && !strings.Contains(source, "\r") && strings.Count(source, "/*") < 2 {
		return nil
	}
	for last := scan(source, 0); last.kind != end; {
		t := scan(source, last.end)
		if at, problem := foreignComment(source, last.end, t.at); problem != "" && !isSemicolon(last) {
			return &Error{Source: source, At: at, Message: problem, Evident: true}
		}
		last = t
	}
	return nil
}

// foreignComment finds such a comment in the gap between two tokens. problem is "" if there is none.
func foreignComment(source string, from, to int) (at int, problem string) {
	for at = from; at < to; {
		switch rest := source[at:]; {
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
			if isUnclosed(strings.TrimSuffix(comment[len("/*"):], "*/")) {
				return at, "this comment contains /*, which begins another comment in SQL: close both, or remove it"
			}
			at += len(comment)
		default:
			at++
		}
	}
	return 0, ""
}

// isUnclosed reports whether the inside of a comment opens another comment, and closes none.
func isUnclosed(inner string) bool {
	return strings.Contains(inner, "/*") && !strings.Contains(inner, "*/")
}

// pieceOf returns the statement from its first token to its last. If CheckComments would refuse the gap that follows,
// which ends at the offset next, the statement keeps it.
func pieceOf(script string, first, last token, next int) Piece {
	if _, problem := foreignComment(script, last.end, next); problem != "" {
		return Piece{script[first.at:next], first.at}
	}
	return Piece{script[first.at:last.end], first.at}
}
