package sql

import (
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

// HasUntyped reports whether a plan leaves the type of a bind parameter open.
func HasUntyped(p *plan.Plan) bool {
	s, ok := p.Body.(*Statement)
	return ok && len(s.Untyped)+len(s.JSONMarkers) > 0
}

// PlanForJSON plans a statement again for the JSON values of its bind parameters. It returns the last result of replan,
// or nil if the old plan is right. If the statement uses such a value as a text after all, only JSONMarkers get types.
// REQUIRES: HasUntyped(old).
func PlanForJSON(old *plan.Plan, values [][]byte, replan func(hints []*types.Type) (*plan.Plan, error)) (*plan.Plan, error) {
	s := old.Body.(*Statement)
	all, documents := make([]*types.Type, len(values)), make([]*types.Type, len(values))
	for i := range s.Untyped {
		if all[i] = typeOfJSON(values[i]); old.Markers[i].Type.IsArray() {
			all[i] = typeOfJSONArray(values[i])
		}
	}
	for _, i := range s.JSONMarkers {
		if all[i] = typeOfJSON(values[i]); all[i] == bigint || all[i] == double {
			all[i] = decimal
		}
		if all[i] != text {
			documents[i] = all[i]
		}
	}
	if !slices.ContainsFunc(all, func(t *types.Type) bool { return t != nil && t != text }) {
		return nil, nil
	}
	p, err := replan(all)
	if err == nil && s.keepsTexts(p, all) {
		return p, nil
	}
	if refusal, ok := errors.AsType[*wire.Error](err); err != nil && (!ok || refusal.Code != wire.CodeInvalid) {
		return nil, err // a lack of memory, say, must not change the result
	}
	return replan(documents)
}

// keepsTexts reports whether strings are still texts in a new plan, and text columns get values as they were written.
func (s *Statement) keepsTexts(p *plan.Plan, hints []*types.Type) bool {
	typed, ok := p.Body.(*Statement)
	for i, t := range hints {
		ok = ok && (t != text || p.Markers[i].Type.Equal(text))
	}
	return ok && typed.storedAsText <= s.storedAsText
}

// typeOfJSONArray returns the type of an array of numbers or of booleans, and otherwise nil.
func typeOfJSONArray(value []byte) *types.Type {
	var items []json.RawMessage
	if json.Unmarshal(value, &items) != nil {
		return nil
	}
	var element *types.Type
	for _, item := range items {
		switch t := typeOfJSON(item); {
		case t == nil || t == element:
		case t == text || t == eval.JSONB:
			return nil
		case element == nil:
			element = t
		case t == types.BooleanType || element == types.BooleanType:
			return nil
		default:
			element = decimal
		}
	}
	if element == nil {
		return nil
	}
	return types.NewArray(element)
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
