// Package expression parses and evaluates DynamoDB's conditions, updates and projections. The legacy parameters, such as
// Expected and AttributeUpdates, compile to the same trees. Placeholders are resolved while parsing, so evaluation needs
// only an item. The package is pure. Start reading at Scope.
package expression

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/formats/attribute"
)

// Limits of one expression, as DynamoDB has them.
const (
	MaxBytes     = 4096
	maxOperators = 300 // and functions; also the depth of parentheses
	maxInValues  = 100
)

// Value is an attribute's value or an item; the empty Value is missing.
type Value = attribute.Value

// Scope holds the placeholders that the expressions of a request share. Its methods parse expressions. After the first
// error they return nil, and Finish returns that error.
type Scope struct {
	names  map[string]string
	values map[string]Value
	used   map[string]bool // nil until an expression is parsed
	err    error
}

// NewScope takes ExpressionAttributeNames and ExpressionAttributeValues. Either may be absent.
func NewScope(names map[string]string, values Value) Scope {
	s := Scope{names: names}
	if values != "" {
		s.values = maps.Collect(values.Children())
	}
	return s
}

// Err returns the first error of the scope's expressions.
func (s *Scope) Err() error { return s.err }

// Finish returns the first error of the scope's expressions. It also refuses placeholders that none of them has used.
func (s *Scope) Finish() error {
	if s.err != nil {
		return s.err
	}
	if err := checkUsed("ExpressionAttributeNames", s.names, s.used); err != nil {
		return err
	}
	return checkUsed("ExpressionAttributeValues", s.values, s.used)
}

func checkUsed[T any](parameter string, given map[string]T, used map[string]bool) error {
	switch {
	case given == nil:
		return nil
	case used == nil:
		return attribute.Invalid("%s can only be specified when using expressions", parameter)
	case len(given) == 0:
		return attribute.Invalid("%s must not be empty", parameter)
	}
	unused := slices.DeleteFunc(slices.Collect(maps.Keys(given)), func(name string) bool { return used[name] })
	if slices.Sort(unused); len(unused) > 0 {
		return attribute.Invalid("Value provided in %s unused in expressions: keys: {%.500s}", parameter, strings.Join(unused, ", "))
	}
	return nil
}

// parser reads one expression by recursive descent. After an error it sees only the end of the text, so all loops end.
type parser struct {
	scope     *Scope
	parameter string // such as ConditionExpression
	token     string // the next one; "" at the end
	rest      string
	operators int
	depth     int
}

// parse runs a rule over all of a text. It returns the zero value if the text is nil or wrong.
func parse[T any](s *Scope, parameter string, text *string, rule func(*parser) T) (result T) {
	if text == nil || s.err != nil {
		return result
	}
	if s.used == nil {
		s.used = map[string]bool{}
	}
	p := &parser{scope: s, parameter: parameter, rest: *text}
	if len(*text) > MaxBytes {
		p.failf("Expression size has exceeded the maximum allowed size; expression size: %d, limit: %d", len(*text), MaxBytes)
	}
	if p.advance(); p.token == "" {
		p.failf("The expression can not be empty")
	}
	parsed := rule(p)
	if p.token != "" {
		p.syntaxError()
	}
	if s.err != nil {
		return result
	}
	return parsed
}

func (p *parser) failf(format string, args ...any) {
	if p.scope.err == nil {
		p.scope.err = attribute.Invalid("Invalid "+p.parameter+": "+format, args...)
	}
	p.token, p.rest = "", ""
}

func (p *parser) check(err error) {
	if err != nil {
		p.failf("%v", err)
	}
}

func (p *parser) syntaxError() {
	if p.token == "" {
		p.failf("Syntax error; the expression ends too early")
	}
	p.failf("Syntax error; token: %.40q, near: %.40q", p.token, p.token+p.rest)
}

func isLetter(c byte) bool { return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' }
func isDigit(c byte) bool  { return '0' <= c && c <= '9' }
func isWord(c byte) bool   { return isLetter(c) || isDigit(c) || c == '_' }

// advance moves to the next token, and returns the one that it leaves.
func (p *parser) advance() (left string) {
	s, n := strings.TrimLeft(p.rest, " \t\r\n"), 1
	switch {
	case s == "":
		n = 0
	case isWord(s[0]) || s[0] == '#' || s[0] == ':':
		for n < len(s) && isWord(s[n]) {
			n++
		}
	case strings.HasPrefix(s, "<=") || strings.HasPrefix(s, ">=") || strings.HasPrefix(s, "<>"):
		n = 2
	}
	left, p.token, p.rest = p.token, s[:n], s[n:]
	return left
}

// take consumes a symbol or a keyword, in any case, if it is next.
func (p *parser) take(token string) bool {
	if !strings.EqualFold(p.token, token) {
		return false
	}
	p.advance()
	return true
}

func (p *parser) expect(token string) {
	if !p.take(token) {
		p.syntaxError()
	}
}

func (p *parser) countOperator() {
	if p.operators++; p.operators > maxOperators {
		p.failf("The expression contains too many operators; the limit is %d", maxOperators)
	}
}

var keywords = []string{"AND", "OR", "NOT", "BETWEEN", "IN", "SET", "REMOVE", "ADD", "DELETE"}

func (p *parser) atName() bool {
	isKeyword := func(word string) bool { return strings.EqualFold(word, p.token) }
	return p.token != "" && isLetter(p.token[0]) && !slices.ContainsFunc(keywords, isKeyword)
}

// name reads an attribute's name, or its placeholder.
func (p *parser) name() string {
	if p.atName() {
		return p.advance()
	}
	if len(p.token) < 2 || p.token[0] != '#' {
		p.syntaxError()
		return ""
	}
	placeholder := p.advance()
	name, ok := p.scope.names[placeholder]
	if !ok {
		p.failf("An expression attribute name used in the document path is not defined; attribute name: %s", placeholder)
	}
	p.scope.used[placeholder] = true
	p.check(attribute.CheckName(name))
	return name
}

// value reads the placeholder of a value.
func (p *parser) value() Value {
	if len(p.token) < 2 || p.token[0] != ':' {
		p.syntaxError()
		return ""
	}
	placeholder := p.advance()
	v, ok := p.scope.values[placeholder]
	if !ok {
		p.failf("An expression attribute value used in expression is not defined; attribute value: %s", placeholder)
	}
	p.scope.used[placeholder] = true
	return v
}

func (p *parser) path() Path {
	path := Path{{Name: p.name()}}
	for {
		switch {
		case len(path) > attribute.MaxDepth:
			p.failf("The document path has too many nesting levels; the limit is %d", attribute.MaxDepth)
			return path
		case p.take("."):
			path = append(path, Step{Name: p.name()})
		case p.take("["):
			path = append(path, Step{Index: p.index()})
			p.expect("]")
		default:
			return path
		}
	}
}

func (p *parser) index() int {
	if p.token == "" || strings.Trim(p.token, "0123456789") != "" {
		p.syntaxError()
	}
	text := p.advance()
	index, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		p.failf("List index is not within the allowable range; index: [%.40s]", text)
	}
	return int(index)
}

// Operand is a constant, a path, or a call of a function or an arithmetic operator. One of the three is set.
type Operand struct {
	Value    Value
	Path     Path
	Function string
	Args     []Operand
}

// arity is the number of arguments of each function.
var arity = map[string]int{
	"attribute_exists": 1, "attribute_not_exists": 1, "attribute_type": 2, "begins_with": 2, "contains": 2, "size": 1,
	"if_not_exists": 2, "list_append": 2,
}

// operand reads an operand. The caller checks that it may call the functions that it does.
func (p *parser) operand() Operand {
	if strings.HasPrefix(p.token, ":") {
		return Operand{Value: p.value()}
	}
	if !p.atName() || !strings.HasPrefix(strings.TrimLeft(p.rest, " \t\r\n"), "(") {
		return Operand{Path: p.path()}
	}
	call := Operand{Function: p.advance()}
	p.countOperator()
	call.Args = p.operands()
	if want, known := arity[call.Function]; !known {
		p.failf("Invalid function name; function: %s", call.Function)
	} else if len(call.Args) != want {
		p.failf("Incorrect number of operands for operator or function; operator or function: %s, number of operands: %d",
			call.Function, len(call.Args))
	}
	if p.scope.err != nil {
		return Operand{}
	}
	return call
}

// operands reads a list in parentheses.
func (p *parser) operands() (list []Operand) {
	p.expect("(")
	for more := true; more; more = p.take(",") {
		list = append(list, p.operand())
	}
	p.expect(")")
	return list
}

func wrongOperand(operator string, v Value) error {
	return attribute.Invalid("Incorrect operand type for operator or function; operator or function: %s, operand type: %s",
		operator, attribute.TypeOf(v))
}

func requirePath(function string, o Operand) error {
	if o.Path == nil {
		return attribute.Invalid("Operator or function requires a document path; operator or function: %s", function)
	}
	return nil
}

// requireTypes refuses a constant of any other type.
func requireTypes(operator string, operands []Operand, types ...string) error {
	for _, o := range operands {
		if o.Value != "" && !slices.Contains(types, attribute.TypeOf(o.Value)) {
			return wrongOperand(operator, o.Value)
		}
	}
	return nil
}
