package syntax

import (
	"cmp"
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

func (p *parser) expr() *Expr {
	return p.chain("or", func() *Expr { return p.chain("and", p.predicate) })
}

func (p *parser) chain(op string, operand func() *Expr) *Expr {
	args := []*Expr{operand()}
	for p.accept(op) {
		args = append(args, operand())
	}
	if len(args) == 1 {
		return args[0]
	}
	return p.call(args[0].At, strings.ToUpper(op), args...)
}

func (p *parser) predicate() *Expr {
	defer p.back(p.deeper())
	if at := p.token.at; p.accept("not") {
		return p.call(at, "NOT", p.predicate())
	}
	e := p.comparison(p.arithmetic(0))
	if !p.accept("is") {
		return e
	}
	switch not := p.accept("not"); {
	case p.accept("distinct", "from"):
		return p.negated(!not, p.call(e.At, "SAME", e, p.arithmetic(0)))
	case p.is("true"), p.is("false"):
		return p.negated(not, p.call(e.At, "SAME", e, p.operand()))
	default:
		p.expect("null")
		return p.negated(not, p.call(e.At, "IS NULL", e))
	}
}

var opposites = map[string]string{"=": "<>", "<>": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}

func (p *parser) withAny(e *Expr, op string) *Expr {
	q := p.subquery()
	return &Expr{Kind: Subquery, At: e.At, End: p.last, Text: op, Args: []*Expr{e}, Query: q}
}

func (p *parser) comparison(e *Expr) *Expr {
	spelled := p.accept("operator", "(", "pg_catalog", ".") // as psql writes them
	op := strings.Replace(p.oneOf("=", "<>", "!=", "<", "<=", ">", ">=", "~", "~*", "!~", "!~*"), "!=", "<>", 1)
	if spelled {
		p.expect(")")
	}
	switch {
	case op == "":
		not := p.accept("not")
		made := p.membership(e)
		if made == e && not {
			p.expected("IN, BETWEEN or LIKE")
		}
		return p.negated(not, made)
	case strings.Contains(op, "~"):
		return p.negated(op[0] == '!', p.call(e.At, "regexp_like", e, p.arithmetic(0), p.literal(strings.Repeat("i", strings.Count(op, "*")))))
	case p.is("any", "("), p.is("some", "("):
		if p.next(); op == "=" && !p.isSubquery() {
			return p.call(e.At, "CONTAINS", p.operand(), e)
		}
		return p.withAny(e, op)
	case p.is("all", "("):
		p.next()
		return p.negated(true, p.withAny(e, opposites[op]))
	}
	return p.call(e.At, op, e, p.arithmetic(0))
}

func (p *parser) membership(e *Expr) *Expr {
	switch op := p.oneOf("in", "between", "like", "ilike", "contains"); {
	case op == "":
		return e
	case op == "in" && p.isSubquery():
		return p.withAny(e, "=")
	case op == "in" && p.token.kind == marker:
		return p.call(e.At, "CONTAINS", p.operand(), e)
	case op == "in":
		return p.call(e.At, "IN", append([]*Expr{e}, enclosed(p, p.expr)...)...)
	case op == "between":
		low := p.arithmetic(0)
		p.expect("and")
		return p.call(e.At, "BETWEEN", e, low, p.arithmetic(0))
	case op == "contains" && p.accept("key"):
		return p.call(e.At, "CONTAINS KEY", e, p.arithmetic(0))
	case op == "contains":
		return p.call(e.At, "CONTAINS", e, p.arithmetic(0))
	default:
		pattern, escape := p.arithmetic(0), p.literal(`\`)
		if p.accept("escape") {
			escape = p.operand()
		}
		return p.call(e.At, op, e, pattern, escape)
	}
}

// precedence has the operators that bind least first.
var precedence = [][]string{{"||"}, {"+", "-"}, {"*", "/", "%"}}

func (p *parser) arithmetic(level int) *Expr {
	if level == len(precedence) {
		return p.operand()
	}
	defer p.back(p.depth)
	e := p.arithmetic(level + 1)
	for op := p.oneOf(precedence[level]...); op != ""; op = p.oneOf(precedence[level]...) {
		p.deeper()
		e = p.call(e.At, op, e, p.arithmetic(level+1))
	}
	return e
}

func (p *parser) operand() *Expr {
	defer p.back(p.deeper())
	at := p.token.at
	if p.oneOf("-", "+") == "-" {
		e := p.operand()
		if e.Kind != Number || e.Text[0] == '-' {
			return p.call(at, "-", e)
		}
		e.At, e.Text = at, "-"+e.Text
		return e
	}
	for e := p.primary(); ; p.deeper() {
		switch e.At, e.End = at, p.last; {
		case p.accept("::"):
			e = p.cast(e)
		case p.accept("["):
			e = p.call(at, "[]", e, p.expr())
			p.expect("]")
		case p.accept("collate", "pg_catalog", ".", "default"):
		default:
			return e
		}
	}
}

func (p *parser) cast(of *Expr) *Expr {
	p.accept("pg_catalog", ".")
	e := &Expr{Kind: Cast, Text: p.name(), Args: []*Expr{of}}
	if p.oneOf("precision", "varying"); p.is("(") {
		e.Args = append(e.Args, enclosed(p, p.operand)...)
	}
	_ = p.accept("with", "time", "zone") || p.accept("without", "time", "zone")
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
		return &Expr{Kind: Subquery, Text: p.next(), Query: p.subquery()}
	case p.accept("("):
		e := p.expr()
		p.expect(")")
		return e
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

var timeUnits = strings.Fields("year years month months week weeks day days hour hours minute minutes second seconds")

// named reads what begins with a name: a column, a call, or a literal with its type.
func (p *parser) named() *Expr {
	at := p.token.at
	path := []string{p.name()}
	switch {
	case path[0] == "interval" && (p.token.kind == text || p.token.kind == number):
		return p.typed("duration", p.next()+" "+p.oneOf(timeUnits...))
	case p.token.kind == text:
		return p.typed(path[0], p.next())
	}
	for p.accept(".") {
		if p.accept("*") {
			return &Expr{Kind: Star, Path: path}
		}
		path = append(path, p.name())
	}
	if !p.accept("(") {
		return &Expr{Kind: Name, Path: path}
	}
	if strings.Contains(p.source[at:p.last], `"`) { // so no call is taken for an operator, and its name is a word
		p.failf("a function name must not be quoted")
	}
	e := p.arguments(path[len(path)-1])
	if p.expect(")"); e.Kind != Call {
		return e
	}
	e.Path = slices.DeleteFunc(path[:len(path)-1], func(s string) bool { return s == "pg_catalog" })
	if p.accept("within", "group", "(") {
		e.Within, e.Order = true, p.orderBy()
		p.expect(")")
	}
	if p.accept("filter", "(", "where") {
		e.Filter = p.expr()
		p.expect(")")
	}
	if p.accept("over") {
		e.Over = p.window()
	}
	return e
}

// arguments reads what stands between a function's parentheses.
func (p *parser) arguments(name string) *Expr {
	e := p.call(0, name)
	switch {
	case name == "count" && p.accept("*"), name != "count" && p.is(")"):
	case name == "cast":
		of := p.expr()
		p.expect("as")
		return p.cast(of)
	case name == "extract":
		part := p.literal(p.next())
		p.expect("from")
		return p.call(0, "date_part", part, p.expr())
	case name == "position":
		part := p.arithmetic(0)
		p.expect("in")
		return p.call(0, "strpos", p.expr(), part)
	case name == "trim":
		e.Text = cmp.Or(map[string]string{"leading": "ltrim", "trailing": "rtrim"}[p.oneOf("leading", "trailing", "both")], name)
		p.accept("from")
		if e.Args = list(p, p.expr); p.accept("from") {
			e.Args = slices.Insert(e.Args, 0, p.expr())
		}
	default:
		e.Distinct, e.Args, e.Order = p.accept("distinct"), list(p, p.expr), p.orderBy()
		if name == "substring" && p.accept("from") || name == "group_concat" && p.accept("separator") {
			if e.Args = append(e.Args, p.expr()); p.accept("for") {
				e.Args = append(e.Args, p.expr())
			}
		}
	}
	return e
}
