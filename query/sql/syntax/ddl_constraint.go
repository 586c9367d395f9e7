package syntax

import cql "github.com/nodedb/nodedb/query/cql/syntax"

// This file reads constraints and indexes.

// Check is a CHECK constraint.
type Check struct {
	Name      string // "": it has none
	Condition *Expr
	NotValid  bool
}

// ForeignKey is a foreign key as it is declared.
type ForeignKey struct {
	Name               string // "": it has none
	Columns            []string
	Parent             *From  // its Columns are nil for the primary key
	OnDelete, OnUpdate string // in lower case; "": no action

	Full, NotValid bool
	Timing
}

// Timing says when a constraint is checked.
type Timing struct{ Deferrable, Deferred bool }

// IndexDefinition is what CREATE INDEX says beside the table, or a UNIQUE constraint.
type IndexDefinition struct {
	Name    string
	Columns []string // nil if one of the terms is an expression
	Unique  bool
	Global  bool // USING global

	Terms      []IndexTerm // nil for a constraint
	Where      *Expr
	Include    []string
	NullsEqual bool
	Method     string // "": btree or hash
	ByForm     bool   // WITH (by_value = false): it lacks schema.Shape.ByValue, as in earlier releases

	// Of a constraint:
	Primary bool // it stands for the primary key
	Timing
}

// IndexTerm is a column or an expression of an index.
type IndexTerm struct {
	Order
	Class string
}

func (p *parser) isTableConstraint() bool {
	return p.is("constraint") || p.is("primary", "key") || p.is("check", "(") || p.is("unique", "(") ||
		p.is("unique", "nulls") || p.is("foreign", "key") || p.is("exclude", "using") || p.is("exclude", "(")
}

func (p *parser) tableConstraint(t *TableDefinition) {
	name := ""
	if p.accept("constraint") {
		name = p.name()
	}
	switch p.refuseAny(lackingConstraints); {
	case p.accept("unique"):
		t.Unique = append(t.Unique, IndexDefinition{Name: name, NullsEqual: p.nullsEqual(), Columns: p.names(), Unique: true})
		t.Unique[len(t.Unique)-1].ByForm = p.indexStorage()
		t.Unique[len(t.Unique)-1].Timing = p.timingOf()
	case p.accept("check"):
		t.Checks = append(t.Checks, p.check(name))
	case p.accept("foreign", "key"):
		t.Foreign = append(t.Foreign, p.references(name, p.names()))
	default:
		p.expect("primary", "key")
		p.setKey(t, p.keyColumns())
		p.indexStorage()
		t.KeyName, t.KeyTiming = name, p.timingOf()
	}
	p.accept("not", "deferrable")
	p.accept("initially", "immediate")
	p.refuseAny(lackingConstraints)
}

// nullsEqual reads [NULLS [NOT] DISTINCT].
func (p *parser) nullsEqual() bool {
	return !p.accept("nulls", "distinct") && p.accept("nulls", "not", "distinct")
}

// check reads what follows CHECK.
func (p *parser) check(name string) Check {
	p.expect("(")
	k := Check{Name: name, Condition: p.wholeExpr()}
	p.expect(")")
	p.accept("no", "inherit")
	k.NotValid = p.accept("not", "valid")
	return k
}

// references reads a foreign key from REFERENCES on.
func (p *parser) references(name string, columns []string) ForeignKey {
	p.expect("references")
	f := ForeignKey{Name: name, Columns: columns, Parent: p.tableName()}
	if p.is("(") {
		f.Parent.Columns = p.names()
	}
	if p.accept("match") {
		f.Full = p.phrase("simple", "full") == "full"
	}
	for p.is("on", "delete") || p.is("on", "update") {
		action := &f.OnUpdate
		if p.next(); p.next() == "delete" {
			action = &f.OnDelete
		}
		if *action = p.phrase("no action", "restrict", "cascade", "set null", "set default"); p.is("(") {
			p.refuse("SET NULL and SET DEFAULT apply to all columns of a foreign key: remove the list")
		}
	}
	p.timing(&f)
	return f
}

// timing reads when a foreign key is checked.
func (p *parser) timing(f *ForeignKey) {
	f.Timing = p.timingOf()
	if f.NotValid = p.accept("not", "valid"); f.NotValid {
		rest := p.timingOf()
		f.Deferrable, f.Deferred = f.Deferrable || rest.Deferrable, f.Deferred || rest.Deferred
	}
}

// timingOf reads [[NOT] DEFERRABLE] [INITIALLY {DEFERRED | IMMEDIATE}], in any order.
func (p *parser) timingOf() (t Timing) {
	for {
		switch {
		case p.accept("deferrable"):
			t.Deferrable = true
		case p.accept("initially", "deferred"):
			t.Deferrable, t.Deferred = true, true
		case !p.accept("not", "deferrable") && !p.accept("initially", "immediate"):
			return t
		}
	}
}

func (p *parser) createIndex(d *DDL) {
	d.Concurrently = p.acceptBeforeName("concurrently")
	x := &IndexDefinition{}
	if d.If, d.Index = p.accept("if", "not", "exists"), x; !p.is("on") {
		x.Name = p.name()
	}
	p.expect("on")
	d.Names = []*From{p.onlyTable()}
	x.Global = p.accept("using", "global")
	if !x.Global && p.accept("using") && p.oneOf("btree", "hash") == "" {
		if x.Method = p.oneOf("gin", "gist", "spgist", "brin"); x.Method == "" {
			p.refuse("this index method is not supported: use btree or global. CQL's CREATE CUSTOM INDEX has indexes of words and vectors")
		}
	}
	x.Terms = enclosed(p, p.indexTerm)
	for _, term := range x.Terms {
		if term.Kind != Name || len(term.Path) > 1 {
			x.Columns = nil
			break
		}
		x.Columns = append(x.Columns, term.Path[0])
	}
	if p.accept("include") {
		x.Include = p.names()
	}
	x.NullsEqual = p.nullsEqual()
	x.ByForm = p.indexStorage()
	if p.accept("where") {
		x.Where = p.wholeExpr()
	}
}

func (p *parser) indexTerm() (term IndexTerm) {
	switch at := p.token.at; {
	case p.accept("("):
		term.Expr = p.wholeExpr()
		p.expect(")")
	case p.peek().text == "(" || p.peek().text == ".":
		term.Expr = p.spanned(p.primary)
	default:
		term.Expr = &Expr{Kind: Name, At: at, Path: []string{p.name()}}
		term.End = p.last
	}
	if p.accept("collate") {
		p.columnCollation()
	}
	if p.isName() && !p.is("asc") && !p.is("desc") && !p.is("nulls") {
		if term.Class = p.tableName().Name; !plainName.MatchString(term.Class) {
			p.expected("an operator class")
		}
		if p.is("(") { // like the class, they have no effect
			p.parameters(cql.AsParameter)
		}
	}
	term.Desc = p.oneOf("asc", "desc") == "desc"
	term.NullsFirst = p.accept("nulls", "first") || !p.accept("nulls", "last") && term.Desc
	return term
}
