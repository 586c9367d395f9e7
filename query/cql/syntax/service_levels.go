package syntax

import "github.com/nodedb/nodedb/vnodes/types"

// ChangeServiceLevel is CREATE, ALTER, DROP, ATTACH or DETACH SERVICE LEVEL.
type ChangeServiceLevel struct {
	Pos
	Verb    string // in capitals
	If      bool   // IF EXISTS, or for CREATE, IF NOT EXISTS
	Level   *Ident // nil for DETACH
	Role    *Ident // of ATTACH and DETACH
	Options []Property
}

// ListServiceLevels is LIST [ALL] [ATTACHED | EFFECTIVE] SERVICE LEVEL[S].
type ListServiceLevels struct {
	Pos
	Attached, Effective bool
	Name                *Ident // with Attached or Effective a role, and otherwise a level; nil: ALL
}

// Kind names the statement.
func (st *ChangeServiceLevel) Kind() string { return st.Verb + " SERVICE LEVEL" }

// Kind names the statement.
func (*ListServiceLevels) Kind() string { return "LIST SERVICE LEVELS" }

func (*ChangeServiceLevel) statement() {}
func (*ListServiceLevels) statement()  {}

// atService reports whether SERVICE LEVEL begins here, in any spelling.
func (p *parser) atService() bool { return p.is("SERVICE") || p.is("SERVICE_LEVEL") }

// service reads SERVICE and a word, with a space or an underscore between them.
func (p *parser) service(word string) {
	if !p.accept("SERVICE_" + word) {
		p.expect("SERVICE", word)
	}
}

func (p *parser) levelName() *Ident {
	if p.tok.kind == tokenString {
		return new(p.role())
	}
	return new(p.name("a service level"))
}

// levelChange reads what follows the verb.
func (p *parser) levelChange(at Pos, verb string) Statement {
	st := &ChangeServiceLevel{Pos: at, Verb: verb}
	p.service("LEVEL")
	switch verb {
	case "CREATE":
		if st.If, st.Level = p.ifNotExists(), p.levelName(); p.accept("WITH") {
			st.Options = p.properties()
		}
	case "ALTER":
		st.If, st.Level = p.ifExists(), p.levelName()
		p.expect("WITH")
		st.Options = p.properties()
	case "DROP":
		st.If, st.Level = p.ifExists(), p.levelName()
	case "ATTACH":
		st.Level = p.levelName()
		p.expect("TO")
		st.Role = new(p.role())
	case "DETACH":
		p.expect("FROM")
		st.Role = new(p.role())
	}
	return st
}

// levelListing reads what follows LIST, or returns nil if that is not about service levels.
func (p *parser) levelListing(at Pos) Statement {
	st := &ListServiceLevels{Pos: at}
	switch next := p.peek().sym; {
	case p.is("ALL") && (next == "ATTACHED" || next == "SERVICE" || next == "SERVICE_LEVELS"):
		p.next()
		st.Attached = p.accept("ATTACHED")
		p.service("LEVELS")
	case p.is("ATTACHED"), p.is("EFFECTIVE"):
		st.Attached, st.Effective = p.is("ATTACHED"), p.is("EFFECTIVE")
		p.next()
		p.service("LEVEL")
		p.expect("OF")
		st.Name = new(p.role())
	case p.atService():
		p.service("LEVEL")
		st.Name = p.levelName()
	default:
		return nil
	}
	return st
}

// timeoutValue reads what follows TIMEOUT.
func (p *parser) timeoutValue() Expr {
	if p.atMarker() {
		return p.marker()
	}
	if p.tok.kind != tokenDuration {
		p.failWant("a duration such as 500ms")
	}
	return p.constant()
}

// usingTimeout reads the USING TIMEOUT of a SELECT or a TRUNCATE, or returns nil.
func (p *parser) usingTimeout() Expr {
	if !p.is("USING") {
		return nil
	}
	p.expect("USING", "TIMEOUT")
	return p.timeoutValue()
}

func (w *printer) changeServiceLevel(st *ChangeServiceLevel) {
	w.words(st.Kind())
	w.when(st.If && st.Verb == "CREATE", " IF NOT EXISTS")
	w.when(st.If && st.Verb != "CREATE", " IF EXISTS")
	if st.Level != nil {
		w.words(" ", types.QuoteString(st.Level.Name))
	}
	if st.Role != nil {
		w.words(toOrFrom(st.Level == nil), types.QuoteString(st.Role.Name))
	}
	w.properties(" WITH ", st.Options)
}

func (w *printer) listServiceLevels(st *ListServiceLevels) {
	w.words("LIST")
	w.when(st.Name == nil, " ALL")
	w.when(st.Attached, " ATTACHED")
	w.when(st.Effective, " EFFECTIVE")
	if st.Name == nil {
		w.words(" SERVICE LEVELS")
		return
	}
	w.words(" SERVICE LEVEL ")
	w.when(st.Attached || st.Effective, "OF ")
	w.words(types.QuoteString(st.Name.Name))
}
