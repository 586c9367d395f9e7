package syntax

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Declaration is what may follow a column's type: [SQL TYPE 'name'] [HIDDEN] [DEFAULT term] [COMMENT 'text']. It is how
// DESCRIBE spells what PostgreSQL's DDL declared. Cassandra has none of it.
type Declaration struct {
	SQLType string
	Hidden  bool
	Default Expr // nil without
	Comment string
	// Missing and Since are those of a last clause, MISSING blob AT timestamp, which a restore uses. They are nil without.
	Missing, Since Expr
}

func (p *parser) declaration() (d Declaration) {
	if p.acceptWord("SQL") {
		p.expect("TYPE")
		d.SQLType = p.stringConstant()
	}
	d.Hidden = p.acceptWord("HIDDEN")
	if p.acceptWord("DEFAULT") {
		d.Default = p.value()
	}
	if p.acceptWord("COMMENT") {
		d.Comment = p.stringConstant()
	}
	if p.acceptWord("MISSING") {
		d.Missing = p.value()
		if !p.acceptWord("AT") {
			p.failWant("AT")
		}
		d.Since = p.value()
	}
	return d
}

// acceptWord moves over a word that need not be a keyword. Syntax errors don't list it as expected.
func (p *parser) acceptWord(word string) bool {
	if p.tok.kind != tokenWord || !strings.EqualFold(p.tok.text, word) {
		return false
	}
	p.next()
	return true
}

func (p *parser) stringConstant() string {
	if p.tok.kind != tokenString {
		p.failWant("a string")
	}
	text := stringValue(p.tok.text)
	p.next()
	return text
}

func (w *printer) declaration(d *Declaration) {
	w.when(d.SQLType != "", " SQL TYPE "+types.QuoteString(d.SQLType))
	w.when(d.Hidden, " HIDDEN")
	w.optional(" DEFAULT ", d.Default)
	w.when(d.Comment != "", " COMMENT "+types.QuoteString(d.Comment))
	w.optional(" MISSING ", d.Missing)
	w.optional(" AT ", d.Since)
}
