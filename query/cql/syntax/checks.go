package syntax

import "strings"

// Check is one term of a column's CHECK: age >= 0, LENGTH() < 10, JSON(), NOT NULL.
type Check struct {
	Pos
	Of    string // the function in upper case, or NOT NULL; "": the column itself
	Op    string // "": nothing is compared
	Value Expr
	Name  string // after CONSTRAINT; "": there is none
}

// checks reads [NOT NULL] [CHECK term [CONSTRAINT name] AND …] of a column.
func (p *parser) checks(column string) (list []Check) {
	if p.is("NOT") {
		list = append(list, p.check(column))
	}
	for more := p.isCheck(); more; more = p.is("AND") {
		p.next()
		k := p.check(column)
		if p.tok.kind == tokenWord && strings.EqualFold(p.tok.text, "CONSTRAINT") {
			p.next()
			k.Name = p.name("the name of the constraint").Name
		}
		list = add(p, list, k)
	}
	return list
}

// isCheck asks for CHECK, which is no keyword anywhere else.
func (p *parser) isCheck() bool {
	return p.tok.kind == tokenWord && strings.EqualFold(p.tok.text, "CHECK")
}

func (p *parser) check(column string) Check {
	k := Check{Pos: p.tok.pos}
	if p.accept("NOT") {
		p.expect("NULL")
		k.Of = "NOT NULL"
		return k
	}
	name := p.name("the column or a function")
	if p.accept("(") {
		p.expect(")")
		if k.Of = strings.ToUpper(name.Name); k.Of == "JSON" {
			return k
		}
		if k.Of != "LENGTH" && k.Of != "OCTET_LENGTH" && k.Of != "REGEXP" {
			p.refuse(name.Pos, name.Name, "Unknown constraint %s(); the constraint functions are LENGTH(), OCTET_LENGTH(), "+
				"REGEXP() and JSON()", name.Name)
		}
	} else if name.Name != column {
		p.refuse(name.Pos, name.Name, "A CHECK constraint on column %s cannot reference %s", column, name.Name)
	}
	for _, op := range operatorText[:In] {
		if p.accept(op) {
			k.Op, k.Value = op, p.value()
			return k
		}
	}
	p.fail()
	return k
}

func (w *printer) checks(c *ColumnDef) {
	word := " CHECK "
	for _, k := range c.Checks {
		w.words(word, k.Of)
		if k.Of == "" {
			w.name(c.Name.Name)
		} else if k.Of != "NOT NULL" {
			w.words("()")
		}
		w.optional(" "+k.Op+" ", k.Value)
		if k.Name != "" {
			w.words(" CONSTRAINT ")
			w.name(k.Name)
		}
		word = " AND "
	}
}
