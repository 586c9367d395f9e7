package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// given reports whether params has values to bind: an empty array or object, null and nothing have none.
func given(params json.RawMessage) bool {
	params = bytes.TrimSpace(params)
	if n := len(params); n >= 2 && (params[0] == '[' && params[n-1] == ']' || params[0] == '{' && params[n-1] == '}') {
		return len(bytes.TrimSpace(params[1:n-1])) > 0
	}
	return len(params) > 0 && string(params) != "null"
}

// binder converts the params of a request.
type binder struct {
	memory  *budget.Meter
	convert func(*budget.Meter, *types.Type, json.RawMessage) ([]byte, error)
}

func valueFromJSON(m *budget.Meter, t *types.Type, item json.RawMessage) ([]byte, error) {
	value, err := (&plan.Env{Scratch: m}).FromJSON(t, item)
	if err != nil {
		return nil, err
	}
	return value, plan.CheckJSONMicros("this parameter", t, item, value)
}

func unconverted(_ *budget.Meter, _ *types.Type, item json.RawMessage) ([]byte, error) {
	return item, nil
}

// bindOrFail is bind for the engine, which takes errors.
func (b binder) bindOrFail(markers []query.ColumnSpec, params json.RawMessage) ([][]byte, error) {
	values, p := b.bind(markers, params)
	if p != nil {
		return nil, wire.Errorf(wire.ErrorCode(p.Code), "%s", p.Detail)
	}
	return values, nil
}

// bind turns params into values of the markers' types.
func (b binder) bind(markers []query.ColumnSpec, params json.RawMessage) ([][]byte, *Problem) {
	switch raw := bytes.TrimLeft(params, " \t\r\n"); raw[0] {
	case '[':
		return b.bindArray(markers, raw)
	case '{':
		return b.bindObject(markers, raw)
	}
	return nil, invalidf("params: expected an array of values, or an object of values by name")
}

func (b binder) bindArray(markers []query.ColumnSpec, raw json.RawMessage) ([][]byte, *Problem) {
	items := make([]json.RawMessage, 0, len(markers))
	if err := jsonv2.Unmarshal(raw, &items); err != nil {
		return nil, invalidf("params: %v", err)
	}
	if len(items) != len(markers) {
		return nil, invalidf("params has %d values, but the statement has %d bind markers", len(items), len(markers))
	}
	values := make([][]byte, len(items))
	for i, item := range items {
		v, err := b.bindOne(&markers[i], item)
		if err != nil {
			return nil, b.refusal(fmt.Sprintf("params[%d]", i), &markers[i], err)
		}
		values[i] = v
	}
	return values, nil
}

// bindObject gives every marker of a name the value of that name; a `?` has its column's.
func (b binder) bindObject(markers []query.ColumnSpec, raw json.RawMessage) ([][]byte, *Problem) {
	var items map[string]json.RawMessage
	if err := json.Unmarshal(raw, &items); err != nil {
		return nil, invalidf("params: %v", err)
	}
	values := make([][]byte, len(markers))
	used := map[string]bool{}
	for i := range markers {
		name := memberFor(markers[i].Name, markers, items)
		item, ok := items[name]
		if !ok {
			return nil, invalidf("params has no value for the bind marker %q", name)
		}
		v, err := b.bindOne(&markers[i], item)
		if err != nil {
			return nil, b.refusal("params."+name, &markers[i], err)
		}
		values[i], used[name] = v, true
	}
	var stray []string
	for name := range items {
		if !used[name] {
			stray = append(stray, name)
		}
	}
	if len(stray) > 0 {
		slices.Sort(stray)
		return nil, invalidf("params has %s, but the statement has no such bind marker", strings.Join(stray, ", "))
	}
	return values, nil
}

// memberFor returns the name under which params has a marker's value. A statement folds :userId to lower case.
func memberFor(marker string, markers []query.ColumnSpec, items map[string]json.RawMessage) string {
	if _, exact := items[marker]; exact {
		return marker
	}
	found := marker
	for name := range items {
		named := func(other query.ColumnSpec) bool { return other.Name == name }
		if strings.EqualFold(name, marker) && !slices.ContainsFunc(markers, named) {
			found = min(found, name) // upper case sorts first; bindObject refuses a second spelling as unused
		}
	}
	return found
}

func (b binder) bindOne(marker *query.ColumnSpec, item json.RawMessage) ([]byte, error) {
	if marker.Name == plan.JSONMarker && bytes.HasPrefix(item, []byte("{")) { // the row of INSERT … JSON ?
		item, _ = jsontext.AppendQuote(nil, item) // the request has been checked for UTF-8
	}
	v, err := b.convert(b.memory, marker.Type, item)
	if err == nil && marker.ExactFor != "" && plan.HasFinerTime(item) {
		err = plan.FinerTimeError(marker.ExactFor)
	}
	return v, cmp.Or(b.memory.Err(), err)
}

// refusal explains an error of bindOne.
func (b binder) refusal(place string, marker *query.ColumnSpec, err error) *Problem {
	if b.memory.Err() != nil {
		return charge(b.memory, 0)
	}
	return invalidf("%s, for %q of type %s: %v", place, marker.Name, marker.Type, err)
}
