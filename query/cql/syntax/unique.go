package syntax

// UniqueConstraint is [CONSTRAINT name] UNIQUE (columns) in CREATE TABLE, or UNIQUE after a column's type.
type UniqueConstraint struct {
	Name    Ident // empty without
	Columns []Ident
}

// uniqueConstraint reads one, if it comes. Columns may be called unique and constraint.
func (p *parser) uniqueConstraint() (u UniqueConstraint, ok bool) {
	l := p.lex
	switch second := l.next(); {
	case p.is("UNIQUE") && second.sym == "(":
	case p.is("CONSTRAINT") && l.next().sym == "UNIQUE" && l.next().sym == "(":
		p.next()
		u.Name = p.name("a constraint")
	default:
		return u, false
	}
	p.expect("UNIQUE")
	u.Columns = p.names("a column")
	return u, true
}

// uniqueColumn reads UNIQUE in the definition of a column, if it comes.
func (p *parser) uniqueColumn(st *CreateTable, column Ident) {
	if p.acceptWord("UNIQUE") {
		st.Unique = add(p, st.Unique, UniqueConstraint{Columns: []Ident{column}})
	}
}

func (w *printer) uniqueConstraints(list []UniqueConstraint) {
	for _, u := range list {
		w.words(", ")
		if u.Name.Name != "" {
			w.words("CONSTRAINT ", quoteKeyword(u.Name.Name), " ")
		}
		w.words("UNIQUE ")
		w.names(u.Columns)
	}
}
