package expression

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Condition is a test of an item. A nil condition always holds.
type Condition struct {
	// Op is AND, OR or NOT, which have Parts; or a comparison, BETWEEN, IN or a function, which have Operands.
	Op       string
	Parts    []*Condition
	Operands []Operand

	parenthesized bool
}

// Condition parses a ConditionExpression, a FilterExpression or a KeyConditionExpression.
func (s *Scope) Condition(parameter string, text *string) *Condition {
	return parse(s, parameter, text, (*parser).disjunction)
}

func (p *parser) disjunction() *Condition {
	return p.joined("OR", func() *Condition { return p.joined("AND", p.negation) })
}

func (p *parser) joined(op string, part func() *Condition) *Condition {
	parts := []*Condition{part()}
	for p.take(op) {
		p.countOperator()
		parts = append(parts, part())
	}
	if len(parts) == 1 {
		return parts[0]
	}
	return &Condition{Op: op, Parts: parts}
}

func (p *parser) negation() *Condition {
	switch {
	case p.take("NOT"):
		p.countOperator()
		return &Condition{Op: "NOT", Parts: []*Condition{p.negation()}}
	case !p.take("("):
		c := p.comparison()
		if p.scope.err == nil {
			p.check(c.checkOperands())
		}
		return c
	}
	if p.depth++; p.depth > maxOperators {
		p.failf("The expression has more than %d levels of parentheses", maxOperators)
	}
	c := p.disjunction()
	if p.expect(")"); c.parenthesized {
		p.failf("The expression has redundant parentheses")
	}
	p.depth--
	c.parenthesized = true
	return c
}

var comparisons = []string{"=", "<>", "<", "<=", ">", ">="}

func (p *parser) comparison() *Condition {
	left := p.operand()
	c := &Condition{Op: strings.ToUpper(p.token), Operands: []Operand{left}}
	switch {
	case slices.Contains(comparisons, p.token):
		p.advance()
		c.Operands = append(c.Operands, p.operand())
	case p.take("BETWEEN"):
		c.Operands = append(c.Operands, p.operand())
		p.expect("AND")
		c.Operands = append(c.Operands, p.operand())
	case p.take("IN"):
		if c.Operands = append(c.Operands, p.operands()...); len(c.Operands) > 1+maxInValues {
			p.failf("The IN operator is provided with too many operands; the limit is %d", maxInValues)
		}
	case left.Function != "":
		return &Condition{Op: left.Function, Operands: left.Args}
	default:
		p.syntaxError()
	}
	p.countOperator()
	return c
}

func notAllowed(function string) error {
	return attribute.Invalid("The function is not allowed to be used this way in an expression; function: %s", function)
}

// checkOperands refuses what is wrong with a test whatever the item is.
func (c *Condition) checkOperands() error {
	for _, o := range c.Operands {
		switch {
		case o.Function == "":
		case o.Function != "size":
			return notAllowed(o.Function)
		case o.Args[0].Function != "":
			return notAllowed(o.Args[0].Function)
		default:
			if err := requireTypes("size", o.Args, "S", "B", "L", "M", "SS", "NS", "BS"); err != nil {
				return err
			}
		}
	}
	switch first := c.Operands[0]; c.Op {
	case "=", "<>", "IN":
		return nil
	case "<", "<=", ">", ">=":
		return requireTypes(c.Op, c.Operands, "S", "N", "B")
	case "BETWEEN":
		return cmp.Or(requireTypes(c.Op, c.Operands, "S", "N", "B"), checkBounds(c.Operands[1].Value, c.Operands[2].Value))
	case "attribute_exists", "attribute_not_exists":
		return requirePath(c.Op, first)
	case "attribute_type":
		return checkTypeName(c.Operands[1].Value)
	case "begins_with":
		return requireTypes(c.Op, c.Operands, "S", "B")
	case "contains":
		if first.Path != nil && slices.Equal(first.Path, c.Operands[1].Path) {
			return attribute.Invalid("The first operand must be distinct from the remaining operands for this operator or "+
				"function; operator: contains, first operand: [%.200s]", first.Path)
		}
		return nil
	}
	return notAllowed(c.Op)
}

func checkBounds(lower, upper Value) error {
	switch order, ok := attribute.Compare(lower, upper); {
	case lower == "" || upper == "":
	case !ok:
		return attribute.Invalid("The BETWEEN operator requires same data type for lower and upper bounds")
	case order > 0:
		return attribute.Invalid("The BETWEEN operator requires upper bound to be greater than or equal to lower bound")
	}
	return nil
}

func checkTypeName(v Value) error {
	if attribute.TypeOf(v) != "S" {
		return attribute.Invalid("The second operand of attribute_type must be an expression attribute value of type S")
	}
	if !slices.Contains(attribute.Types, v.Content()) {
		return attribute.Invalid("Invalid attribute type name found; type: %.40s, valid types: {%s}", v.Content(), strings.Join(attribute.Types, ","))
	}
	return nil
}

// Attributes returns the names of the attributes that the condition looks at. A name may be repeated.
func (c *Condition) Attributes() (names []string) {
	if c == nil {
		return nil
	}
	for _, part := range c.Parts {
		names = append(names, part.Attributes()...)
	}
	for _, o := range c.Operands {
		if o.Function != "" {
			o = o.Args[0]
		}
		if o.Path != nil {
			names = append(names, o.Path[0].Name)
		}
	}
	return names
}

// Holds tests an item, which may be missing.
func (c *Condition) Holds(item Value) bool {
	if c == nil {
		return true
	}
	holds := func(part *Condition) bool { return part.Holds(item) }
	switch c.Op {
	case "AND":
		return !slices.ContainsFunc(c.Parts, func(part *Condition) bool { return !holds(part) })
	case "OR":
		return slices.ContainsFunc(c.Parts, holds)
	case "NOT":
		return !holds(c.Parts[0])
	}
	first := c.Operands[0].in(item)
	switch c.Op {
	case "attribute_exists":
		return first != ""
	case "attribute_not_exists":
		return first == ""
	case "IN":
		return slices.ContainsFunc(c.Operands[1:], func(o Operand) bool { return attribute.Equal(first, o.in(item)) })
	case "BETWEEN":
		return relates(first, ">=", c.Operands[1].in(item)) && relates(first, "<=", c.Operands[2].in(item))
	}
	return relates(first, c.Op, c.Operands[1].in(item))
}

// in returns the value of a condition's operand.
func (o *Operand) in(item Value) Value {
	switch {
	case o.Path != nil:
		return o.Path.In(item)
	case o.Function == "":
		return o.Value
	}
	switch v := o.Args[0].in(item); {
	case v == "":
	case v.Kind() == jsontree.String:
		return attribute.Int(int64(attribute.Size(v)))
	case v.Kind() >= jsontree.Array:
		return attribute.Int(int64(v.Len()))
	}
	return ""
}

// relates evaluates a comparison or a function of two values.
func relates(a Value, op string, b Value) bool {
	bothText := func() bool {
		return a != "" && a.Kind() == jsontree.String && attribute.TypeOf(a) == attribute.TypeOf(b)
	}
	switch op {
	case "=":
		return attribute.Equal(a, b)
	case "<>":
		return !attribute.Equal(a, b)
	case "attribute_type":
		return attribute.TypeOf(a) == b.Content()
	case "begins_with":
		return bothText() && strings.HasPrefix(a.Content(), b.Content())
	case "contains":
		if a != "" && a.Kind() == jsontree.Array {
			return slices.ContainsFunc(attribute.Elements(a), func(e Value) bool { return attribute.Equal(e, b) })
		}
		return bothText() && strings.Contains(a.Content(), b.Content())
	}
	order, ok := attribute.Compare(a, b)
	return ok && (order < 0 && op[0] == '<' || order > 0 && op[0] == '>' || order == 0 && len(op) == 2)
}

// KeyCondition is what a query asks of a key.
type KeyCondition struct {
	Partition Value
	Op        string  // of the sort key: "", a comparison other than <>, BETWEEN or begins_with
	Sort      []Value // its operands
}

// OnKey reads a condition as that of a query. sort is "" if there is no sort key. parameter names the condition in errors.
func (c *Condition) OnKey(parameter, partition, sort string) (k KeyCondition, _ error) {
	for _, part := range c.conjuncts() {
		name, op, values, err := part.keyTest(parameter)
		switch {
		case err != nil:
			return k, err
		case name != partition && name != sort:
			return k, attribute.Invalid("Query key condition not supported: %.255s is not a key attribute", name)
		case name == partition && k.Partition != "", name == sort && k.Op != "":
			return k, attribute.Invalid("%s must only contain one condition per key", parameter)
		case name == sort:
			k.Op, k.Sort = op, values
		case op != "=":
			return k, attribute.Invalid("Query key condition not supported: the partition key %s can only be tested for equality", name)
		default:
			k.Partition = values[0]
		}
	}
	if k.Partition == "" {
		return k, attribute.Invalid("Query condition missed key schema element: %s", partition)
	}
	return k, nil
}

func (c *Condition) conjuncts() (list []*Condition) {
	if c == nil {
		return nil
	}
	if c.Op != "AND" {
		return []*Condition{c}
	}
	for _, part := range c.Parts {
		list = append(list, part.conjuncts()...)
	}
	return list
}

// mirrored maps each operator of a key condition to the one for exchanged operands, if there is one.
var mirrored = map[string]string{"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<=", "BETWEEN": "", "begins_with": ""}

func (c *Condition) keyTest(parameter string) (name, op string, values []Value, _ error) {
	op, operands := c.Op, c.Operands
	mirror, allowed := mirrored[op]
	if !allowed {
		return "", "", nil, attribute.Invalid("Invalid operator used in %s: %s", parameter, op)
	}
	if mirror != "" && operands[0].Path == nil {
		op, operands = mirror, []Operand{operands[1], operands[0]}
	}
	for _, o := range operands[1:] {
		values = append(values, o.Value)
	}
	switch path := operands[0].Path; {
	case path == nil || slices.Contains(values, ""):
		return "", "", nil, attribute.Invalid("Invalid condition in %s: each condition must compare a key attribute with values", parameter)
	case len(path) > 1:
		return "", "", nil, attribute.Invalid("%s cannot have conditions on nested attributes", parameter)
	default:
		return path[0].Name, op, values, nil
	}
}
