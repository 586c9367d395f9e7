package syntax

import "strconv"

// create reads what follows CREATE.
func (p *parser) create(at Pos) Statement {
	switch {
	case p.accept("KEYSPACE"):
		st := &CreateKeyspace{Pos: at, IfNotExists: p.ifNotExists()}
		st.NameAt, st.Name = p.tok.pos, p.name("a keyspace").Name
		if p.accept("WITH") {
			st.Options = p.properties()
		}
		return st
	case p.accept("TABLE"), p.is("COLUMNFAMILY") && p.accept("COLUMNFAMILY"):
		return p.createTable(at)
	case p.accept("TYPE"):
		return p.createType(at)
	case p.accept("INDEX"):
		return p.createIndex(at, false)
	case p.accept("UNIQUE"):
		p.expect("INDEX")
		st := p.createIndex(at, false).(*CreateIndex)
		st.Unique = true
		return st
	case p.accept("CUSTOM"):
		p.expect("INDEX")
		return p.createIndex(at, true)
	case p.is("OR"):
		p.expect("OR", "REPLACE")
		return p.createFunction(at, true)
	case p.accept("MATERIALIZED"):
		return p.createView(at)
	case p.at("FUNCTION"), p.at("AGGREGATE"):
		return p.createFunction(at, false)
	}
	if st := p.roleStatement(at, "CREATE"); st != nil {
		return st
	}
	for _, w := range [...]string{"TRIGGER", "GENERATED"} {
		if p.at(w) {
			return p.unsupported(at, "CREATE")
		}
	}
	p.fail()
	return nil
}

// createTable reads what follows CREATE TABLE.
func (p *parser) createTable(at Pos) Statement {
	st := &CreateTable{Pos: at, IfNotExists: p.ifNotExists(), Table: p.qualified("a table")}
	if p.is("LIKE") {
		p.next()
		st.Like = new(p.qualified("a table"))
		if p.accept("WITH") {
			st.Options = p.tableOptions()
		}
		return st
	}
	p.expect("(")
	p.looseList(func() { p.tableItem(st) })
	p.expect(")")
	p.tableProperties(st)
	if st.PartitionKey == nil && !st.IsSeries() {
		p.refuse(st.Table.Pos, st.Table.Name, "No PRIMARY KEY specified for table '%s' (exactly one required)", st.Table.Name)
	}
	return st
}

// IsSeries reports whether the statement has the series option. Without a key, it creates a log table.
func (st *CreateTable) IsSeries() bool {
	for _, option := range st.Options {
		if option.Name == "series" {
			return true
		}
	}
	return false
}

// tableItem reads one column, or PRIMARY KEY (…).
func (p *parser) tableItem(st *CreateTable) {
	if p.at("PRIMARY") {
		p.onlyKey(st)
		p.expect("PRIMARY", "KEY")
		p.primaryKey(st)
		return
	}
	if u, ok := p.uniqueConstraint(); ok {
		st.Unique = add(p, st.Unique, u)
		return
	}
	c := p.columnDef()
	if p.accept("STATIC") {
		c.Static = true
	}
	c.Declaration = p.declaration()
	c.Mask, c.Checks = p.mask(), p.checks(c.Name.Name)
	p.uniqueColumn(st, c.Name)
	if p.at("PRIMARY") {
		p.onlyKey(st)
		p.expect("PRIMARY", "KEY")
		st.PartitionKey = []Ident{c.Name}
		c.Checks = append(c.Checks, p.checks(c.Name.Name)...)
	}
	st.Columns = add(p, st.Columns, c)
}

func (p *parser) onlyKey(st *CreateTable) {
	if st.PartitionKey != nil {
		p.refuse(p.tok.pos, p.tok.text, "Multiple PRIMARY KEY specified for table '%s' (exactly one required); a key of several columns is written PRIMARY KEY (a, b)", st.Table.Name)
	}
}

// primaryKey reads (k, c, …) or ((k1, k2), c, …).
func (p *parser) primaryKey(st *CreateTable) {
	p.expect("(")
	if p.is("(") {
		st.PartitionKey = p.names("a column")
	} else {
		st.PartitionKey = []Ident{p.name("a column")}
	}
	for p.accept(",") {
		st.Clustering = add(p, st.Clustering, p.name("a column"))
	}
	p.expect(")")
}

// columnDef reads a column or field and its type.
func (p *parser) columnDef() ColumnDef {
	return ColumnDef{Name: p.name("a column"), Type: p.typeName()}
}

// mask reads MASKED WITH f(…) or MASKED WITH DEFAULT, if it comes.
func (p *parser) mask() Expr {
	if !p.accept("MASKED") {
		return nil
	}
	p.expect("WITH")
	at := p.tok.pos
	if p.is("DEFAULT") && p.peek().sym != "(" {
		p.next()
		return &Constant{Pos: at, Type: Null, Text: "null"}
	}
	e := p.value()
	if _, ok := e.(*Call); !ok {
		p.failAt(at, e.String(), "a mask must be a function call", "")
	}
	return e
}

// tableProperties reads WITH and its terms, if it comes.
func (p *parser) tableProperties(st *CreateTable) {
	for more := p.accept("WITH"); more; more = p.accept("AND") {
		p.tableProperty(st)
	}
}

// tableProperty reads one term of CREATE TABLE … WITH.
func (p *parser) tableProperty(st *CreateTable) {
	switch {
	case p.at("COMPACT") && p.peek().sym == "STORAGE":
		p.expect("COMPACT", "STORAGE")
		st.CompactStorage = true
	case p.at("CLUSTERING") && p.peek().sym == "ORDER":
		p.expect("CLUSTERING", "ORDER", "BY", "(")
		p.list(func() { st.Order = add(p, st.Order, p.ordering(false)) })
		p.expect(")")
	default:
		st.Options = p.tableOption(st.Options)
	}
}

// properties reads options joined by AND.
func (p *parser) properties() []Property {
	props := []Property{p.property(nil)}
	for p.accept("AND") {
		props = append(props, p.property(props))
	}
	return props
}

// MaxOptions bounds the options of one statement. There are fewer than 30 kinds, and none may be given twice.
const MaxOptions = 256

// property reads name = constant, word or map; seen are those read before.
func (p *parser) property(seen []Property) Property {
	name := p.optionName(seen)
	p.expect("=")
	pr := Property{Pos: name.Pos, Name: name.Name}
	p.propertyValue(&pr)
	return pr
}

// optionName reads the name of an option that is not among those read before.
func (p *parser) optionName(seen []Property) Ident {
	name := p.name("an option")
	if len(seen) == MaxOptions {
		p.failAt(name.Pos, name.Name, "more options than the limit of "+strconv.Itoa(MaxOptions), "")
	}
	for _, s := range seen {
		if s.Name == name.Name {
			p.failAt(name.Pos, name.Name, "Multiple definitions for property '"+name.Name+"'", "")
		}
	}
	return name
}

func (p *parser) propertyValue(pr *Property) {
	if p.at("{") {
		pr.IsMap, pr.Map = true, p.propertyMap()
		return
	}
	pr.Quoted = p.tok.kind == tokenString
	pr.Text = p.propertyText()
}

// propertyText reads a constant, or a bare word such as NONE.
func (p *parser) propertyText() string {
	sign := ""
	if p.is("-") {
		p.next()
		sign = "-"
	}
	if p.tok.kind == tokenWord && !p.tok.reserved && sign == "" {
		text := p.tok.text
		p.next()
		return text
	}
	if p.atMarker() {
		p.failMsg("bind markers are not allowed in schema statements")
	}
	c := p.constant()
	if c == nil || sign != "" && !isNumber(c) {
		p.failWant("a constant")
	}
	return sign + c.Text
}

func (p *parser) propertyMap() []Pair {
	var pairs []Pair
	p.expect("{")
	if p.accept("}") {
		return pairs
	}
	seen := make(map[string]bool)
	p.list(func() {
		key := p.tok
		pair := Pair{Key: p.propertyText()}
		if seen[pair.Key] {
			p.failAt(key.pos, key.text, "the key is given twice", "")
		}
		seen[pair.Key] = true
		p.expect(":")
		pair.Value = p.propertyText()
		pairs = append(pairs, pair)
	})
	p.expect("}")
	return pairs
}

// reservedTypes can't name a user type unless quoted: Cassandra keeps them for types to come.
var reservedTypes = map[string]bool{
	"byte": true, "complex": true, "enum": true, "interval": true, "macaddr": true, "bitstring": true,
}

// userType reads the name of a user type.
func (p *parser) userType() Name {
	at := p.tok
	n := p.qualified("a type")
	if n.Keyspace == "" && at.kind == tokenWord && (reservedTypes[n.Name] || isNativeType[at.sym]) {
		p.failAt(at.pos, at.text, "a user type can't have the name of a built-in or reserved type", "")
	}
	return n
}

// createType reads what follows CREATE TYPE.
func (p *parser) createType(at Pos) Statement {
	st := &CreateType{Pos: at, IfNotExists: p.ifNotExists(), Type: p.userType()}
	p.expect("(")
	p.looseList(func() { st.Fields = add(p, st.Fields, p.columnDef()) })
	p.expect(")")
	return st
}

// alter reads what follows ALTER.
func (p *parser) alter(at Pos) Statement {
	switch {
	case p.accept("KEYSPACE"):
		st := &AlterKeyspace{Pos: at, IfExists: p.ifExists()}
		st.NameAt, st.Name = p.tok.pos, p.name("a keyspace").Name
		p.expect("WITH")
		st.Options = p.properties()
		return st
	case p.accept("TABLE"), p.is("COLUMNFAMILY") && p.accept("COLUMNFAMILY"):
		st := &AlterTable{Pos: at, IfExists: p.ifExists(), Table: p.qualified("a table")}
		p.alterTable(st)
		return st
	case p.accept("TYPE"):
		st := &AlterType{Pos: at, IfExists: p.ifExists(), Type: p.qualified("a type")}
		p.alterType(st)
		return st
	}
	if st := p.roleStatement(at, "ALTER"); st != nil {
		return st
	}
	if p.accept("MATERIALIZED") {
		p.expect("VIEW")
		st := &AlterView{Pos: at, IfExists: p.ifExists(), View: p.qualified("a view")}
		p.expect("WITH")
		st.Options = p.tableOptions()
		return st
	}
	p.fail()
	return nil
}

// alterTable reads the action of ALTER TABLE.
func (p *parser) alterTable(st *AlterTable) {
	switch {
	case p.accept("ADD"):
		st.AddIfNotExists = p.ifNotExists()
		p.maybeBracketed(func() {
			c := p.columnDef()
			c.Static = p.accept("STATIC")
			c.Declaration = p.declaration()
			c.Mask, c.Checks = p.mask(), p.checks(c.Name.Name)
			st.Add = add(p, st.Add, c)
		})
	case p.accept("DROP", "COMPACT", "STORAGE"):
		st.DropCompact = true
	case p.accept("DROP"):
		st.DropIfExists = p.ifExists()
		p.maybeBracketed(func() { st.Drop = add(p, st.Drop, p.name("a column")) })
		if p.accept("USING") {
			p.expect("TIMESTAMP")
			st.DropTimestamp = p.number("a timestamp in microseconds")
		}
	case p.accept("RENAME"):
		st.RenameIfExists = p.ifExists()
		st.Rename = p.renames()
	case p.accept("ALTER"):
		p.alterColumn(st)
	case p.accept("SPLIT"):
		p.expect("AT")
		p.expect("VALUES")
		p.list(func() {
			var key []Expr
			p.expect("(")
			p.list(func() { key = append(key, p.value()) })
			p.expect(")")
			st.SplitAt = append(st.SplitAt, key)
		})
	case p.accept("WITH"):
		st.Options = p.tableOptions()
	case p.acceptWord("ADVANCE"):
		if st.AdvanceSequences = p.acceptWord("SEQUENCES"); !st.AdvanceSequences {
			p.failWant("SEQUENCES")
		}
	case p.is("SET") && p.peek().sym == "(":
		p.next()
		st.Options = p.parameters(nil, AsParameter)
	case p.peek().sym == "(" && p.acceptWord("RESET"):
		st.Options = p.parameters(nil, AsReset)
	default:
		p.fail()
	}
}

// alterColumn reads what follows ALTER TABLE t ALTER.
func (p *parser) alterColumn(st *AlterTable) {
	st.AlterIfExists = p.ifExists()
	st.Alter = &ColumnDef{Name: p.name("a column")}
	switch {
	case p.accept("TYPE"):
		st.Alter.Type = p.typeName()
	case p.accept("DROP"):
		if st.DropChecks = p.isCheck(); st.DropChecks {
			p.next()
			return
		}
		p.expect("MASKED")
		st.DropMask = true
	case p.isCheck():
		st.Alter.Checks = p.checks(st.Alter.Name.Name)
	default:
		st.Alter.Mask = p.mask()
		if st.Alter.Mask == nil {
			p.fail()
		}
	}
}

// alterType reads the action of ALTER TYPE.
func (p *parser) alterType(st *AlterType) {
	switch {
	case p.accept("ADD"):
		st.AddIfNotExists = p.ifNotExists()
		st.Add = []ColumnDef{p.columnDef()}
	case p.accept("RENAME"):
		st.RenameIfExists = p.ifExists()
		st.Rename = p.renames()
	case p.accept("ALTER"):
		c := ColumnDef{Name: p.name("a field")}
		p.expect("TYPE")
		c.Type = p.typeName()
		st.Alter = &c
	default:
		p.fail()
	}
}

// maybeBracketed reads one item, or several in parentheses.
func (p *parser) maybeBracketed(item func()) {
	if !p.accept("(") {
		item()
		return
	}
	p.list(item)
	p.expect(")")
}

// renames reads a TO b AND c TO d.
func (p *parser) renames() []Rename {
	var rs []Rename
	for {
		r := Rename{From: p.name("a name")}
		p.expect("TO")
		r.To = p.name("a name")
		rs = add(p, rs, r)
		if !p.accept("AND") {
			return rs
		}
	}
}

// drop reads what follows DROP.
func (p *parser) drop(at Pos) Statement {
	switch {
	case p.accept("KEYSPACE"):
		st := &DropKeyspace{Pos: at, IfExists: p.ifExists()}
		st.NameAt, st.Name = p.tok.pos, p.name("a keyspace").Name
		return st
	case p.accept("TABLE"), p.is("COLUMNFAMILY") && p.accept("COLUMNFAMILY"):
		return &DropTable{Pos: at, IfExists: p.ifExists(), Table: p.qualified("a table")}
	case p.accept("TYPE"):
		return &DropType{Pos: at, IfExists: p.ifExists(), Type: p.qualified("a type")}
	case p.accept("INDEX"):
		return &DropIndex{Pos: at, IfExists: p.ifExists(), Index: p.qualified("an index")}
	case p.accept("MATERIALIZED"):
		p.expect("VIEW")
		return &DropView{Pos: at, IfExists: p.ifExists(), View: p.qualified("a view")}
	case p.at("FUNCTION"), p.at("AGGREGATE"):
		return p.dropFunction(at)
	}
	if st := p.roleStatement(at, "DROP"); st != nil {
		return st
	}
	for _, w := range [...]string{"TRIGGER", "IDENTITY"} {
		if p.at(w) {
			return p.unsupported(at, "DROP")
		}
	}
	p.fail()
	return nil
}
