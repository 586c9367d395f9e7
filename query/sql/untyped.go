package sql

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A bind parameter to which its statement gives no type is a text, as in PostgreSQL. Over HTTP its value has a JSON
// type, with which the statement is planned again. Otherwise 9 would come back as "9", and sort after 10.

// noteUntyped records the bind parameters among expressions that must have one type. They are untyped unless one of
// the expressions has a type.
func (b *binder) noteUntyped(list ...*eval.Expr) {
	isOpen := func(e *eval.Expr) bool { return e.Op == eval.OpParam && (b.loose[e] || b.Untyped[e.Index]) }
	typed := slices.ContainsFunc(list, func(e *eval.Expr) bool { return !isOpen(e) && !b.isNull(e) })
	for _, e := range list {
		switch {
		case !isOpen(e):
		case typed:
			delete(b.Untyped, e.Index)
		case b.Untyped == nil:
			b.Untyped = map[int]bool{e.Index: true}
		default:
			b.Untyped[e.Index] = true
		}
	}
}

// stepByParameter binds -> or ->> with a bind parameter that is declared as a decimal, and otherwise returns nil. Like
// a step of a path, the number is an index in an array and a key in an object.
func (b *binder) stepByParameter(name string, args []*eval.Expr) *eval.Expr {
	if name != "->" && name != "->>" || args[1].Op != eval.OpParam {
		return nil
	}
	switch step := args[1]; {
	case b.loose[step] || b.Untyped[step.Index]:
		b.pathSteps = append(b.pathSteps, step.Index)
	case step.Index < len(b.Hints) && b.Hints[step.Index] != nil && step.Type.Kind == types.Decimal:
		return b.function("#"+name[1:], args[0], b.function("ARRAY", b.convert(step, text)))
	}
	return nil
}

// conversions counts places of a plan that change the type of a value. If a plan with typed parameters has more of them
// than the plan with texts, then a parameter reaches such a place, for example through VALUES.
type conversions struct {
	altering         int // the result may differ from that of converting the value's text
	toDouble, toText int // of exact numbers
}

func (c *conversions) note(from, to *types.Type) {
	switch {
	case eval.IsSequence(from) && eval.IsSequence(to):
		c.note(from.Elems[0], to.Elems[0])
	case from.Kind == to.Kind:
	case from.Kind == types.Double, from.Kind == types.JSON: // a decimal gets 15 digits; keys are sorted
		c.altering++
	case !eval.IsNumber(from):
	case to.Kind == types.Double:
		c.toDouble++
	case to.IsText():
		c.toText++
	case !eval.IsNumber(to): // 20200101 is a date as a text, and milliseconds as a number
		c.altering++
	}
}

// noteAssignment counts a value that a column would not store as it was written.
func (c *conversions) noteAssignment(from, column *types.Type) {
	if column.IsText() && !from.IsText() || from.Kind == types.Decimal && eval.Widens(column, types.VarintType) {
		c.altering++
	}
}

// HasUntyped reports whether a plan leaves the type of a bind parameter open.
func HasUntyped(p *plan.Plan) bool {
	s, ok := p.Body.(*Statement)
	return ok && len(s.Untyped)+len(s.JSONMarkers)+len(s.pathSteps) > 0
}

// PlanForJSON plans a statement again for the JSON values of its bind parameters. It returns the last result of replan,
// or nil if the old plan is right. Fractions are doubles, or decimals if doubles would lose digits. If the statement
// uses such a value as a text after all, only JSONMarkers get types.
// REQUIRES: HasUntyped(old).
func PlanForJSON(
	old *plan.Plan, values [][]byte, replan func(hints []*types.Type) (*plan.Plan, error),
) (*plan.Plan, error) {
	s := old.Body.(*Statement)
	for _, fractions := range []*types.Type{double, decimal} {
		typer := jsonTyper{fractions: fractions}
		hints := typer.hints(old, values)
		if !slices.ContainsFunc(hints, func(t *types.Type) bool { return t != nil && t != text }) {
			return nil, nil
		}
		p, err := replan(hints)
		if err == nil && typer.keepsValues(s, p, hints) {
			return p, nil
		}
		if refusal, ok := errors.AsType[*wire.Error](err); err != nil && (!ok || refusal.Code != wire.CodeInvalid) {
			return nil, err // a lack of memory, say, must not change the result
		}
		if !typer.hasDouble {
			break
		}
	}
	documents := make([]*types.Type, len(values))
	for _, i := range s.JSONMarkers {
		if t := typeInDocument(values[i]); t != text {
			documents[i] = t
		}
	}
	return replan(documents)
}

// keepsValues reports whether strings are still texts in a new plan, and no conversion alters a parameter.
func (j *jsonTyper) keepsValues(old *Statement, p *plan.Plan, hints []*types.Type) bool {
	typed, ok := p.Body.(*Statement)
	for i, t := range hints {
		ok = ok && (t != text || p.Markers[i].Type.Equal(text))
	}
	if !ok {
		return false
	}
	before, after := old.conversions, typed.conversions
	rounds := j.hasDouble && j.exceedsDouble && after.toDouble > before.toDouble
	respells := j.hasExponent && after.toText > before.toText
	return after.altering <= before.altering && !rounds && !respells
}

// jsonTyper chooses the types of one request's values.
type jsonTyper struct {
	fractions     *types.Type // of those that a double can hold
	hasDouble     bool
	hasExponent   bool
	exceedsDouble bool // a double may not hold one of the numbers
}

func (j *jsonTyper) hints(old *plan.Plan, values [][]byte) []*types.Type {
	s, hints := old.Body.(*Statement), make([]*types.Type, len(values))
	for i := range s.Untyped {
		if hints[i] = j.typeOf(values[i]); old.Markers[i].Type.IsArray() {
			hints[i] = j.typeOfArray(values[i])
		}
	}
	for _, i := range s.JSONMarkers {
		hints[i] = typeInDocument(values[i])
	}
	for _, i := range s.pathSteps {
		if typeOfJSON(values[i]) == bigint {
			hints[i] = decimal
		}
	}
	return hints
}

func (j *jsonTyper) typeOf(value []byte) *types.Type {
	t := typeOfJSON(value)
	if t == double {
		t, j.hasDouble = j.fractions, j.fractions == double
	}
	j.hasExponent = j.hasExponent || (t == double || t == decimal) && bytes.ContainsAny(value, "eE")
	j.exceedsDouble = j.exceedsDouble || exceedsDouble(t, value)
	return t
}

func exceedsDouble(t *types.Type, value []byte) bool {
	const safeDigits = 15
	return t == decimal || t == bigint && len(value) > safeDigits
}

// typeOfArray returns the type of an array of numbers or of booleans, and otherwise nil.
func (j *jsonTyper) typeOfArray(value []byte) *types.Type {
	var items []json.RawMessage
	if json.Unmarshal(value, &items) != nil {
		return nil
	}
	var element *types.Type
	long := false
	for _, item := range items {
		t := j.typeOf(item)
		long = long || exceedsDouble(t, item)
		switch {
		case t == nil || t == element:
		case t == text || t == eval.JSONB:
			return nil
		case element == nil:
			element = t
		case t == types.BooleanType || element == types.BooleanType:
			return nil
		case long:
			element = decimal
		default:
			element = j.fractions
		}
	}
	if element == nil {
		return nil
	}
	return types.NewArray(element)
}

// typeInDocument is typeOfJSON for a value that becomes part of a JSON document.
func typeInDocument(value []byte) *types.Type {
	if t := typeOfJSON(value); t != bigint && t != double {
		return t
	}
	return decimal
}

// typeOfJSON returns a type that keeps all digits of a JSON value, or nil for null.
func typeOfJSON(value []byte) *types.Type {
	if len(value) == 0 {
		return nil
	}
	switch value[0] {
	case 'n':
		return nil
	case '"':
		return text
	case '{', '[':
		return eval.JSONB
	case 't', 'f':
		return types.BooleanType
	}
	number := string(value)
	if _, err := strconv.ParseInt(number, 10, 64); err == nil {
		return bigint
	}
	f, err := strconv.ParseFloat(number, 64)
	if err == nil && strings.ContainsAny(number, ".eE") &&
		significantDigits(number) == significantDigits(strconv.FormatFloat(f, 'e', -1, 64)) {
		return double
	}
	return decimal
}

func significantDigits(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
}
