package exec

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"strings"
	"sync"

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
	values, unknown := map[*schema.Column][]byte{}, error(nil) // first the JSON of each value; of a repeated name, the last
	err = eachMember(v, func(name string, value []byte) {
		if col, ok := w.Table.Column(jsonName(name)); ok {
			values[col] = value
		} else if unknown == nil {
			unknown = w.JSON.Errorf("JSON values map contains unrecognized column: %s", name)
		}
	})
	if err != nil {
		return nil, w.JSON.Errorf("Could not decode JSON string as a map: %s. (String was: %s)", jsonProblem(err), plan.Shorten(v))
	}
	if unknown != nil {
		return nil, unknown
	}
	for _, col := range w.Table.Columns {
		raw, ok := values[col]
		if !ok {
			if !w.DefaultUnset && col.Default == "" && (col.Kind == schema.Regular || col.Kind == schema.Static) {
				values[col] = nil
			}
			continue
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
	out, err := plan.Values(w.Table, values, w.JSON, r.x.compileFormula)
	if err != nil {
		return nil, err
	}
	out.TTL, out.Timestamp, out.Upsert = w.TTL, w.Timestamp, w.Upsert
	out.GeneratesKey = out.GeneratesKey && w.If == nil
	return out, nil
}

// memberReader splits a document into its members.
type memberReader struct {
	text    bytes.Buffer // a decoder reads this type in place
	decoder jsontext.Decoder
}

var memberReaders = sync.Pool{New: func() any { return new(memberReader) }}

// lenientJSON accepts what json.Unmarshal does.
var lenientJSON = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

func (m *memberReader) reset(document []byte) {
	m.text = *bytes.NewBuffer(document)
	m.decoder.Reset(&m.text, lenientJSON)
}

// eachMember calls f for each member of an object, with a value that aliases the document. null has no members. For any
// other document, it returns the error of json.Unmarshal, perhaps after some calls.
func eachMember(document []byte, f func(name string, value []byte)) error {
	m := memberReaders.Get().(*memberReader)
	defer memberReaders.Put(m)
	defer m.reset(nil)
	m.reset(document)
	d := &m.decoder
	token, err := d.ReadToken()
	kind := token.Kind()
	for err == nil && kind == '{' {
		if token, err = d.ReadToken(); err != nil || token.Kind() == '}' {
			break
		}
		name := token.String()
		var value jsontext.Value
		if value, err = d.ReadValue(); err == nil {
			end := int(d.InputOffset())
			f(name, document[end-len(value):end:end])
		}
	}
	if err == nil && (kind == '{' || kind == 'n') && len(bytes.Trim(document[d.InputOffset():], " \t\r\n")) == 0 {
		return nil
	}
	return cmp.Or(json.Unmarshal(document, new(map[string]json.RawMessage)), err, io.ErrUnexpectedEOF)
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
