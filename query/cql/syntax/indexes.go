package syntax

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// CreateIndex is CREATE [CUSTOM | UNIQUE] INDEX [IF NOT EXISTS] [name] ON table (targets) [USING 'class'] [WITH options].
type CreateIndex struct {
	Pos
	Custom      bool
	Unique      bool
	IfNotExists bool
	Index       Ident // empty without a name
	Table       Name
	Targets     []IndexTarget
	Using       string // "" without
	UsingAt     Pos
	Options     []Property
}

// IndexTarget is a column of an index, or a part of one: keys(m).
type IndexTarget struct {
	Of     string // values, keys, entries, full, or "" for the column alone
	Column Ident
}

// DropIndex is DROP INDEX [IF EXISTS] name.
type DropIndex struct {
	Pos
	Index    Name
	IfExists bool
}

// Kind names the statement.
func (*CreateIndex) Kind() string { return "CREATE INDEX" }

// Kind names the statement.
func (*DropIndex) Kind() string { return "DROP INDEX" }

func (*CreateIndex) statement() {}
func (*DropIndex) statement()   {}

// createIndex reads what follows CREATE [CUSTOM] INDEX.
func (p *parser) createIndex(at Pos, custom bool) Statement {
	st := &CreateIndex{Pos: at, Custom: custom, IfNotExists: p.ifNotExists()}
	if !p.at("ON") {
		st.Index = p.name("an index")
	}
	p.expect("ON")
	st.Table = p.qualified("a table")
	p.expect("(")
	if !p.is(")") {
		p.list(func() { st.Targets = add(p, st.Targets, p.indexTarget()) })
	}
	p.expect(")")
	if p.accept("USING") {
		if st.UsingAt = p.tok.pos; p.tok.kind != tokenString {
			p.failWant("the name of a class, as a string")
		}
		st.Using = stringValue(p.tok.text)
		p.next()
	}
	if p.accept("WITH") {
		st.Options = p.properties()
	}
	return st
}

func (p *parser) indexTarget() (t IndexTarget) {
	if slices.Contains([]string{"VALUES", "KEYS", "ENTRIES", "FULL"}, p.tok.sym) && p.peek().sym == "(" {
		t.Of = strings.ToLower(p.tok.sym)
		p.next()
		p.expect("(")
		defer p.expect(")")
	}
	t.Column = p.name("a column")
	return t
}

func (w *printer) createIndex(st *CreateIndex) {
	w.when(st.IfNotExists, "IF NOT EXISTS ")
	if st.Index.Name != "" {
		w.name(st.Index.Name)
		w.words(" ")
	}
	w.words("ON ")
	w.qualified(st.Table)
	w.words(" (")
	w.join(len(st.Targets), func(i int) {
		t := &st.Targets[i]
		w.when(t.Of != "", t.Of+"(")
		w.name(t.Column.Name)
		w.when(t.Of != "", ")")
	})
	w.words(")")
	if st.Using != "" || st.UsingAt != (Pos{}) {
		w.words(" USING ", types.QuoteString(st.Using))
	}
	w.properties(" WITH ", st.Options)
}
