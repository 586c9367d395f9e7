package syntax

import (
	"regexp"
	"slices"
	"strings"
)

var (
	// passwordWord matches the words that introduce a password, here or in other databases, and common misspellings.
	passwordWord = regexp.MustCompile(`(?i)pas+w|pwd|identified`)
	// roleStatement matches the start of a statement that may set a password.
	roleStatement = regexp.MustCompile(`(?i)\b(create|alter)\s+(role|user)\b`)
	// dataVerbs begin the statements of CQL and SQL that read or write rows.
	dataVerbs = []string{"SELECT", "INSERT", "UPDATE", "DELETE", "BEGIN", "WITH", "EXPLAIN", "VALUES", "("}
)

// maxCheckedTokens bounds the tree that WithoutPasswords builds, which no request is charged for.
const maxCheckedTokens = 10_000

// WithoutPasswords returns a statement's text for traces and logs, without the strings that follow PASSWORD. In a text
// that doesn't parse, a password may be anywhere. Only its first keywords are kept, unless it reads or writes rows.
func WithoutPasswords(text string) string {
	lex := newLexer(text)
	first := lex.next()
	if !slices.Contains(dataVerbs, strings.ToUpper(first.text)) || roleStatement.MatchString(text) {
		if _, err := ParseLimited(text, Limits{Tokens: maxCheckedTokens}); err != nil {
			return firstKeywords(text)
		}
	}
	var b strings.Builder
	from, secret := 0, false
	for t := first; t.kind != tokenEnd; t = lex.next() {
		if secret && (t.kind == tokenString || t.kind == tokenBad) {
			b.WriteString(text[from:t.pos.Offset] + "'…'")
			from = t.pos.Offset + len(t.text)
		}
		secret = t.sym == "PASSWORD" || secret && t.sym == "="
	}
	return b.String() + text[from:]
}

// firstKeywords returns up to two keywords from the start of a text, and an ellipsis.
func firstKeywords(text string) string {
	lex, kept := newLexer(text), ""
	for range 2 {
		t := lex.next()
		if t.kind != tokenWord || t.sym == "" {
			break
		}
		kept += t.sym + " "
	}
	return kept + "…"
}

// hidePassword removes the offending text from a syntax error in text, if that may be a password or a part of one.
func (e *Error) hidePassword(text string) {
	if e.Near == "" {
		return
	}
	lex := newLexer(text)
	verb, object := lex.next().sym, lex.next().sym
	isWord := wordLength(e.Near) == len(e.Near) && isLetter(e.Near[0])
	if (verb == "CREATE" || verb == "ALTER") && (object == "ROLE" || object == "USER") {
		isOperator := slices.Contains(operators[:], e.Near)
		if (isWord || isOperator) && !passwordWord.MatchString(text[:min(e.Offset, len(text))]) {
			return
		}
	} else if isWord || !passwordWord.MatchString(e.Near) { // a misplaced quote makes one token of many words
		return
	}
	e.Near = "…"
}
