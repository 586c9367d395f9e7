package syntax

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

func (p *parser) call(at int, name string, args ...*Expr) *Expr {
	return &Expr{Kind: Call, At: at, End: p.last, Text: name, Args: args}
}

func (p *parser) literal(s string) *Expr {
	return &Expr{Kind: String, At: p.last, End: p.last, Text: s}
}

func (p *parser) typed(name, s string) *Expr {
	return &Expr{Kind: Cast, Text: name, Args: []*Expr{p.literal(s)}}
}

func (p *parser) negated(not bool, e *Expr) *Expr {
	if not {
		return p.call(e.At, "NOT", e)
	}
	return e
}

func (p *parser) number(digits string) *Expr {
	return &Expr{Kind: Number, At: p.last, End: p.last, Text: digits}
}

// operand reads a value with the casts, subscripts and field selections after it.
func (p *parser) operand() *Expr {
	defer p.back(p.deeper())
	at := p.token.at
	for e := p.primary(); ; p.deeper() {
		switch e.At, e.End = at, p.last; {
		case p.accept("::"):
			e = p.typeName().cast(e)
		case p.accept("["):
			e = p.subscript(e)
		case p.accept(".", "*"):
			e = &Expr{Kind: Star, Args: []*Expr{e}}
		case p.accept("."):
			e = p.call(at, "FIELD", e, p.literal(p.label()))
		default:
			return e
		}
	}
}

// renamedMarker is a bind parameter that NameMarkers wrote.
var renamedMarker = regexp.MustCompile(`^:p\d+$`)

// acceptColon reads the colon of a slice. In a[1:n], the lexer has taken :n for a bind parameter.
func (p *parser) acceptColon() bool {
	if t := p.token; t.kind == marker && t.text[0] == ':' && !renamedMarker.MatchString(t.text) {
		p.token = token{symbol, ":", t.at, t.at + 1}
	}
	return p.accept(":")
}

// subscript reads [i] or [i:j], after the opening bracket.
func (p *parser) subscript(of *Expr) *Expr {
	e := p.call(of.At, "[:]", of, p.number(strconv.Itoa(math.MinInt32)), p.number(strconv.Itoa(math.MaxInt32)))
	if !p.acceptColon() {
		if e.Args[1] = p.expr(); !p.acceptColon() {
			e.Text, e.Args = "[]", e.Args[:2]
		}
	}
	if e.Text == "[:]" && !p.is("]") {
		e.Args[2] = p.expr()
	}
	p.expect("]")
	return e
}

// element reads an item of IN (…) or ARRAY[…]. A constant and its comma count towards MaxValuesTokens.
func (p *parser) element() *Expr {
	before := p.tokens - 1
	e := p.expr()
	value := e
	if len(e.Args) == 1 && (e.Kind == Cast || e.Kind == Call && e.Text == "-") {
		value = e.Args[0]
	}
	if k := value.Kind; k != Number && k != String && k != Null && k != Marker {
		return e
	}
	if p.inserted, p.tokens = p.inserted+p.tokens-before, before; p.inserted > MaxValuesTokens {
		p.evident = true
		p.failf("the lists of a statement may have at most %d tokens; pass an array as a bind parameter, as in = ANY ($1)",
			MaxValuesTokens)
	}
	return e
}

// array reads the brackets of ARRAY[…].
func (p *parser) array() *Expr {
	defer p.back(p.deeper())
	e := p.call(p.token.at, "ARRAY")
	if p.expect("["); p.is("[") {
		e.Args = list(p, p.array)
	} else if !p.is("]") {
		e.Args = list(p, p.element)
	}
	p.expect("]")
	e.End = p.last
	return e
}

func (p *parser) primary() *Expr {
	switch kind := p.token.kind; {
	case kind == number:
		if strings.Trim(p.token.text, "0123456789.e+-") != "" {
			return p.typed("duration", p.next())
		}
		return &Expr{Kind: Number, Text: p.next()}
	case kind == text:
		return p.literal(p.next())
	case kind == uuid:
		return p.typed("uuid", p.next())
	case kind == blob:
		return p.typed("blob", p.next())
	case kind == marker:
		return p.marker()
	case p.accept("null"):
		return &Expr{Kind: Null}
	case p.is("true"), p.is("false"):
		return p.typed("boolean", p.next())
	case p.isSubquery():
		return &Expr{Kind: Subquery, Text: "value", Query: p.subquery()}
	case p.is("exists", "("):
		p.inExists = p.is("exists", "(", "select")
		return &Expr{Kind: Subquery, Text: p.next(), Query: p.subquery()}
	case p.is("array", "["):
		p.next()
		return p.array()
	case p.is("array", "("):
		return &Expr{Kind: Subquery, Text: p.next(), Query: p.subquery()}
	case p.accept("row", "(", ")"):
		return p.call(0, "ROW")
	case p.is("row", "("):
		p.next()
		return p.call(0, "ROW", enclosed(p, p.expr)...)
	case p.is("("):
		values := enclosed(p, p.expr)
		if len(values) > 1 {
			return p.call(0, "ROW", values...)
		}
		return values[0]
	case p.accept("case"):
		return p.cases()
	case !p.isName():
		p.expected("a value")
	}
	return p.named()
}

func (p *parser) marker() *Expr {
	name, numbered, i := p.token.text[1:], p.token.text[0] == '$', len(p.markers)
	if i > 0 && numbered != p.numbered {
		p.failf("numbered bind parameters ($1) cannot be mixed with other kinds in one statement")
	}
	if p.numbered = numbered; numbered {
		n, _ := strconv.Atoi(name) // the largest int, where it is larger
		i, name = n-1, ""
	}
	if i < 0 || i >= MaxMarkers {
		p.failf("bind parameter numbers must be between 1 and %d", MaxMarkers)
	}
	p.markers = slices.Grow(p.markers, max(0, i+1-len(p.markers)))
	for len(p.markers) <= i {
		p.markers = append(p.markers, name)
	}
	p.next()
	return &Expr{Kind: Marker, Index: i}
}

func (p *parser) cases() *Expr {
	e := p.call(0, "CASE")
	if !p.is("when") {
		e = p.call(0, "CASE OF", p.expr())
	}
	for more := true; more; more = p.is("when") {
		p.expect("when")
		when := p.expr()
		p.expect("then")
		e.Args = append(e.Args, when, p.expr())
	}
	otherwise := &Expr{Kind: Null}
	if p.accept("else") {
		otherwise = p.expr()
	}
	p.expect("end")
	e.Args = append(e.Args, otherwise)
	return e
}

// named reads what begins with a name: a column, a call, or a literal with its type.
func (p *parser) named() *Expr {
	if p.isTypedLiteral() {
		return p.typedLiteral()
	}
	path := []string{p.name()}
	for p.accept(".") {
		if p.accept("*") {
			return &Expr{Kind: Star, Path: path}
		}
		path = append(path, p.label())
	}
	if p.is("(") {
		return p.function(path)
	}
	return &Expr{Kind: Name, Path: path}
}
