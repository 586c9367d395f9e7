package syntax

// describe reads what follows DESCRIBE.
func (p *parser) describe(at Pos) Statement {
	st := &Describe{Pos: at}
	p.described(st)
	if p.accept("WITH") {
		p.expect("INTERNALS")
		st.Internals = true
	}
	return st
}

// described reads what is to be described.
func (p *parser) described(st *Describe) {
	for _, w := range [...]string{"CLUSTER", "KEYSPACES", "TABLES", "TYPES", "FUNCTIONS", "AGGREGATES", "SCHEMA"} {
		// A table may have the name of an unreserved one of these: DESCRIBE types.x.
		if p.at(w) && p.peek().sym != "." {
			p.next()
			st.What = w
			return
		}
	}
	switch {
	case p.accept("FULL"):
		p.expect("SCHEMA")
		st.What, st.Full = "SCHEMA", true
	case p.at("KEYSPACE"), p.at("ONLY") && p.peek().sym == "KEYSPACE":
		st.Only = p.accept("ONLY")
		p.expect("KEYSPACE")
		st.What = "KEYSPACE"
		if isName(p.tok) {
			st.Name.Pos = p.tok.pos
			st.Name.Name = p.name("a keyspace").Name
		}
	case p.accept("MATERIALIZED"):
		p.expect("VIEW")
		st.What, st.Name = "MATERIALIZED VIEW", p.qualified("a view")
	case p.accept("TABLE"), p.is("COLUMNFAMILY") && p.accept("COLUMNFAMILY"):
		st.What, st.Name = "TABLE", p.qualified("a table")
	case p.accept("INDEX"):
		st.What, st.Name = "INDEX", p.qualified("an index")
	default:
		p.describedByName(st)
	}
}

// describedByName reads TYPE, FUNCTION or AGGREGATE with a name, or a name alone.
func (p *parser) describedByName(st *Describe) {
	for _, w := range [...]string{"TYPE", "FUNCTION", "AGGREGATE"} {
		if p.at(w) && isName(p.peek()) {
			p.next()
			st.What, st.Name = w, p.qualified("a name")
			return
		}
	}
	st.Name = p.qualified("a name")
}

// access reads the statements on roles and permissions, or gives nil.
func (p *parser) access(at Pos) Statement {
	switch {
	case p.accept("GRANT"):
		return p.grant(at, false)
	case p.accept("REVOKE"):
		return p.grant(at, true)
	case p.accept("ATTACH"):
		return p.levelChange(at, "ATTACH")
	case p.accept("DETACH"):
		return p.levelChange(at, "DETACH")
	case p.accept("ADD"):
		if p.at("IDENTITY") {
			return p.unsupported(at, "ADD")
		}
		p.fail()
	case p.accept("LIST"):
		return p.listed(at)
	}
	return nil
}

// unsupported reads a statement that is recognised and otherwise only checked for its tokens and brackets. verb is behind us, the object at tok.
func (p *parser) unsupported(at Pos, verb string) Statement {
	st := &Unsupported{Pos: at, What: p.unsupportedName(verb)}
	if verb == "DROP" {
		st.Absent = p.absent(verb)
	}
	var open []token
	end := p.tok.pos.Offset
	for p.tok.kind != tokenEnd && (p.tok.sym != ";" || len(open) > 0) {
		switch p.tok.sym {
		case "(", "[", "{":
			open = append(open, p.tok)
			if len(open) > p.limits.Depth {
				p.failMsg("nested deeper than the limit of %d levels", p.limits.Depth)
			}
		case ")", "]", "}":
			if len(open) == 0 || closing[open[len(open)-1].sym] != p.tok.sym {
				p.failMsg("unmatched closing bracket")
			}
			open = open[:len(open)-1]
		}
		end = p.tok.pos.Offset + len(p.tok.text)
		p.next()
	}
	if len(open) > 0 {
		last := open[len(open)-1]
		p.failAt(last.pos, last.text, "this bracket is never closed", "")
	}
	st.Text = p.lex.src[at.Offset:end]
	return st
}

// absent reads what a DROP or ALTER names. It doesn't move.
func (p *parser) absent(verb string) *Absent {
	defer p.restore(p.save())
	object := p.tok.sym
	p.next()
	a := &Absent{IfExists: p.ifExists()}
	switch object {
	case "IDENTITY":
		role := p.role()
		a.Name = Name{Pos: role.Pos, Name: role.Name}
	default:
		a.Name = p.qualified("a name")
	}
	if object == "TRIGGER" {
		p.expect("ON")
		table := p.qualified("a table")
		a.Table = &table
	}
	if verb == "DROP" && p.tok.kind != tokenEnd && !p.at(";") {
		p.failWant("end of statement")
	}
	return a
}

var closing = map[string]string{"(": ")", "[": "]", "{": "}"}

// unsupportedName names the statement by its first words. It doesn't move.
func (p *parser) unsupportedName(verb string) string {
	if p.is("GENERATED") {
		return verb + " ROLE"
	}
	return verb + " " + p.tok.sym
}
