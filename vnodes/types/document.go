package types

import "github.com/nodedb/nodedb/vnodes/types/jsontree"

// This file has the json type, which Cassandra lacks. A value is a document of package jsontree, and CQL drivers see its
// text. It is the only type whose values are not the bytes of the binary protocol, so they pass through FromDriver and
// AppendForDriver.

// JSONType is the json type, which is PostgreSQL's jsonb.
var JSONType = &Type{Kind: JSON}

var jsonScalar = scalar{typ: JSONType, name: "json", class: "UTF8Type", quoted: true}

// HasJSON reports whether the type is or contains json.
func (t *Type) HasJSON() bool { return t.Contains(JSON) }

// AppendForDriver appends a valid value that is not null with text in place of documents.
func (t *Type) AppendForDriver(dst, value []byte) []byte {
	switch {
	case len(value) == 0 || !t.HasJSON():
		return append(dst, value...)
	case t.Kind == JSON:
		return appendDocument(dst, value)
	}
	var values [][]byte
	for it := t.Elements(value); it.Next(); {
		v := it.Value()
		if v != nil {
			v = it.Type().AppendForDriver([]byte{}, v)
		}
		values = append(values, v)
	}
	return append(dst, t.build(values)...)
}

// FromDriver converts JSON text that a driver has bound to a document. It leaves documents and other types as they are.
// It needs the memory that ParseBytes estimates, and its result still has to be validated.
func (t *Type) FromDriver(value []byte) ([]byte, error) {
	switch {
	case value == nil || !t.HasJSON() || t.Kind == JSON && jsontree.IsDocument(value):
		return value, nil
	case t.Kind == JSON:
		return parseDocument(string(value))
	}
	var values [][]byte
	it := t.Elements(value)
	for it.Next() {
		v, err := it.Type().FromDriver(it.Value())
		if err != nil {
			return nil, err
		}
		values = append(values, v)
	}
	return t.build(values), it.Err()
}

func parseDocument(text string) ([]byte, error) {
	n, err := jsontree.Parse(text)
	if err != nil {
		return nil, JSONType.valueError("%v", err)
	}
	return []byte(n.Document()), nil
}

// appendDocument appends a document's text. A value that is not valid is shown as its bytes.
func appendDocument(dst, value []byte) []byte {
	document := string(value)
	if jsontree.Validate(document) != nil {
		return appendBlob(dst, value)
	}
	return jsontree.Root(document).AppendText(dst)
}

// documentTextBytes is TextBytes of a document. A CQL literal doubles its single quotes.
func documentTextBytes(value []byte) int {
	document := string(value)
	if jsontree.Validate(document) != nil {
		return 4 + 2*len(value)
	}
	return 2 + len(value) + jsontree.Root(document).TextBytes()
}

// jsonOrUser resolves the names json and jsonb. A user type of that name comes first, since it may be older than the
// built-in type.
func (p *nameParser) jsonOrUser(name string) (*Type, error) {
	if p.peek(".") {
		return p.user(name, false)
	}
	if t, err := p.user(name, false); err == nil {
		return t, nil
	}
	return JSONType, nil
}
