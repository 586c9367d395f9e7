package attribute

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Item is a map from names to typed values, as a member of a request. It is missing if the member is absent or null.
type Item struct{ Value Value }

// Typed is one typed value, as a member of a request. It is missing if the member is absent or null.
type Typed struct{ Value Value }

// UnmarshalJSON implements json.Unmarshaler.
func (item *Item) UnmarshalJSON(text []byte) (err error) {
	if string(text) == "null" {
		return nil
	}
	if !utf8.Valid(text) {
		return malformed("An item is not valid UTF-8")
	}
	p := parser{string(text)}
	item.Value, err = p.members(0)
	return err
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *Typed) UnmarshalJSON(text []byte) (err error) {
	if string(text) == "null" {
		return nil
	}
	if !utf8.Valid(text) {
		return malformed("An attribute value is not valid UTF-8")
	}
	p := parser{string(text)}
	t.Value, err = p.typed(0)
	return err
}

// ParseItem reads an item in typed JSON.
func ParseItem(text []byte) (Value, error) {
	var item Item
	err := json.Unmarshal(text, &item)
	if err == nil && item.Value == "" {
		err = malformed("An item must be a JSON object, not null")
	}
	return item.Value, err
}

// ParseGet reads a request that is valid and has only the members TableName, Key and ConsistentRead. It reports false for
// any other, which the caller decodes with encoding/json.
func ParseGet(request []byte) (table string, key Value, consistent, ok bool) {
	if !json.Valid(request) || !utf8.Valid(request) {
		return "", "", false, false
	}
	p := parser{string(request)}
	for ok = p.take("{"); ok && !p.take("}"); {
		var err error
		switch {
		case p.take(`"TableName"`):
			table, err = p.text("TableName")
		case p.take(`"Key"`):
			key, err = p.members(0)
		case p.take(`"ConsistentRead"`):
			consistent = p.take("true")
			ok = consistent || p.take("false")
		default:
			ok = false
		}
		ok = ok && err == nil
	}
	return table, key, consistent, ok && fault.UsualGetItem.Take()
}

// parser reads text that encoding/json has found to be valid, so it need not check commas and colons.
type parser struct{ rest string }

// peek returns the first byte of the next value, name or closing bracket.
func (p *parser) peek() byte {
	for p.rest[0] <= ' ' || p.rest[0] == ',' || p.rest[0] == ':' {
		p.rest = p.rest[1:]
	}
	return p.rest[0]
}

// take consumes a token if it is next.
func (p *parser) take(token string) (taken bool) {
	p.peek()
	p.rest, taken = strings.CutPrefix(p.rest, token)
	return taken
}

func (p *parser) text(of string) (s string, err error) {
	if p.peek() != '"' {
		return "", malformed("The value of %s must be a JSON string", of)
	}
	end := 1 + strings.IndexByte(p.rest[1:], '"')
	if s = p.rest[1:end]; strings.IndexByte(s, '\\') < 0 && fault.PlainStrings.Take() {
		p.rest = p.rest[end+1:]
		return s, nil
	}
	for end = 1; p.rest[end] != '"'; end++ {
		if p.rest[end] == '\\' {
			end++
		}
	}
	unquoted, err := jsontext.AppendUnquote(nil, p.rest[:end+1])
	if err != nil {
		return "", malformed("The value of %s has half of a surrogate pair, which is no Unicode character", of)
	}
	p.rest = p.rest[end+1:]
	return string(unquoted), nil
}

// members reads an item, or a map at a depth above 0.
func (p *parser) members(depth int) (Value, error) {
	if !p.take("{") {
		return "", malformed("An item or a map must be a JSON object of attribute values")
	}
	members := make([]jsontree.Member, 0, 8)
	for !p.take("}") {
		name, err := p.text("a name")
		if err == nil && (name != "" || depth == 0) {
			err = CheckName(name)
		}
		if err != nil {
			return "", err
		}
		v, err := p.typed(depth)
		if err != nil {
			return "", err
		}
		members = append(members, jsontree.Member{Key: name, Value: v})
	}
	return jsontree.NewObject(members), nil
}

// typed reads an object with one type. Some clients send the other types as null.
func (p *parser) typed(depth int) (v Value, err error) {
	if !p.take("{") {
		return "", malformed(`An attribute value must be a JSON object with its type, such as {"S": "text"}`)
	}
	for !p.take("}") {
		name, err := p.text("a type")
		switch {
		case err != nil:
			return "", err
		case p.take("null"):
			continue
		case v != "":
			return "", Invalid("Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes")
		}
		if v, err = p.content(name, depth); err != nil {
			return "", err
		}
	}
	if v == "" {
		return "", Invalid("Supplied AttributeValue is empty, must contain exactly one of the supported datatypes")
	}
	return v, nil
}

func (p *parser) content(typeName string, depth int) (Value, error) {
	switch typeName {
	case "S", "N", "B":
		return p.scalar(typeName)
	case "SS", "NS", "BS":
		return p.set(typeName)
	case "BOOL", "NULL":
		return p.boolean(typeName)
	case "M", "L":
		if depth == MaxDepth {
			return "", errDeep
		}
		if typeName == "M" {
			return p.members(depth + 1)
		}
		elements, err := p.elements(typeName, func() (Value, error) { return p.typed(depth + 1) })
		return jsontree.NewArray(elements), err
	}
	return "", Invalid("Supplied AttributeValue has the unknown type %.40q; the types are %s", typeName, strings.Join(Types, ", "))
}

func (p *parser) boolean(typeName string) (Value, error) {
	isTrue := p.take("true")
	switch {
	case !isTrue && !p.take("false"):
		return "", malformed("The value of %s must be true or false", typeName)
	case typeName == "NULL" && !isTrue:
		return "", Invalid("One or more parameter values were invalid: Null attribute value types must have the value of true")
	case typeName == "NULL":
		return jsontree.NullNode, nil
	case isTrue:
		return jsontree.TrueNode, nil
	}
	return jsontree.FalseNode, nil
}

func (p *parser) scalar(typeName string) (Value, error) {
	s, err := p.text(typeName)
	switch {
	case err != nil:
		return "", err
	case typeName == "S":
		return jsontree.NewText(s), nil
	case typeName == "N":
		return ParseNumber(s)
	}
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		return "", malformed("A binary value must be base64 with padding: %v", err)
	}
	return jsontree.NewBinary(b), nil
}

func (p *parser) elements(typeName string, next func() (Value, error)) (list []Value, _ error) {
	if !p.take("[") {
		return nil, malformed("The value of %s must be a JSON array", typeName)
	}
	for !p.take("]") {
		v, err := next()
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

func (p *parser) set(typeName string) (Value, error) {
	elements, err := p.elements(typeName, func() (Value, error) { return p.scalar(typeName[:1]) })
	if err != nil {
		return "", err
	}
	if len(elements) == 0 {
		return "", Invalid("One or more parameter values were invalid: a set of type %s may not be empty", typeName)
	}
	set := jsontree.NewSet(elements)
	if set.Len() < len(elements) {
		return "", Invalid("One or more parameter values were invalid: Input collection of type %s contains duplicates", typeName)
	}
	return set, nil
}

// TextBytes estimates the length of a value's typed JSON. It does not count the escapes in strings.
func TextBytes(v Value) int {
	const around = len(`{"BOOL":false},`)
	switch {
	case v == "":
		return 0
	case v.Kind() == jsontree.Number:
		return around + v.TextBytes()
	case v.Kind() < jsontree.Array:
		return around + len(v)
	}
	size := around
	for name, child := range v.Children() {
		size += len(name) + TextBytes(child)
	}
	return size
}

// AppendItem appends an item in typed JSON.
func AppendItem(dst []byte, item Value) []byte {
	dst = append(slices.Grow(dst, len(item)), '{')
	for name, v := range item.Children() {
		dst = appendTyped(append(appendQuoted(separate(dst), name), ':'), v)
	}
	return append(dst, '}')
}

// separate appends a comma, unless an object or an array has just begun.
func separate(dst []byte) []byte {
	if last := dst[len(dst)-1]; last == '{' || last == '[' {
		return dst
	}
	return append(dst, ',')
}

func appendTyped(dst []byte, v Value) []byte {
	typeName := TypeOf(v)
	dst = append(append(append(dst, `{"`...), typeName...), `":`...)
	switch {
	case typeName == "M":
		dst = AppendItem(dst, v)
	case typeName == "NULL":
		dst = append(dst, "true"...)
	case v.Kind() != jsontree.Array:
		dst = appendScalar(dst, v)
	default:
		dst = append(dst, '[')
		for _, e := range v.Children() {
			if typeName == "L" {
				dst = appendTyped(separate(dst), e)
			} else {
				dst = appendScalar(separate(dst), e)
			}
		}
		dst = append(dst, ']')
	}
	return append(dst, '}')
}

func appendScalar(dst []byte, v Value) []byte {
	switch v.StoredKind() {
	case jsontree.Number:
		return append(v.Reduced().AppendText(append(dst, '"')), '"')
	case jsontree.Boolean:
		return v.AppendText(dst)
	case jsontree.Binary:
		return appendQuoted(dst, v.Body())
	}
	return appendQuoted(dst, v.Content())
}

// appendQuoted is jsontree.AppendQuoted, but copies text that needs no escapes at once.
func appendQuoted(dst []byte, s string) []byte {
	start := len(dst)
	if dst = append(append(dst, '"'), s...); needsEscapes(dst[start+1:]) || !fault.PlainStrings.Take() {
		return jsontree.AppendQuoted(dst[:start], s)
	}
	return append(dst, '"')
}

// needsEscapes looks for control characters eight bytes at a time: only they borrow from their clear top bit.
func needsEscapes(text []byte) bool {
	if bytes.IndexByte(text, '"') >= 0 || bytes.IndexByte(text, '\\') >= 0 {
		return true
	}
	const ones = 0x0101010101010101
	for ; len(text) >= 8; text = text[8:] {
		if word := binary.LittleEndian.Uint64(text); (word-' '*ones)&^word&(0x80*ones) != 0 {
			return true
		}
	}
	return slices.ContainsFunc(text, func(c byte) bool { return c < ' ' })
}

// MarshalJSON implements json.Marshaler.
func (item Item) MarshalJSON() ([]byte, error) { return AppendItem(nil, item.Value), nil }
