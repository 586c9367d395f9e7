package syntax

import "slices"

// Transaction is Cassandra 6's
//
//	BEGIN TRANSACTION
//	  [LET name = (SELECT …);]…
//	  [SELECT …;]
//	  [IF predicate THEN] [write;]… [END IF]
//	COMMIT TRANSACTION
//
// A reference to a LET's column, name.column, is a Field of a Column.
type Transaction struct {
	Pos
	Lets    []Let
	Select  *Select    // SELECT … FROM; or
	Returns []Selector // SELECT of references
	If      *Predicate // nil without
	Writes  []Statement
}

// Let is LET name = (SELECT …).
type Let struct {
	Name   Ident
	Select *Select
}

// Predicate is a transaction's IF, or a part of it. It has either Terms or Left.
type Predicate struct {
	Pos
	Terms []*Predicate
	Or    bool // one of Terms has to hold, not all

	Left   Expr
	Op     Operator // a comparison, In or IsNotNull
	Not    bool     // with IsNotNull: IS NULL
	Value  Expr     // the right side; of IN, the marker of "IN ?" or nil
	Values []Expr   // IN (…)
}

// Kind names the statement.
func (*Transaction) Kind() string { return "TRANSACTION" }

func (*Transaction) statement() {}

// Statements returns the SELECTs that read a table, and the writes.
func (st *Transaction) Statements() (list []Statement) {
	for _, let := range st.Lets {
		list = append(list, let.Select)
	}
	if st.Select != nil {
		list = append(list, st.Select)
	}
	return append(list, st.Writes...)
}

// transaction reads what follows BEGIN TRANSACTION.
func (p *parser) transaction(at Pos) Statement {
	st := &Transaction{Pos: at}
	lets := map[string]bool{}
	for p.accept("LET") {
		let := Let{Name: p.name("a name for the row")}
		if lets[let.Name.Name] {
			p.refuse(let.Name.Pos, "", "The name '%s' has already been used by a LET assignment.", let.Name.Name)
		}
		p.expect("=", "(")
		from := p.tok.pos
		p.expect("SELECT")
		let.Select = p.selectStatement(from).(*Select)
		p.expect(")", ";")
		lets[let.Name.Name], st.Lets = true, append(st.Lets, let)
	}
	if from := p.tok.pos; p.accept("SELECT") {
		if p.fromAhead() {
			st.Select = p.selectStatement(from).(*Select)
		} else {
			p.list(func() { st.Returns = append(st.Returns, p.selectItem()) })
		}
		p.expect(";")
	}
	p.lets = lets
	if p.accept("IF") {
		st.If = p.predicate(true)
		p.expect("THEN")
	}
	st.Writes = p.transactionWrites()
	if st.If != nil {
		if len(st.Writes) == 0 {
			p.fail()
		}
		p.expect("END", "IF")
		p.accept(";")
	}
	p.expect("COMMIT", "TRANSACTION")
	if st.Select == nil && len(st.Returns)+len(st.Writes) == 0 {
		p.refuse(at, "", "Transaction contains no reads or writes")
	}
	return st
}

// fromAhead reports whether FROM comes before the next semicolon.
func (p *parser) fromAhead() bool {
	l := p.lex
	for t := p.tok; t.kind != tokenEnd && t.kind != tokenBad && t.sym != ";"; t = l.next() {
		if t.sym == "FROM" {
			return true
		}
	}
	return false
}

func (p *parser) transactionWrites() (list []Statement) {
	for {
		if p.is("SELECT") || p.is("LET") {
			p.failMsg("the parts of a transaction come in this order: LETs, one SELECT, IF, writes")
		}
		if !p.at("INSERT") && !p.at("UPDATE") && !p.at("DELETE") {
			return list
		}
		list = append(list, p.dataStatement())
		p.expect(";")
	}
}

// predicate reads terms joined by OR, or else by AND.
func (p *parser) predicate(or bool) *Predicate {
	word, term := "AND", p.predicateTerm
	if or {
		word, term = "OR", func() *Predicate { return p.predicate(false) }
	}
	all := &Predicate{Pos: p.tok.pos, Or: or, Terms: []*Predicate{term()}}
	for p.accept(word) {
		all.Terms = append(all.Terms, term())
	}
	if len(all.Terms) == 1 {
		return all.Terms[0]
	}
	return all
}

func (p *parser) predicateTerm() *Predicate {
	p.enter()
	defer p.leave()
	if p.is("(") && p.predicates == 0 {
		p.predicates = p.predicatesAhead()
	}
	if p.predicates > 0 {
		p.predicates--
		p.next()
		inner := p.predicate(true)
		p.expect(")")
		return inner
	}
	x := &Predicate{Pos: p.tok.pos, Left: p.value()}
	op, compares := comparisons[p.tok.sym]
	switch {
	case compares:
		p.next()
		x.Op, x.Value = op, p.value()
	case p.accept("IS"):
		x.Op, x.Not = IsNotNull, !p.accept("NOT")
		p.expect("NULL")
	case p.accept("IN"):
		var r Relation
		p.inList(&r)
		x.Op, x.Value, x.Values = In, r.Value, r.Values
	default:
		p.failWant("a comparison")
	}
	return x
}

// predicatesAhead returns how many parentheses in a row, from tok on, enclose a predicate, and not arithmetic or a tuple.
func (p *parser) predicatesAhead() int {
	l, enclosing := p.lex, 1
	t := l.next()
	for ; t.sym == "("; t = l.next() {
		enclosing++
	}
	for depth, last := enclosing, ""; depth > 0; t = l.next() {
		_, compares := comparisons[t.sym]
		switch {
		case t.kind == tokenEnd, t.kind == tokenBad:
			return 0
		case t.sym == "<" && slices.Contains([]string{"LIST", "SET", "MAP", "TUPLE", "FROZEN", "VECTOR"}, last):
			return 0 // a type hint
		case compares, t.sym == "IS", t.sym == "IN":
			return enclosing
		case t.sym == "(":
			depth++
		case t.sym == ")":
			depth--
			enclosing = min(enclosing, depth)
		}
		last = t.sym
	}
	return 0
}

// atReference reports whether the name of a LET stands at tok, and not that of a function or its keyspace.
func (p *parser) atReference() bool {
	if len(p.lets) == 0 || !isName(p.tok) || !p.lets[nameValue(p.tok)] {
		return false
	}
	l := p.lex
	next := l.next()
	if next.sym == "." {
		l.next()
		next = l.next()
	}
	return next.sym != "("
}

// negatedTail turns the x + y of "c = c - x + y" into x - y, which is what is subtracted from c.
func negatedTail(e Expr) {
	for b, ok := e.(*Binary); ok && (b.Op == '+' || b.Op == '-'); b, ok = b.Left.(*Binary) {
		if b.Op = '+' + '-' - b.Op; b.Parens[0] {
			return
		}
	}
}

func (w *printer) transaction(st *Transaction) {
	w.words("BEGIN TRANSACTION ")
	for _, let := range st.Lets {
		w.words("LET ")
		w.name(let.Name.Name)
		w.words(" = (")
		w.selectStatement(let.Select)
		w.words("); ")
	}
	if st.Select != nil {
		w.selectStatement(st.Select)
		w.words("; ")
	}
	if st.Returns != nil {
		w.words("SELECT ")
		w.selectors(st.Returns)
		w.words("; ")
	}
	if st.If != nil {
		w.words("IF ")
		w.predicate(st.If)
		w.words(" THEN ")
	}
	for _, write := range st.Writes {
		w.statement(write)
		w.words("; ")
	}
	w.when(st.If != nil, "END IF ")
	w.words("COMMIT TRANSACTION")
}

func (w *printer) predicate(x *Predicate) {
	for i, term := range x.Terms {
		w.when(i > 0 && x.Or, " OR ")
		w.when(i > 0 && !x.Or, " AND ")
		w.when(term.Terms != nil, "(")
		w.predicate(term)
		w.when(term.Terms != nil, ")")
	}
	if x.Terms != nil {
		return
	}
	w.expr(x.Left)
	switch {
	case x.Not:
		w.words(" IS NULL")
	case x.Op == IsNotNull:
		w.words(" IS NOT NULL")
	case x.Value != nil:
		w.optional(" "+x.Op.String()+" ", x.Value)
	default:
		w.exprs(" IN (", x.Values, ")")
	}
}
