package syntax

import "strings"

// parseStatement reads any statement.
func (p *parser) parseStatement() Statement {
	at := p.tok.pos
	if st := p.dataStatement(); st != nil {
		return st
	}
	switch {
	case p.accept("USE"):
		n := p.name("a keyspace")
		return &Use{Pos: at, Keyspace: n.Name, NameAt: n.Pos}
	case p.accept("TRUNCATE"):
		if !p.accept("TABLE") {
			p.accept("COLUMNFAMILY")
		}
		return &Truncate{Pos: at, Table: p.qualified("a table"), Timeout: p.usingTimeout()}
	case p.accept("BEGIN"):
		if p.accept("TRANSACTION") {
			return p.transaction(at)
		}
		return p.batch(at)
	case p.accept("CREATE"):
		return p.create(at)
	case p.accept("ALTER"):
		return p.alter(at)
	case p.accept("DROP"):
		return p.drop(at)
	case p.accept("DESCRIBE"), p.is("DESC") && p.accept("DESC"):
		return p.describe(at)
	}
	if st := p.access(at); st != nil {
		return st
	}
	p.nWanted = 0
	if p.tok.kind == tokenEnd {
		p.failAt(at, "", "empty statement", "")
	}
	for _, w := range [...]string{"SELECT", "INSERT", "UPDATE", "DELETE", "BEGIN", "CREATE", "ALTER", "DROP", "TRUNCATE", "USE", "DESCRIBE"} {
		p.expected(w)
	}
	p.fail()
	return nil
}

// dataStatement reads SELECT, INSERT, UPDATE or DELETE, or gives nil.
func (p *parser) dataStatement() Statement {
	at := p.tok.pos
	switch {
	case p.accept("SELECT"):
		return p.selectStatement(at)
	case p.accept("INSERT"):
		return p.insert(at)
	case p.accept("UPDATE"):
		return p.update(at)
	case p.accept("DELETE"):
		return p.delete(at)
	}
	return nil
}

// insert reads INSERT INTO ….
func (p *parser) insert(at Pos) Statement {
	st := &Insert{Pos: at}
	p.expect("INTO")
	st.Table = p.qualified("a table")
	if p.at("JSON") && !p.is("(") {
		p.insertJSON(st)
	} else {
		p.insertValues(st)
	}
	st.IfNotExists = p.ifNotExists()
	p.using(&st.Using, true)
	return st
}

func (p *parser) insertJSON(st *Insert) {
	p.expect("JSON")
	switch {
	case p.atMarker():
		st.JSON = p.marker()
	case p.tok.kind == tokenString:
		st.JSON = p.constant()
	default:
		p.failWant("a JSON document in quotes")
	}
	if p.accept("DEFAULT") {
		st.DefaultUnset = p.accept("UNSET")
		if !st.DefaultUnset {
			p.expect("NULL")
		}
	}
}

func (p *parser) insertValues(st *Insert) {
	st.Columns = p.names("a column")
	p.expect("VALUES")
	if p.is("(") && p.peek().sym == ")" {
		p.next()
		p.failWant("a value")
	}
	st.ValuesAt = p.tok.pos
	st.Values = p.elements("(", ")", inValue)
}

// using reads USING TIMESTAMP x AND TTL y, if it comes, in any order. The last one of a kind counts.
func (p *parser) using(u *Using, ttl bool) {
	if !p.accept("USING") {
		return
	}
	for {
		switch {
		case p.accept("TIMESTAMP"):
			u.Timestamp = p.number("a timestamp in microseconds")
		case u.Timeout == nil && p.is("TIMEOUT"):
			p.next()
			u.Timeout = p.timeoutValue()
		case ttl && p.accept("TTL"):
			u.TTL = p.number("a TTL in seconds")
		case ttl && strings.EqualFold(p.tok.text, "UPSERT"): // Cassandra's errors don't list it
			p.next()
			u.Upsert = true
		default:
			if !ttl && p.is("TTL") {
				p.failMsg("TTL can't be given here, only TIMESTAMP")
			}
			p.fail()
		}
		if !p.accept("AND") {
			return
		}
	}
}

// number reads an integer or a marker.
func (p *parser) number(what string) Expr {
	if p.atMarker() {
		return p.marker()
	}
	at := p.tok.pos
	sign := ""
	if p.is("-") {
		p.next()
		sign = "-"
	}
	if p.tok.kind != tokenInteger {
		p.failWant(what)
	}
	c := p.constant()
	c.Pos, c.Text = at, sign+c.Text
	return c
}

// update reads UPDATE ….
func (p *parser) update(at Pos) Statement {
	st := &Update{Pos: at, Table: p.qualified("a table")}
	p.using(&st.Using, true)
	p.expect("SET")
	p.list(func() { st.Set = add(p, st.Set, p.assignment()) })
	p.compatible(st.Set)
	p.expect("WHERE")
	st.Where = p.where()
	if p.accept("IF") {
		st.IfExists, st.If = p.conditions()
	}
	return st
}

// compatible refuses to set a column as a whole beside anything else that is done to it, and a field twice.
func (p *parser) compatible(set []Assignment) {
	if len(set) < 2 {
		return
	}
	whole, seen, fields := map[string]bool{}, map[string]bool{}, map[[2]string]bool{}
	for i := range set {
		a := &set[i]
		name, field := a.Column.Name, [2]string{}
		if a.Field != nil {
			field = [2]string{name, a.Field.Name}
		}
		all := a.Op == Assign && a.Key == nil && a.Field == nil
		if whole[name] || all && seen[name] || a.Field != nil && fields[field] {
			p.failAt(a.Column.Pos, "", "Multiple incompatible setting of column "+name, "")
		}
		whole[name], seen[name], fields[field] = all, true, true
	}
}

// assignment reads one term of SET.
func (p *parser) assignment() Assignment {
	a := Assignment{Pos: p.tok.pos, Column: p.name("a column")}
	switch {
	case p.accept("["):
		a.Key = p.value()
		p.expect("]", "=")
		a.Value = p.value()
	case p.accept("."):
		f := p.name("a field")
		a.Field = &f
		p.expect("=")
		a.Value = p.value()
	case p.accept("+="):
		a.Op, a.Value = Append, p.value()
	case p.accept("-="):
		a.Op, a.Value = Subtract, p.value()
	default:
		p.expect("=")
		p.assigned(&a)
	}
	return a
}

// assigned reads the right side of c = …: c + v, c - v, v + c or v.
func (p *parser) assigned(a *Assignment) {
	next := p.peek()
	if isName(p.tok) && next.sym != "(" && next.sym != "." {
		if next.sym != "+" && next.sym != "-" {
			p.failMsg("a value is expected here, not a name; put strings in 'single quotes'")
		}
		p.sameColumn(a)
		a.Op = Append
		if p.is("-") {
			a.Op = Subtract
		}
		p.next()
		if a.Value = p.value(); p.lets != nil && a.Op == Subtract {
			negatedTail(a.Value)
		}
		return
	}
	a.Value = p.sum(inSet)
	if p.is("-") {
		p.failMsg("only %s = value + %s or %s = %s - value "+
			"is allowed here", a.Column.Name, a.Column.Name, a.Column.Name, a.Column.Name)
	}
	if p.accept("+") {
		p.sameColumn(a)
		a.Op = Prepend
	}
}

// sameColumn reads the assignment's own column again.
func (p *parser) sameColumn(a *Assignment) {
	if nameValue(p.tok) != a.Column.Name {
		p.failMsg("only the column being set, %s, is allowed here", a.Column.Name)
	}
	p.next()
}

// delete reads DELETE ….
func (p *parser) delete(at Pos) Statement {
	st := &Delete{Pos: at}
	if !p.at("FROM") {
		p.list(func() { st.Targets = add(p, st.Targets, p.deleteTarget()) })
	}
	p.expect("FROM")
	st.Table = p.qualified("a table")
	p.using(&st.Using, false)
	p.expect("WHERE")
	st.Where = p.where()
	if p.accept("IF") {
		st.IfExists, st.If = p.conditions()
	}
	return st
}

func (p *parser) deleteTarget() DeleteTarget {
	t := DeleteTarget{Pos: p.tok.pos}
	if p.is("*") {
		p.failMsg("DELETE does not accept *: omit it to delete whole rows")
	}
	t.Column = p.name("a column")
	switch {
	case p.accept("["):
		t.Key = p.value()
		p.expect("]")
	case p.accept("."):
		f := p.name("a field")
		t.Field = &f
	}
	return t
}

// batch reads what follows BEGIN.
func (p *parser) batch(at Pos) Statement {
	st := &Batch{Pos: at}
	switch {
	case p.accept("UNLOGGED"):
		st.Type = Unlogged
	case p.accept("COUNTER"):
		st.Type = CounterBatch
	}
	p.expect("BATCH")
	p.using(&st.Using, true)
	for !p.at("APPLY") {
		if p.is("SELECT") {
			p.failMsg("only INSERT, UPDATE and DELETE statements are allowed in a batch")
		}
		if p.tok.kind == tokenEnd {
			p.fail()
		}
		inner := p.dataStatement()
		if inner == nil {
			p.fail()
		}
		st.Statements = append(st.Statements, inner)
		p.accept(";")
	}
	p.expect("APPLY", "BATCH")
	return st
}

// selectStatement reads what follows SELECT.
func (p *parser) selectStatement(at Pos) Statement {
	st := &Select{Pos: at}
	// json and distinct may be columns too: SELECT json FROM t, SELECT distinct, a FROM t.
	if p.is("JSON") && p.selectsAhead() {
		p.next()
		st.JSON = true
	}
	if p.is("DISTINCT") && p.selectsAhead() {
		p.next()
		st.Distinct = true
	}
	if p.is("*") {
		p.next()
	} else {
		p.list(func() { st.Selectors = append(st.Selectors, p.selectItem()) })
	}
	p.expect("FROM")
	st.Table = p.qualified("a table")
	p.systemTime(st)
	if p.accept("WHERE") {
		st.Where = p.where()
	}
	if p.accept("GROUP") {
		p.expect("BY")
		p.list(func() { st.GroupBy = append(st.GroupBy, p.selector()) })
	}
	p.selectTail(st)
	return st
}

// systemTime reads AS OF SYSTEM TIME or FOR SYSTEM_TIME, if one comes.
func (p *parser) systemTime(st *Select) {
	switch l := p.lex; {
	case p.is("AS") && l.next().sym == "OF":
		p.expect("AS", "OF", "SYSTEM", "TIME")
		st.AsOf = p.value()
	case p.is("FOR") && l.next().sym == "SYSTEM_TIME":
		p.expect("FOR", "SYSTEM_TIME")
		if st.Versions = !p.accept("AS"); !st.Versions {
			p.expect("OF")
			st.AsOf = p.value()
		} else if !p.accept("ALL") {
			p.expect("BETWEEN")
			st.Since = p.value()
			p.expect("AND")
			st.AsOf = p.value()
		}
	}
}

// orderBy reads the list of ORDER BY. As in Cassandra, a column that is named again keeps its first position, and gets
// its last direction.
func (p *parser) orderBy() (list []Ordering) {
	positions := map[string]int{}
	p.list(func() {
		o := p.ordering(true)
		if i, named := positions[o.Column.Name]; named && o.ANN == nil && list[i].ANN == nil {
			list[i] = o
			return
		}
		positions[o.Column.Name] = len(list)
		list = add(p, list, o)
	})
	return list
}

// selectTail reads what comes behind GROUP BY.
func (p *parser) selectTail(st *Select) {
	if p.accept("ORDER") {
		p.expect("BY")
		st.OrderBy = p.orderBy()
	}
	if p.accept("PER") {
		p.expect("PARTITION", "LIMIT")
		st.PerPartitionLimit = p.number("a limit")
	}
	if p.accept("LIMIT") {
		st.Limit = p.number("a limit")
	}
	if p.accept("ALLOW") {
		p.expect("FILTERING")
		st.AllowFiltering = true
	}
	if strings.EqualFold(p.tok.text, "BYPASS") && strings.EqualFold(p.peek().text, "CACHE") { // ScyllaDB's hint; it changes no result
		p.next()
		p.next()
	}
	st.Timeout = p.usingTimeout()
	if p.accept("WITH") {
		st.Options = p.properties()
	}
}

// selectsAhead says whether the word at tok, which may also be a column, is followed by what is selected.
func (p *parser) selectsAhead() bool {
	l := p.lex
	t := l.next()
	if t.sym == "*" {
		// json * FROM, not json * 2.
		return l.next().sym == "FROM"
	}
	return t.sym == "TOKEN" || t.sym == "-" || t.sym == "[" || startsOperand(t)
}

func (p *parser) selectItem() Selector {
	s := Selector{Expr: p.selector()}
	if p.accept("AS") {
		s.Alias = p.name("an alias").Name
	}
	return s
}

// ordering reads one term of ORDER BY.
func (p *parser) ordering(ann bool) Ordering {
	o := Ordering{Column: p.name("a column")}
	if ann && p.accept("ANN") {
		p.expect("OF")
		o.ANN = p.value()
	}
	if o.Desc = p.accept("DESC"); !o.Desc {
		p.accept("ASC")
	}
	return o
}
