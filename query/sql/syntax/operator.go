package syntax

import (
	"slices"
	"strings"
)

// level is an operator's precedence. The levels are PostgreSQL's, from the weakest to the strongest.
type level uint8

const (
	levelNot level = iota + 1
	levelIs
	levelComparison
	levelMembership // BETWEEN, IN, LIKE, SIMILAR TO
	levelOther      // any operator without a level of its own
	levelSum
	levelProduct
	levelPower
	levelZone
	levelCollate
	levelSign
)

var (
	symbolLevels = map[string]level{
		"=": levelComparison, "<>": levelComparison, "!=": levelComparison,
		"<": levelComparison, "<=": levelComparison, ">": levelComparison, ">=": levelComparison,
		"+": levelSum, "-": levelSum, "*": levelProduct, "/": levelProduct, "%": levelProduct, "^": levelPower,
	}
	opposites   = map[string]string{"=": "<>", "<>": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}
	memberships = []string{"in", "between", "like", "ilike", "contains"}
	// beforeConcatenation take all of b || c as their right side, unlike PostgreSQL's: stored views and checks rely on it.
	// The comparisons are here for OPERATOR(…).
	beforeConcatenation = strings.Fields("~ ~* !~ !~* = <> < <= > >=")
)

// IsOperator reports whether the Text of a Call is an operator's symbol.
func IsOperator(name string) bool { return name != "" && strings.Trim(name, operatorBytes+"?") == "" }

// Binary returns the tree of "left op right". The pattern matching operators are calls of functions.
func Binary(op string, left, right *Expr) *Expr {
	e := &Expr{Kind: Call, At: left.At, End: right.End, Text: op, Args: []*Expr{left, right}}
	option := &Expr{Kind: String, At: e.End, End: e.End}
	switch strings.TrimPrefix(op, "!") {
	case "~":
		e.Text = "regexp_like"
	case "~*":
		e.Text, option.Text = "regexp_like", "i"
	case "~~":
		e.Text, option.Text = "like", `\`
	case "~~*":
		e.Text, option.Text = "ilike", `\`
	default:
		return e
	}
	if e.Args, e.Title = append(e.Args, option), Untitled; op[0] == '!' {
		return &Expr{Kind: Call, At: e.At, End: e.End, Text: "NOT", Args: []*Expr{e}}
	}
	return e
}

func (p *parser) expr() *Expr {
	predicate := func() *Expr { return p.above(0) }
	return p.chain("or", func() *Expr { return p.chain("and", predicate) })
}

// restricted reads an expression that ends before AND, OR, NOT, IS, IN, BETWEEN and LIKE.
func (p *parser) restricted() *Expr {
	e := p.above(levelMembership)
	if p.infixLevel() == levelComparison {
		return p.infix(e, levelMembership)
	}
	return e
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

// above reads an expression whose operators are all stronger than a level.
func (p *parser) above(weakest level) *Expr {
	defer p.back(p.deeper())
	e := p.prefixed()
	for last := level(0); ; p.deeper() {
		l := p.infixLevel()
		if l <= weakest || l == last && l == levelComparison { // a < b < c is an error
			return e
		}
		switch last = l; l {
		case levelIs:
			e = p.test(e)
		case levelMembership:
			e = p.membership(e)
		case levelZone:
			p.expect("at", "time", "zone")
			e = p.call(e.At, "timezone", p.above(l), e)
		case levelCollate:
			p.next()
			p.accept("pg_catalog", ".")
			e = p.call(e.At, "COLLATE", e, p.literal(p.name()))
		default:
			e = p.infix(e, l)
		}
	}
}

func (p *parser) isSymbolic() bool {
	return p.token.kind == symbol && IsOperator(p.token.text) && p.token.text != "=>"
}

// infixLevel returns the level of the operator that follows a value, or 0 if there is none.
func (p *parser) infixLevel() level {
	switch t := p.token; {
	case p.isSymbolic() && symbolLevels[t.text] != 0:
		return symbolLevels[t.text]
	case p.isSymbolic(), t.kind == marker && t.text == "?", p.is("operator", "("):
		return levelOther
	case t.kind != word:
		return 0
	case t.text == "is", t.text == "isnull", t.text == "notnull":
		return levelIs
	case slices.Contains(memberships, t.text), p.is("similar", "to"), p.is("overlaps", "("), p.is("overlaps", "row"):
		return levelMembership
	case t.text == "not" && (slices.Contains(memberships, p.peek().text) || p.is("not", "similar")):
		return levelMembership
	case p.is("at", "time", "zone"):
		return levelZone
	case t.text == "collate" && t.at == p.ofColumn:
		return 0
	case t.text == "collate" && (p.peek().kind == quoted || p.peek().kind == word && p.peek().text != "from"):
		return levelCollate
	}
	return 0
}

// operator reads a symbol or OPERATOR(…). The lexer takes every ? for a bind parameter, so the operators that contain
// one are put together here, where no value can follow.
func (p *parser) operator() string {
	spelled := p.accept("operator", "(")
	if spelled {
		p.accept("pg_catalog", ".")
	}
	for _, op := range []string{"?|", "?&", "@?"} {
		if strings.HasPrefix(p.source[p.token.at:], op) {
			p.token = token{symbol, op, p.token.at, p.token.at + len(op)}
		}
	}
	if !p.isSymbolic() && (p.token.kind != marker || p.token.text != "?") {
		p.expected("an operator")
	}
	op := p.next()
	if spelled {
		p.expect(")")
	}
	if op == "!=" {
		return "<>"
	}
	return op
}

func (p *parser) infix(left *Expr, l level) *Expr {
	op := p.operator()
	if p.isQuantifier() {
		return p.quantified(left, op)
	}
	right := p.above(l)
	if l == levelOther && slices.Contains(beforeConcatenation, op) {
		defer p.back(p.depth)
		for ; p.accept("||"); p.deeper() {
			right = Binary("||", right, p.above(l))
		}
	}
	return Binary(op, left, right)
}

func (p *parser) isQuantifier() bool {
	return p.is("any", "(") || p.is("some", "(") || p.is("all", "(")
}

// quantified reads ANY (…), SOME (…) or ALL (…).
func (p *parser) quantified(left *Expr, op string) *Expr {
	all := p.next() == "all"
	var array *Expr
	switch {
	case !p.isSubquery():
		array = p.operandInParentheses()
	case opposites[op] == "":
		array = &Expr{Kind: Subquery, At: p.token.at, Text: "array"}
		array.Query = p.subquery()
		array.End = p.last
	case all:
		return p.negated(true, p.withAny(left, opposites[op]))
	default:
		return p.withAny(left, op)
	}
	e := p.call(left.At, "ANY", left, array)
	if e.Operator = op; all {
		e.Text = "ALL"
	}
	return e
}

func (p *parser) operandInParentheses() *Expr {
	p.expect("(")
	e := p.expr()
	p.expect(")")
	return e
}

func (p *parser) withAny(e *Expr, op string) *Expr {
	q := p.subquery()
	return &Expr{Kind: Subquery, At: e.At, End: p.last, Text: op, Args: []*Expr{e}, Query: q}
}

// test reads IS … after a value.
func (p *parser) test(e *Expr) *Expr {
	if short := p.next(); short != "is" {
		return p.nullTest(short == "notnull", e)
	}
	switch not := p.accept("not"); {
	case p.accept("distinct", "from"):
		return p.negated(!not, p.call(e.At, "SAME", e, p.above(levelIs)))
	case p.is("true"), p.is("false"):
		return p.negated(not, p.call(e.At, "SAME", e, p.typed("boolean", p.next())))
	case p.accept("unknown"):
		return p.nullTest(not, p.call(e.At, "AND", e))
	default:
		p.expect("null")
		return p.nullTest(not, e)
	}
}

// nullTest is IS [NOT] NULL. A row is not null only if none of its fields is.
func (p *parser) nullTest(not bool, e *Expr) *Expr {
	test := p.call(e.At, "IS NULL", e)
	if not {
		test.Operator = "any"
	}
	return p.negated(not, test)
}

func (p *parser) membership(e *Expr) *Expr {
	not := p.accept("not")
	switch op := p.next(); {
	case op == "like", op == "ilike":
		return p.like(e, op, not)
	case op == "similar":
		p.expect("to")
		pattern := []*Expr{p.above(levelMembership)}
		if p.accept("escape") {
			pattern = append(pattern, p.above(levelMembership))
		}
		return p.negated(not, Binary("~", e, p.call(pattern[0].At, "similar_to_escape", pattern...)))
	case op == "overlaps":
		other := p.operand()
		if !e.IsRow() || !other.IsRow() || len(e.Args) != 2 || len(other.Args) != 2 {
			p.failf("OVERLAPS requires two pairs, as in (start, end) OVERLAPS (start, end)")
		}
		e = p.call(e.At, op, slices.Concat(e.Args, other.Args)...)
	case op == "in" && p.isSubquery():
		e = p.withAny(e, "=")
	case op == "in" && p.token.kind == marker:
		e = p.call(e.At, "CONTAINS", p.operand(), e)
	case op == "in":
		e = p.call(e.At, "IN", append([]*Expr{e}, enclosed(p, p.element)...)...)
	case op == "between":
		e = p.between(e)
	case p.accept("key"):
		e = p.call(e.At, "CONTAINS KEY", e, p.above(levelMembership))
	default:
		e = p.call(e.At, "CONTAINS", e, p.above(levelMembership))
	}
	return p.negated(not, e)
}

func (p *parser) between(e *Expr) *Expr {
	name := "BETWEEN"
	if p.peek().text != "and" && p.oneOf("symmetric", "asymmetric") == "symmetric" {
		name = "BETWEEN SYMMETRIC"
	}
	low := p.above(levelMembership)
	p.expect("and")
	return p.call(e.At, name, e, low, p.above(levelMembership))
}

func (p *parser) like(e *Expr, name string, not bool) *Expr {
	op := "~~"
	if name == "ilike" {
		op += "*"
	}
	switch {
	case p.isQuantifier() && not:
		return p.quantified(e, "!"+op)
	case p.isQuantifier():
		return p.quantified(e, op)
	}
	e = Binary(op, e, p.above(levelMembership))
	if p.accept("escape") {
		e.Args[2] = p.above(levelMembership)
		e.End = p.last
	}
	return p.negated(not, e)
}

// prefixed reads an operand with the prefix operators before it.
func (p *parser) prefixed() *Expr {
	switch at := p.token.at; {
	case p.accept("not"):
		return p.call(at, "NOT", p.above(levelNot-1))
	case p.accept("+"):
		e := p.above(levelSign)
		e.At = at
		return e
	case p.accept("-"):
		e := p.above(levelSign)
		if e.Kind != Number || e.Text[0] == '-' {
			return p.call(at, "-", e)
		}
		e.At, e.Text = at, "-"+e.Text
		return e
	case p.isSymbolic() && symbolLevels[p.token.text] == 0:
		return p.call(at, p.next(), p.above(levelOther))
	case p.is("operator", "(", "pg_catalog", "."):
		return p.call(at, p.operator(), p.above(levelOther))
	}
	return p.operand()
}
