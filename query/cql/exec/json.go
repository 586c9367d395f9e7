package exec

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// fromJSON reads INSERT JSON's document into the plan of an INSERT of its members.
func (r *request) fromJSON(w *plan.Write) (*plan.Write, error) {
	v, err := w.JSON.Eval(&r.env)
	if err != nil {
		return nil, err
	}
	if v == nil || plan.IsUnset(v) {
		return nil, w.JSON.Errorf("Got null for INSERT JSON values")
	}
	if err := r.env.Charge(len(v) + memberBytes*min(bytes.Count(v, []byte(":")), len(v)/5)); err != nil {
		return nil, err
	}
	var doc map[string]json.RawMessage
	if err := json.Unmarshal(v, &doc); err != nil {
		return nil, w.JSON.Errorf("Could not decode JSON string as a map: %s. (String was: %s)", jsonProblem(err), plan.Shorten(v))
	}
	values := map[*schema.Column][]byte{}
	for name, raw := range doc {
		col, ok := w.Table.Column(jsonName(name))
		if !ok {
			return nil, w.JSON.Errorf("JSON values map contains unrecognized column: %s", name)
		}
		if refusal := w.CheckGiven(col); refusal != nil {
			return nil, refusal
		}
		if values[col], err = r.bound.FromJSON(&r.env, col.Type, raw); err != nil {
			return nil, w.JSON.Errorf("Error decoding JSON value for %s: %v", col.Name, err)
		}
		if plan.NeedsExactTimes(w.Table, col) && plan.HasFinerTime(raw) {
			return nil, plan.FinerTimeError(col.Name)
		}
		if plan.NeedsOneFloat(w.Table, col) {
			values[col] = plan.KeyForm(col.Type, values[col])
		}
	}
	if !w.DefaultUnset {
		for _, col := range w.Table.Columns {
			if _, ok := values[col]; !ok && col.Default == "" && (col.Kind == schema.Regular || col.Kind == schema.Static) {
				values[col] = nil
			}
		}
	}
	out, err := plan.Values(w.Table, values, w.JSON, r.x.compileFormula)
	if err != nil {
		return nil, err
	}
	out.TTL, out.Timestamp, out.Upsert = w.TTL, w.Timestamp, w.Upsert
	out.GeneratesKey = out.GeneratesKey && w.If == nil
	return out, nil
}

// jsonProblem is why a document isn't an object, without Go's names for things.
func jsonProblem(err error) string {
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return "an object such as {\"column\": value} is expected, not " + wrong.Value
	}
	return err.Error()
}

// jsonName folds a member's name as CQL folds identifiers: "\"Name\"" keeps its case.
func jsonName(name string) string {
	if n := len(name); n >= 2 && name[0] == '"' && name[n-1] == '"' {
		return name[1 : n-1]
	}
	return strings.ToLower(name)
}

// appendJSON writes a row as SELECT JSON does.
func appendJSON(dst []byte, names []string, ts []*types.Type, values [][]byte) []byte {
	dst = append(dst, '{')
	for i, name := range names {
		if i > 0 {
			dst = append(dst, ", "...)
		}
		if name != strings.ToLower(name) {
			name = `"` + name + `"`
		}
		dst = types.AppendJSONString(dst, []byte(name))
		dst = append(dst, ": "...)
		dst = ts[i].AppendJSON(dst, values[i])
	}
	return append(dst, '}')
}
