package types

import "github.com/nodedb/nodedb/vnodes/types/jsontree"

// This file estimates what a type or value expands to, so that callers can charge for it or refuse it beforehand.

// Limits of a type with its user types written out. They apply to new schema changes and to statements, not to Parse,
// which also reads stored schemas.
const (
	MaxParts         = 1 << 15 // types inside one type
	MaxExpandedDepth = 2 * MaxDepth
	MaxScalars       = 1 << 22 // in a value that has all its fields and dimensions, and empty collections
)

// Extent is the size of a type with its user types written out.
type Extent struct {
	Parts   int // the type itself, and all inside it
	Depth   int
	Scalars int // as for MaxScalars
	Names   int // bytes of the names of user types and their fields
	Fields  int // of the widest tuple or user type
}

// Bytes estimates the memory of a copy or a description of the type.
func (e Extent) Bytes() int { return 128*(e.Parts-1) + e.Names }

// Extent measures a type. It stops counting soon after MaxParts, so it is quick for any type.
func (t *Type) Extent() Extent { return t.ExtentWith("", nil) }

// ExtentWith is Extent as it would be if the user type of a name had more fields, of the given extents.
func (t *Type) ExtentWith(udt string, added []Extent) Extent {
	left := MaxParts
	return t.measure(udt, added, &left)
}

func (t *Type) measure(udt string, added []Extent, left *int) Extent {
	e := Extent{Parts: 1, Depth: 1, Names: len(t.Keyspace) + len(t.Name)}
	*left--
	for _, name := range t.Fields {
		e.Names += len(name)
	}
	for i := 0; i < len(t.Elems) && *left >= 0; i++ {
		e.include(t.Elems[i].measure(udt, added, left))
	}
	if t.Kind == UDT && t.Name == udt {
		for i := 0; i < len(added) && *left >= 0; i++ {
			e.include(added[i])
			*left -= added[i].Parts
		}
	}
	switch t.Kind {
	case Tuple, UDT:
		e.Fields = max(e.Fields, len(t.Elems))
	case Vector:
		e.Scalars *= t.Dim
	case List, Set, Map: // an element that can never be written counts, too
		if e.Scalars <= MaxScalars {
			e.Scalars = 1
		}
	}
	e.Scalars = max(1, min(e.Scalars, MaxScalars+1))
	return e
}

func (e *Extent) include(inner Extent) {
	e.Parts += inner.Parts
	e.Depth = max(e.Depth, inner.Depth+1)
	e.Scalars += inner.Scalars
	e.Names += inner.Names
	e.Fields = max(e.Fields, inner.Fields)
}

// Estimates of working memory, in bytes.
const (
	elementBytes = 96      // for each element of a value that is taken apart: slices that grow, and a copy
	hugeBytes    = 1 << 50 // where estimates stop growing
)

// CanonicalBytes estimates the memory that Canonical needs for a valid value. Missing fields are filled in, so it can
// be thousands of times the value's length.
func (t *Type) CanonicalBytes(b []byte) int {
	if len(b) == 0 || len(t.Elems) == 0 || t.Kind == Vector && t.Elems[0].fixedLength() > 0 {
		return 0
	}
	elements, size := t.padded(b)
	return elementBytes*elements + 2*size
}

// padded returns the most elements that Canonical holds at once, and the length of its result.
func (t *Type) padded(b []byte) (elements, size int) {
	if len(b) == 0 || len(t.Elems) == 0 || t.Kind == Vector && t.Elems[0].fixedLength() > 0 {
		return 0, len(b)
	}
	size = 4 + 4*len(t.Elems)
	most := 0
	for it := t.Elements(b); it.Next(); elements++ {
		inner, n := it.Type().padded(it.Value())
		most = max(most, inner)
		size += 4 + n
	}
	return elements + most, size
}

// ParseBytes estimates the memory that FromJSON or ParseText needs for a text.
func ParseBytes[T ~string | ~[]byte](t *Type, text T) int {
	if t.Kind == JSON {
		return jsontree.ParseBytes(text)
	}
	if len(t.Elems) == 0 {
		return 2 * len(text)
	}
	elements, nested, escaped := 1, 0, false
	for i := range len(text) {
		switch text[i] {
		case ',', ':':
			elements++
		case '{', '(', '[':
			nested++
		case '\\':
			escaped = true
		}
	}
	if escaped { // a collection may be written inside a string, where \u007b is a brace
		for i := 0; i+3 < len(text); i++ {
			if text[i] == 'u' && text[i+1] == '0' && text[i+2] == '0' {
				nested++
			}
		}
	}
	e := t.Extent()
	return (2+e.Depth)*len(text) + 2*elementBytes*(elements+nested) + 4*e.Depth*e.Fields*nested
}

// TextBytes returns an upper bound of a value's length as JSON, as a CQL literal or as plain text.
func (t *Type) TextBytes(b []byte) int {
	switch {
	case b == nil:
		return len("null")
	case t.IsText():
		return quotedBytes(b)
	case len(t.Elems) == 0 && (t.Kind == Blob || t.Kind == Custom):
		return 4 + 2*len(b)
	case t.Kind == JSON:
		return documentTextBytes(b)
	case t.Kind == Duration:
		return 96
	case len(t.Elems) == 0:
		return 16 + 3*len(b)
	}
	size := 2
	for _, name := range t.Fields { // also those that the value lacks
		size += 2*len(name) + 16
	}
	if t.Kind == Tuple {
		size += 6 * len(t.Elems)
	}
	for it := t.Elements(b); it.Next() && size < hugeBytes; {
		n := it.Type().TextBytes(it.Value())
		if t.Kind == Map && it.Index()%2 == 0 && len(t.Elems[0].Elems) > 0 {
			n *= 2 // JSON writes such a key inside a string, which escapes it again
		}
		size += n + 4
	}
	return min(size, hugeBytes)
}

func quotedBytes(b []byte) int {
	size := 2 + len(b)
	for _, c := range b {
		switch {
		case c == '"' || c == '\\' || c == '\'' || c == '\n' || c == '\r' || c == '\t':
			size++
		case c < ' ':
			size += 5
		}
	}
	return size
}
