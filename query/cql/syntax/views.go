package syntax

// CreateView is CREATE MATERIALIZED VIEW name AS SELECT … PRIMARY KEY (…) [WITH …].
type CreateView struct {
	Pos
	View   CreateTable // its name, key, order and options
	Select Select      // columns, table and WHERE
}

// AlterView is ALTER MATERIALIZED VIEW [IF EXISTS] name WITH options.
type AlterView struct {
	Pos
	View     Name
	IfExists bool
	Options  []Property
}

// DropView is DROP MATERIALIZED VIEW [IF EXISTS] name.
type DropView struct {
	Pos
	View     Name
	IfExists bool
}

// Kind names the statement.
func (*CreateView) Kind() string { return "CREATE MATERIALIZED VIEW" }

// Kind names the statement.
func (*AlterView) Kind() string { return "ALTER MATERIALIZED VIEW" }

// Kind names the statement.
func (*DropView) Kind() string { return "DROP MATERIALIZED VIEW" }

func (*CreateView) statement() {}
func (*AlterView) statement()  {}
func (*DropView) statement()   {}

// createView reads what follows CREATE MATERIALIZED.
func (p *parser) createView(at Pos) Statement {
	p.expect("VIEW")
	st := &CreateView{Pos: at, View: CreateTable{Pos: at, IfNotExists: p.ifNotExists(), Table: p.qualified("a view")}, Select: Select{Pos: at}}
	p.expect("AS", "SELECT")
	if !p.accept("*") {
		p.list(func() { st.Select.Selectors = append(st.Select.Selectors, p.selectItem()) })
	}
	p.expect("FROM")
	st.Select.Table = p.qualified("a table")
	if p.accept("WHERE") {
		st.Select.Where = p.where()
	}
	p.expect("PRIMARY", "KEY")
	p.primaryKey(&st.View)
	p.tableProperties(&st.View)
	return st
}

func (w *printer) createView(st *CreateView) {
	w.when(st.View.IfNotExists, "IF NOT EXISTS ")
	w.qualified(st.View.Table)
	w.words(" AS ")
	w.selectStatement(&st.Select)
	w.words(" ")
	w.primaryKey(&st.View)
	w.tableProperties(&st.View)
}
