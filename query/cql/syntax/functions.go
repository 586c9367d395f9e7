package syntax

import "github.com/nodedb/nodedb/vnodes/types"

// Signature names a function or an aggregate.
type Signature struct {
	Aggregate bool
	Name      Name
	Args      []*TypeName // nil: DROP names none
}

func (s *Signature) word() string {
	if s.Aggregate {
		return "AGGREGATE"
	}
	return "FUNCTION"
}

// CreateFunction is CREATE [OR REPLACE] FUNCTION or AGGREGATE.
type CreateFunction struct {
	Pos
	Signature
	Replace, IfNotExists bool

	// Of a function.
	ArgNames     []Ident
	CalledOnNull bool
	Returns      *TypeName
	Language     Ident
	Body         string
	BodyAt       Pos

	// Of an aggregate.
	State, Final Ident // Final is empty without FINALFUNC
	Combine      Ident // empty without COMBINEFUNC
	StateType    *TypeName
	Initial      Expr
}

// DropFunction is DROP FUNCTION or AGGREGATE [IF EXISTS] name [(types)].
type DropFunction struct {
	Pos
	Signature
	IfExists bool
}

// Kind names the statement.
func (st *CreateFunction) Kind() string { return "CREATE " + st.word() }

// Kind names the statement.
func (st *DropFunction) Kind() string { return "DROP " + st.word() }

func (*CreateFunction) statement() {}
func (*DropFunction) statement()   {}

// isAggregate reads FUNCTION or AGGREGATE.
func (p *parser) isAggregate() bool {
	if p.accept("FUNCTION") {
		return false
	}
	p.expect("AGGREGATE")
	return true
}

// argTypes reads types in parentheses; before reads what stands before each.
func (p *parser) argTypes(before func()) []*TypeName {
	list := []*TypeName{}
	p.expect("(")
	if !p.is(")") {
		p.list(func() {
			before()
			list = append(list, p.typeName())
		})
	}
	p.expect(")")
	return list
}

// createFunction reads what follows CREATE [OR REPLACE].
func (p *parser) createFunction(at Pos, replace bool) Statement {
	st := &CreateFunction{Pos: at, Replace: replace}
	st.Aggregate, st.IfNotExists, st.Name = p.isAggregate(), p.ifNotExists(), p.qualified("a name")
	if st.Aggregate {
		p.aggregate(st)
		return st
	}
	st.Args = p.argTypes(func() { st.ArgNames = add(p, st.ArgNames, p.name("an argument")) })
	if st.CalledOnNull = p.accept("CALLED"); !st.CalledOnNull {
		p.expect("RETURNS", "NULL")
	}
	p.expect("ON", "NULL", "INPUT", "RETURNS")
	st.Returns = p.typeName()
	p.expect("LANGUAGE")
	st.Language = p.name("a language")
	p.expect("AS")
	if p.tok.kind != tokenString {
		p.failWant("the body, as a string")
	}
	st.Body, st.BodyAt = stringValue(p.tok.text), p.tok.pos
	p.next()
	return st
}

func (p *parser) aggregate(st *CreateFunction) {
	st.Args = p.argTypes(func() {})
	p.expect("SFUNC")
	st.State = p.name("a function")
	p.expect("STYPE")
	st.StateType = p.typeName()
	combine := func() {
		if st.Combine.Name == "" && p.accept("COMBINEFUNC") {
			st.Combine = p.name("a function")
		}
	}
	combine()
	if p.accept("FINALFUNC") {
		st.Final = p.name("a function")
	}
	combine() // PostgreSQL's manual has it here
	if p.accept("INITCOND") {
		st.Initial = p.value()
	}
}

func (p *parser) dropFunction(at Pos) Statement {
	st := &DropFunction{Pos: at}
	st.Aggregate, st.IfExists, st.Name = p.isAggregate(), p.ifExists(), p.qualified("a name")
	if p.at("(") {
		st.Args = p.argTypes(func() {})
	}
	return st
}

func (w *printer) signature(s *Signature, names []Ident) {
	w.qualified(s.Name)
	w.when(s.Args != nil, "(")
	w.join(len(s.Args), func(i int) {
		if names != nil {
			w.words(types.QuoteName(names[i].Name), " ")
		}
		w.typeName(s.Args[i])
	})
	w.when(s.Args != nil, ")")
}

func (w *printer) createFunction(st *CreateFunction) {
	w.words("CREATE ")
	w.when(st.Replace, "OR REPLACE ")
	w.words(st.word(), " ")
	w.when(st.IfNotExists, "IF NOT EXISTS ")
	w.signature(&st.Signature, st.ArgNames)
	if st.Aggregate {
		w.words(" SFUNC ", types.QuoteName(st.State.Name), " STYPE ", st.StateType.String())
		w.when(st.Combine.Name != "", " COMBINEFUNC "+types.QuoteName(st.Combine.Name))
		w.when(st.Final.Name != "", " FINALFUNC "+types.QuoteName(st.Final.Name))
		w.optional(" INITCOND ", st.Initial)
		return
	}
	w.when(st.CalledOnNull, " CALLED")
	w.when(!st.CalledOnNull, " RETURNS NULL")
	w.words(" ON NULL INPUT RETURNS ", st.Returns.String(), " LANGUAGE ", types.QuoteName(st.Language.Name), " AS ", types.QuoteString(st.Body))
}
