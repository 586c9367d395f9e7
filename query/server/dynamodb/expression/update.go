package expression

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Update changes the ends of its paths. All its operands and list indexes refer to the item as it was before.
type Update struct {
	Paths
	// Creates says that the update creates an item that is missing. One that only removes values does not.
	Creates bool
}

// action is what an update does at the end of a path.
type action struct {
	verb    string // SET, REMOVE, ADD or DELETE
	operand Operand
}

func (u *Update) add(path Path, a action) error {
	leaf, err := u.Paths.add(path)
	if err == nil {
		leaf.action = &a
		u.Creates = u.Creates || a.verb == "SET" || a.verb == "ADD"
	}
	return err
}

// Update parses an UpdateExpression.
func (s *Scope) Update(text *string) *Update {
	return parse(s, "UpdateExpression", text, func(p *parser) *Update {
		u := new(Update)
		for seen := map[string]bool{}; p.token != ""; {
			verb := strings.ToUpper(p.token)
			if !slices.Contains([]string{"SET", "REMOVE", "ADD", "DELETE"}, verb) {
				p.syntaxError()
			}
			if p.advance(); seen[verb] {
				p.failf("The %q section can only be used once in an update expression", verb)
			}
			seen[verb] = true
			for more := true; more; more = p.take(",") {
				path := p.path()
				p.check(u.add(path, action{verb, p.actionOperand(verb)}))
			}
		}
		return u
	})
}

func (p *parser) actionOperand(verb string) (o Operand) {
	switch verb {
	case "ADD":
		o.Value = p.value()
		p.check(requireTypes(verb, []Operand{o}, "N", "SS", "NS", "BS"))
	case "DELETE":
		o.Value = p.value()
		p.check(requireTypes(verb, []Operand{o}, "SS", "NS", "BS"))
	case "SET":
		p.expect("=")
		if o = p.operand(); p.token == "+" || p.token == "-" {
			p.countOperator()
			operator := p.advance()
			o = Operand{Function: operator, Args: []Operand{o, p.operand()}}
		}
		p.check(o.checkInUpdate())
	}
	return o
}

func (o *Operand) checkInUpdate() (err error) {
	switch o.Function {
	case "":
	case "+", "-":
		err = requireTypes(o.Function, o.Args, "N")
	case "if_not_exists":
		err = requirePath(o.Function, o.Args[0])
	case "list_append":
		err = requireTypes(o.Function, o.Args, "L")
	default:
		err = notAllowed(o.Function)
	}
	for i := range o.Args {
		err = cmp.Or(err, o.Args[i].checkInUpdate())
	}
	return err
}

var (
	errNoAttribute = attribute.Invalid("The provided expression refers to an attribute that does not exist in the item")
	errNoPath      = attribute.Invalid("The document path provided in the update expression is invalid for update")
	errOperandType = attribute.Invalid("An operand in the update expression has an incorrect data type")
	errTooLarge    = attribute.Invalid("Item size to update has exceeded the maximum allowed size of %d bytes", attribute.MaxItemBytes)
)

// maxGrowth bounds the stored bytes of the values that one update computes, so that copies of a large attribute fail
// before they fill the memory. No value is stored in more than four times its size.
const maxGrowth = 4 * attribute.MaxItemBytes

// compute returns the value of an operand of SET.
func (o *Operand) compute(item Value) (Value, error) {
	if o.Function == "" {
		if v := o.in(item); v != "" {
			return v, nil
		}
		return "", errNoAttribute
	}
	if o.Function == "if_not_exists" {
		if v := o.Args[0].in(item); v != "" {
			return v, nil
		}
		return o.Args[1].compute(item)
	}
	a, err := o.Args[0].compute(item)
	if err != nil {
		return "", err
	}
	b, err := o.Args[1].compute(item)
	switch both := attribute.TypeOf(a) + attribute.TypeOf(b); {
	case err != nil:
		return "", err
	case len(a)+len(b) > maxGrowth:
		return "", errTooLarge
	case o.Function == "list_append" && both == "LL":
		return concat(a, b), nil
	case o.Function != "list_append" && both == "NN":
		return attribute.Add(a, b, o.Function == "-")
	}
	return "", errOperandType
}

func concat(a, b Value) Value { return jsontree.NewArray([]Value{Value(a.Body()), Value(b.Body())}) }

// apply returns what the action makes of a value. Both may be missing.
func (a *action) apply(old, item Value) (Value, error) {
	operand := a.operand.Value
	switch typeName := attribute.TypeOf(operand); {
	case a.verb == "SET":
		return a.operand.compute(item)
	case a.verb == "REMOVE", a.verb == "DELETE" && old == "":
		return "", nil
	case old == "":
		return operand, nil
	case typeName != attribute.TypeOf(old):
		return "", attribute.Invalid("Type mismatch for attribute to update: an operand in the update expression has an incorrect data type")
	case typeName == "N":
		return attribute.Add(old, operand, false)
	case typeName == "L": // only in AttributeUpdates
		return concat(old, operand), nil
	case a.verb == "ADD":
		return jsontree.NewSet(append(attribute.Elements(old), attribute.Elements(operand)...)), nil
	}
	unwanted := map[Value]bool{}
	for _, e := range operand.Children() {
		unwanted[e] = true
	}
	if left := slices.DeleteFunc(attribute.Elements(old), func(e Value) bool { return unwanted[e] }); len(left) > 0 {
		return jsontree.NewSet(left), nil
	}
	return "", nil
}

// Apply returns the item after the update. REQUIRES: the item is not missing.
func (u *Update) Apply(item Value) (Value, error) {
	e := editor{item: item}
	updated, err := e.editMap(&u.Paths, item)
	if err == nil && attribute.ItemSize(updated) > attribute.MaxItemBytes {
		err = errTooLarge
	}
	return updated, err
}

// editor is one run of an update.
type editor struct {
	item  Value
	grown int
}

func (e *editor) edit(t *Paths, old Value) (Value, error) {
	switch typeName := attribute.TypeOf(old); {
	case t.action != nil:
		v, err := t.action.apply(old, e.item)
		if e.grown += len(v); e.grown > maxGrowth {
			return "", errTooLarge
		}
		return v, err
	case t.members != nil && typeName == "M":
		return e.editMap(t, old)
	case t.elements != nil && typeName == "L":
		return e.editList(t, old)
	}
	return "", errNoPath
}

func (e *editor) editMap(t *Paths, old Value) (Value, error) {
	var members []jsontree.Member
	edited := make(map[string]Value, len(t.members))
	for name, v := range old.Children() {
		if t.members[name] == nil {
			members = append(members, jsontree.Member{Key: name, Value: v})
		} else {
			edited[name] = v
		}
	}
	for _, name := range t.Attributes() {
		v, err := e.edit(t.members[name], edited[name])
		if err != nil {
			return "", err
		}
		if v != "" {
			members = append(members, jsontree.Member{Key: name, Value: v})
		}
	}
	return jsontree.NewObject(members), nil
}

// editList appends the values for indexes beyond the end, in the order of those indexes.
func (e *editor) editList(t *Paths, old Value) (_ Value, err error) {
	elements := attribute.Elements(old)
	length := len(elements)
	for _, index := range slices.Sorted(maps.Keys(t.elements)) {
		at := index
		if index >= length {
			at, elements = len(elements), append(elements, "")
		}
		if elements[at], err = e.edit(t.elements[index], elements[at]); err != nil {
			return "", err
		}
	}
	return jsontree.NewArray(elements), nil // a missing element has no bytes
}
