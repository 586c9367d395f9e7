package types

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"
)

// jsonStyle is for whom JSON is written.
type jsonStyle uint8

const (
	cassandraJSON jsonStyle = iota // as Cassandra writes it, to the byte
	clientJSON                     // decimals, NaN and infinities as strings, numbers as short as they go
	quotedJSON                     // as clientJSON, and integers of 64 bits or more as strings too
)

// AppendJSON appends a value as JSON, as SELECT JSON writes it: decimals and varints exact numbers, floats as Java prints them, NaN and infinities null,
// map keys as strings, blobs "0x…", the empty value of other types "".
func (t *Type) AppendJSON(dst, value []byte) []byte { return t.appendJSON(dst, value, cassandraJSON) }

// AppendClientJSON appends a value as JSON for programs that read it. Decimals are strings, nested ones too: most readers of JSON make doubles of
// numbers, and a decimal is chosen to be exact. Varints are numbers, whose text is exact. NaN and infinities are strings, the empty value of a type that
// is not text is "".
func (t *Type) AppendClientJSON(dst, value []byte) []byte {
	return t.appendJSON(dst, value, clientJSON)
}

// AppendQuotedJSON is AppendClientJSON for readers that round integers beyond 2^53, as JavaScript does. Every bigint,
// counter, varint and timestamp is a string, however small or deeply nested. JSON documents stay as they are.
func (t *Type) AppendQuotedJSON(dst, value []byte) []byte {
	return t.appendJSON(dst, value, quotedJSON)
}

// quotes reports whether the style writes the numbers of a kind as strings.
func (s jsonStyle) quotes(k Kind) bool {
	return k == Decimal && s != cassandraJSON || s == quotedJSON && (k == Bigint || k == Counter || k == Varint)
}

func (t *Type) appendJSON(dst, value []byte, style jsonStyle) []byte {
	s := t.Kind.scalar()
	switch {
	case value == nil:
		return append(dst, "null"...)
	case t.IsJSONText() && json.Valid(value):
		return appendOnOneLine(dst, value)
	case t.IsText():
		return AppendJSONString(dst, value)
	case s == nil && t.Kind != Custom:
		return t.appendNestedJSON(dst, value, style)
	case len(value) == 0 && t.Kind != Blob && t.Kind != Custom:
		return append(dst, `""`...)
	}
	if style == cassandraJSON {
		if out, ok := t.appendJavaJSON(dst, value); ok {
			return out
		}
	}
	switch t.Kind {
	case JSON:
		if t.Validate(value) == nil {
			return appendDocument(dst, value)
		}
	case Boolean:
		return appendBool(dst, value, literal)
	case Timestamp:
		return appendJSONTimestamp(dst, value, style)
	case Int, Bigint, Counter, Smallint, Tinyint, Varint, Decimal:
		if !style.quotes(t.Kind) && t.Validate(value) == nil {
			return t.appendScalar(dst, value, literal)
		}
	case Float, Double:
		if f := t.float(value); !math.IsNaN(f) && !math.IsInf(f, 0) {
			return t.appendScalar(dst, value, literal)
		}
	}
	dst = append(dst, '"')
	if t.Kind == Custom {
		return append(appendBlob(dst, value), '"')
	}
	return append(t.appendStyled(dst, value, plain), '"')
}

func (t *Type) float(b []byte) float64 {
	if t.Kind == Float {
		return float64(Float32(b))
	}
	return Float64(b)
}

func appendJSONTimestamp(dst, b []byte, style jsonStyle) []byte {
	at := len(dst)
	dst, date := appendTimestamp(append(dst, '"'), Int64(b), 3, "Z")
	if date || style == quotedJSON {
		return append(dst, '"')
	}
	return append(dst[:at], dst[at+1:]...)
}

func (t *Type) appendNestedJSON(dst, b []byte, style jsonStyle) []byte {
	if t.Kind == UDT && t.Validate(b) == nil {
		b = t.Canonical(b) // with the fields that the type has got since
	}
	object := t.Kind == Map || t.Kind == UDT
	if object {
		dst = append(dst, '{')
	} else {
		dst = append(dst, '[')
	}
	it := t.Elements(b)
	for it.Next() {
		i := it.Index()
		switch {
		case t.Kind == Map && i&1 == 1:
			dst = append(dst, ": "...)
		case i > 0:
			dst = append(dst, ", "...)
		}
		if t.Kind == UDT {
			dst = append(AppendJSONString(dst, []byte(jsonField(t.Fields[i]))), ": "...)
		}
		if t.Kind == Map && i&1 == 0 {
			dst = it.Type().appendJSONKey(dst, it.Value(), style)
			continue
		}
		dst = it.Type().appendJSON(dst, it.Value(), style)
	}
	if object {
		return append(dst, '}')
	}
	return append(dst, ']')
}

// appendJSONKey appends a map's key: its JSON if that is a string, else its JSON in a string.
func (t *Type) appendJSONKey(dst, b []byte, style jsonStyle) []byte {
	at := len(dst)
	dst = t.appendJSON(dst, b, style)
	if dst[at] == '"' {
		return dst
	}
	text := string(dst[at:])
	return AppendJSONString(dst[:at], []byte(text))
}

// jsonField is a field's name in JSON: in double quotes (within the string) where case matters, as Cassandra writes it.
func jsonField(name string) string {
	if strings.ToLower(name) != name {
		return `"` + name + `"`
	}
	return name
}

// AppendJSONString appends a text as a JSON string. Bytes that are not UTF-8 become U+FFFD.
func AppendJSONString(dst, s []byte) []byte {
	dst, _ = jsontext.AppendQuote(dst, s) // the error reports such bytes
	return dst
}

// FromJSON reads a value from JSON. Numbers stay exact; strings are read as ParseText would. null gives nil.
func (t *Type) FromJSON(raw json.RawMessage) ([]byte, error) {
	if !json.Valid(raw) || !utf8.Valid(raw) {
		return nil, t.valueError("%q is not JSON", clip(string(raw)))
	}
	return t.fromJSON(raw)
}

// fromJSON wants valid JSON.
func (t *Type) fromJSON(raw []byte) ([]byte, error) {
	raw = trimJSON(raw)
	if raw[0] == 'n' {
		return nil, nil
	}
	if t.Kind == JSON || t.IsJSONText() {
		return t.parseScalar(string(raw))
	}
	if t.Kind.scalar() == nil && t.Kind != Custom {
		return t.nestedFromJSON(raw)
	}
	switch raw[0] {
	case '"':
		s, err := t.unquoteJSON(raw)
		switch {
		case err != nil:
			return nil, err
		case s == "" && t.Kind == Blob:
			return nil, t.valueError("String representation of blob is missing 0x prefix")
		}
		return t.parseScalar(s)
	case 't', 'f':
		if t.Kind == Boolean {
			return t.parseScalar(string(raw))
		}
	case '{', '[':
	default:
		if t.jsonNumber() {
			return t.parseScalar(string(raw))
		}
	}
	return nil, t.valueError("the JSON value %s has the wrong type", clip(string(raw)))
}

// jsonNumber says whether a value of the type may be given as a JSON number.
func (t *Type) jsonNumber() bool {
	switch t.Kind {
	case Int, Bigint, Counter, Smallint, Tinyint, Varint, Decimal, Float, Double, Timestamp:
		return true
	}
	return false
}

// trimJSON cuts the white space of JSON off both ends.
func trimJSON(raw []byte) []byte {
	blank := func(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }
	for len(raw) > 0 && blank(raw[0]) {
		raw = raw[1:]
	}
	for len(raw) > 0 && blank(raw[len(raw)-1]) {
		raw = raw[:len(raw)-1]
	}
	return raw
}

func (t *Type) nestedFromJSON(raw []byte) ([]byte, error) {
	if raw[0] == '"' {
		// A collection as a string: a CQL literal of it, or a JSON map key.
		s, err := t.unquoteJSON(raw)
		if err != nil {
			return nil, err
		}
		return t.nestedFromString(s)
	}
	switch {
	case raw[0] == '{' && (t.Kind == Map || t.Kind == UDT):
		return t.objectFromJSON(raw)
	case raw[0] == '[' && t.Kind != Map && t.Kind != UDT:
		var items []json.RawMessage
		if err := json.Unmarshal(raw, &items); err != nil {
			return nil, t.valueError("%v", err)
		}
		if t.Kind == Tuple && len(items) < len(t.Elems) {
			return nil, t.valueError("Tuple is missing items (expected %d): %s", len(t.Elems), clip(string(raw)))
		}
		values := make([][]byte, len(items))
		for i, item := range items {
			var err error
			if values[i], err = t.elem(i).fromJSON(item); err != nil {
				return nil, err
			}
		}
		return t.assemble(values)
	}
	return nil, t.valueError("the JSON value %s has the wrong type", clip(string(raw)))
}

func (t *Type) nestedFromString(s string) ([]byte, error) {
	if json.Valid([]byte(s)) {
		if raw := trimJSON([]byte(s)); raw[0] == '{' || raw[0] == '[' {
			if v, err := t.nestedFromJSON(raw); err == nil {
				return v, nil
			}
		}
	}
	return t.ParseText(s)
}

// objectFromJSON reads a map or a user type. Of a repeated key the last value holds.
func (t *Type) objectFromJSON(raw []byte) ([]byte, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(raw, &members); err != nil {
		return nil, t.valueError("%v", err)
	}
	if t.Kind == UDT {
		return t.fieldsFromJSON(members)
	}
	values := make([][]byte, 0, 2*len(members))
	for name, member := range members {
		key, err := t.Elems[0].keyFromJSON(name)
		if err != nil {
			return nil, err
		}
		value, err := t.Elems[1].fromJSON(member)
		if err != nil {
			return nil, err
		}
		values = append(values, key, value)
	}
	return t.assemble(values)
}

func (t *Type) keyFromJSON(name string) ([]byte, error) {
	if t.Kind.scalar() != nil || t.Kind == Custom {
		return t.parseScalar(name)
	}
	return t.nestedFromString(name)
}

func (t *Type) fieldsFromJSON(members map[string]json.RawMessage) ([]byte, error) {
	values := make([][]byte, len(t.Elems))
	for name, member := range members {
		i := t.jsonFieldIndex(name)
		if i < 0 {
			return nil, t.valueError("it has no field %q", clip(name))
		}
		var err error
		if values[i], err = t.Elems[i].fromJSON(member); err != nil {
			return nil, fmt.Errorf("field %s: %w", t.Fields[i], err)
		}
	}
	return t.assemble(values)
}

// jsonFieldIndex finds a field by its name as it is, in double quotes, or in another case.
func (t *Type) jsonFieldIndex(name string) int {
	if i := t.field(name); i >= 0 {
		return i
	}
	if len(name) > 2 && name[0] == '"' && name[len(name)-1] == '"' {
		return t.field(name[1 : len(name)-1])
	}
	return t.field(strings.ToLower(name))
}

// unquoteJSON reads a valid JSON string. Half of a surrogate pair is an error.
func (t *Type) unquoteJSON(raw []byte) (string, error) {
	text, err := jsontext.AppendUnquote(nil, raw)
	if err != nil {
		return "", t.valueError("the JSON string %s has half of a surrogate pair", clip(string(raw)))
	}
	return string(text), nil
}
